"""`rota pause` and `rota resume`: stop and restart the claiming of a kind, a queue, a tenant, or all jobs."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Annotated, Any

from click.exceptions import Exit

from rota.app import App
from rota.cli.messages import warn
from rota.cli.options import Dsn, Json, Schema, filter_option, read_settings
from rota.cli.parameters import Argument, Option
from rota.errors import SettingsError
from rota.formats.hints import ROTA
from rota.formats.vocabulary import label
from rota.io import terminal
from rota.queue.io.statements import queue_statements
lazy from rota.cli.queue.filters import parse_age
lazy from rota.cli.queue.names import suggestion, warn_about_unknown_kinds
lazy from rota.queue.io.machines import MachineStore
lazy from rota.queue.monitor.io.queries import MonitorQueries
lazy from rota.queue.pause import Pause, PauseScope

Kind = Annotated[
    str | None,
    Argument(help="A task, or a schedule in the code. If none has that name, a queue.", metavar="TASK"),
]
Queue = Annotated[
    str | None,
    filter_option("--queue", help="The jobs sent to this queue, or in it by default.", metavar="Q", changes=True),
]
Tenant = Annotated[
    str | None, filter_option("--tenant", help="This tenant's jobs, of all tasks.", metavar="T", changes=True)
]
Machine = Annotated[
    str | None,
    filter_option("--machine", help="A resting exec server or runner: see rota doctor.", metavar="NAME", changes=True),
]
All = Annotated[bool, Option("--all", help="All jobs.")]
Note = Annotated[str | None, Option("--note", help="The reason, which is shown with the pause.", metavar="TEXT")]
For = Annotated[
    str | None,
    Option("--for", help="How long to pause: 90s, 15m, 2h, 3d. Default: until resumed.", metavar="TIME"),
]


def pause(  # noqa: PLR0917 - the options of a command
    kind: Kind = None,
    queue: Queue = None,
    tenant: Tenant = None,
    everything: All = False,
    note: Note = None,
    duration: For = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Pause a task, a queue, a tenant or all jobs: workers stop claiming them, and running jobs continue.

    Without arguments, this lists the pauses in effect.
    """
    for_s = parse_age(duration, "--for")
    list_only = not everything and all(value is None for value in (kind, queue, tenant, note, for_s))
    if not list_only:
        _require_one(kind, queue, tenant, everything)

    async def work(program: App) -> None:
        if not list_only:
            await program.pause(kind, queue=queue, tenant=tenant, everything=everything, note=note, for_s=for_s)
        if kind is not None:
            await _consider_queue(program, kind, as_json=as_json)
        if queue is not None:
            await _warn_if_empty(program, queue, as_json=as_json)
        _print_pauses(await program.pauses(), as_json=as_json)

    with_app(work, dsn=dsn, schema=schema)


def resume(  # noqa: PLR0917 - the options of a command
    kind: Kind = None,
    queue: Queue = None,
    tenant: Tenant = None,
    everything: All = False,
    machine: Machine = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Resume a paused task, queue or tenant, all jobs, or a resting machine."""
    if machine is not None:
        if everything or (kind, queue, tenant) != (None, None, None):
            raise SettingsError("Give --machine without a task, --queue, --tenant or --all.")
        with_app(lambda program: _resume_machine(program, machine, as_json=as_json), dsn=dsn, schema=schema)
        return
    _require_one(kind, queue, tenant, everything)

    async def work(program: App) -> None:
        before = await program.pauses()
        ended = await program.resume(kind, queue=queue, tenant=tenant, everything=everything)
        # `rota pause NAME` may also have paused the queue of that name.
        namesake = _pause_of_queue(before, kind)
        if namesake is not None:
            if namesake not in await program.pauses():
                # It has ended together with the pause of the task.
                if not as_json:
                    ended = namesake
            elif ended is None and kind not in await MonitorQueries(await program._database()).known_kinds():
                ended = await program.resume(queue=kind)
            else:
                warn(f"The queue {kind} stays paused. To resume it: {ROTA} resume --queue {kind}", as_json=as_json)
        if ended is None:
            if as_json:
                terminal.print_json(None)
            else:
                hint = _similar_pause(before, kind, queue, tenant)
                terminal.out.print(terminal.plain(f"That was not paused.{hint} `{ROTA} pause` lists the pauses."))
            raise Exit(1)
        if as_json:
            terminal.print_json(plain(ended))
        else:
            terminal.out.print(terminal.plain(f"Resumed {describe_scope(ended)}, which {ended.paused_by} had paused."))

    with_app(work, dsn=dsn, schema=schema)


def _print_pauses(pauses: Sequence[Pause], *, as_json: bool) -> None:
    if as_json:
        terminal.print_json([plain(one) for one in pauses])
    elif not pauses:
        terminal.out.print("Nothing is paused.")
    else:
        rows = [
            (describe_scope(one), _time(one.paused_at), _time(one.until), one.paused_by, one.note or "")
            for one in pauses
        ]
        terminal.print_table(("paused", "since (UTC)", "until (UTC)", "by", "note"), rows)


def _pause_of_queue(pauses: Sequence[Pause], name: str | None) -> Pause | None:
    for one in pauses:
        if one.scope is PauseScope.QUEUE and one.name == name:
            return one
    return None


def _similar_pause(pauses: Sequence[Pause], kind: str | None, queue: str | None, tenant: str | None) -> str:
    """Returns ` Did you mean X?` if the name of a pause in the same scope is close to the given one."""
    if kind:
        scope, name = PauseScope.KIND, kind
    elif queue:
        scope, name = PauseScope.QUEUE, queue
    else:
        scope, name = PauseScope.TENANT, tenant or ""
    return suggestion(name, [one.name for one in pauses if one.scope is scope and one.name])


async def _resume_machine(program: App, machine: str, *, as_json: bool) -> None:
    store = MachineStore(await program._database())
    services = await store.resume(machine)
    if as_json:
        report = {"machine": machine, "services": services} if services else None
        terminal.print_json(report)
    elif services:
        terminal.out.print(terminal.plain(f"Resumed {machine} for {', '.join(services)}."))
    else:
        hint = suggestion(machine, [row.machine for row in await store.resting()])
        terminal.out.print(terminal.plain(f"That machine is not resting.{hint} `{ROTA} doctor` lists those that are."))
    if not services:
        raise Exit(1)


async def _consider_queue(program: App, name: str, *, as_json: bool) -> None:
    """After the pause of a kind, also pauses the queue of that name if only the queue exists.

    The kind stays paused, because it may be about to be deployed. The queue's pause then ends by itself.
    """
    database = await program._database()
    queries = MonitorQueries(database)
    matching_queues = await queries.queues(name=name)
    is_queue = matching_queues.total > 0
    is_kind = name in await queries.known_kinds()
    if is_queue and not is_kind:
        await queue_statements(database).fetch("guess_queue_pause.sql", name)
    if _pause_of_queue(await program.pauses(), name) is not None:
        if not is_kind:
            warn(f"No task is named {name}, so the queue {name} is paused too.", as_json=as_json)
    elif is_queue:
        warn(f"This pauses the task {name}. To pause the queue: {ROTA} pause --queue {name}", as_json=as_json)
    elif not is_kind:
        await warn_about_unknown_kinds(database, [name], as_json=as_json, otherwise=" For a queue, use --queue.")


async def _warn_if_empty(program: App, queue: str, *, as_json: bool) -> None:
    page = await MonitorQueries(await program._database()).queues()
    others = {one.queue: one for one in page.queues}
    own = others.pop(queue, None)
    if own is None:
        return
    jobs = own.running + own.due + own.waiting_for_key + own.later + own.done
    if jobs == 0:
        warn(f"The queue {queue} is paused, but has no jobs.{suggestion(queue, others)}", as_json=as_json)


def _require_one(kind: str | None, queue: str | None, tenant: str | None, everything: bool) -> None:
    given = [kind is not None, queue is not None, tenant is not None, everything]
    if given.count(True) != 1:
        raise SettingsError("Give exactly one of a task, --queue Q, --tenant T and --all.")


def with_app(work: Callable[[App], Awaitable[None]], *, dsn: str | None, schema: str | None) -> None:
    """Runs a command's coroutine with a started `App` that has no handlers."""

    async def run() -> None:
        async with App(settings=read_settings(dsn=dsn, schema=schema)) as program:
            await work(program)

    asyncio.run(run())


def describe_scope(pause: Pause) -> str:
    """Names the jobs that a pause applies to."""
    if pause.scope is PauseScope.ALL:
        return "all work"
    return f"{label(pause.scope)} {pause.name}"


def plain(pause: Pause) -> dict[str, Any]:
    """Returns a pause as JSON values."""
    until = pause.until.isoformat() if pause.until else None
    return {
        "scope": pause.scope.value,
        "name": pause.name,
        "note": pause.note,
        "paused_by": pause.paused_by,
        "paused_at": pause.paused_at.isoformat(),
        "until": until,
    }


def _time(when: Any) -> str:
    if when is None:
        return "until resumed"
    return f"{when:%Y-%m-%d %H:%M}"
