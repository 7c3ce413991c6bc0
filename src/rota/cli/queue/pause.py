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
from rota.formats.known_names import shown
from rota.formats.typed_names import trimmed
from rota.formats.vocabulary import label
from rota.io import terminal
from rota.io.actor import current_actor
from rota.queue.io.statements import queue_statements
lazy from rota.cli.queue.filters import parse_age
lazy from rota.cli.queue.names import suggestion
lazy from rota.queue.admin.io.pauses import Pauses
lazy from rota.queue.io.machines import MachineStore
lazy from rota.queue.monitor.io.queries import MonitorQueries
lazy from rota.queue.pause import Pause, PauseScope, PauseTarget, check
lazy from rota.queue.pause_plan import Naming, PauseRequest, Resumed, plan_pause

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
Replace = Annotated[bool, Option("--replace", help="Replace the note and the end of an existing pause.")]
DryRun = Annotated[bool, Option("--dry-run", help="Show what the pause would do, and change nothing.")]


def pause(  # noqa: PLR0917 - the options of a command
    kind: Kind = None,
    queue: Queue = None,
    tenant: Tenant = None,
    everything: All = False,
    note: Note = None,
    duration: For = None,
    replace: Replace = False,
    dry_run: DryRun = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Pause a task, a queue, a tenant or all jobs: workers stop claiming them, and running jobs continue.

    Without arguments, this lists the pauses in effect. To shorten a pause or to change another user's note, add
    --replace.
    """
    for_s = parse_age(duration, "--for")
    list_only = not everything and all(value is None for value in (kind, queue, tenant, note, for_s))
    if not list_only:
        _require_one(kind, queue, tenant, everything)

    async def work(program: App) -> None:
        if not list_only:
            check(note=note, paused_by=None, for_s=for_s)
            target = _target(program, kind, queue, tenant, everything)
            request = PauseRequest(target, current_actor(), note or None, for_s, replace)
            await _pause(program, request, dry_run=dry_run, as_json=as_json)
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
        result = await _resume(program, _target(program, kind, queue, tenant, everything), as_json=as_json)
        ended = result.ended
        if as_json:
            terminal.print_json(None if ended is None else plain(ended))
        elif ended is None:
            terminal.out.print(terminal.plain(f"That was not paused.{result.hint} `{ROTA} pause` lists the pauses."))
        else:
            terminal.out.print(terminal.plain(f"Resumed {describe_scope(ended)}, which {ended.paused_by} had paused."))
        if result.backlog.still_held:
            warn(result.backlog.still_held, as_json=as_json)
        if ended is None:
            raise Exit(1)

    with_app(work, dsn=dsn, schema=schema)


def _target(program: App, kind: str | None, queue: str | None, tenant: str | None, everything: bool) -> PauseTarget:
    """Validates the name of a task, a queue or a tenant. That of a queue never has spaces."""
    return PauseTarget(*program._scope(kind, queue and trimmed(queue), tenant, everything))


async def _pause(program: App, request: PauseRequest, *, dry_run: bool, as_json: bool) -> None:
    pauses = Pauses(await program._database())
    plan = plan_pause(request, await pauses.facts(request.target)) if dry_run else await pauses.pause(request)
    if plan.refusal is not None:
        raise SettingsError(f"{plan.refusal} Add --replace to do so.")
    naming = plan.facts.naming
    if await _pause_namesake(program, naming, dry_run=dry_run, as_json=as_json):
        return
    if naming.warning:
        warn(naming.warning, as_json=as_json)
    if not as_json:
        prefix = "Dry run, which changes nothing: " if dry_run else ""
        terminal.out.print(terminal.plain(prefix + plan.outcome))


async def _resume(program: App, typed: PauseTarget, *, as_json: bool) -> Resumed:
    database = await program._database()
    pauses, before = Pauses(database), await program.pauses()
    result = await pauses.resume(typed)
    name = result.target.name
    # `rota pause NAME` may also have paused the queue of that name.
    namesake = _pause_of_queue(before, name) if typed.scope is PauseScope.KIND else None
    if namesake is None:
        return result
    queue = PauseTarget(PauseScope.QUEUE, name)
    if namesake not in await program.pauses():
        # It has ended together with the pause of the task.
        backlog = (await pauses.facts(queue)).backlog
        return Resumed(queue, result.ended if as_json else namesake, backlog)
    if result.ended is None and name not in await MonitorQueries(database).known_kinds():
        return await pauses.resume(queue)
    warn(f"The queue {name} stays paused. To resume it: {ROTA} resume --queue {name}", as_json=as_json)
    return result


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


async def _pause_namesake(program: App, task: Naming, *, dry_run: bool, as_json: bool) -> bool:
    """After the pause of a kind, also pauses the queue of that name if only the queue exists. Returns whether it did.

    The kind stays paused, because it may be about to be deployed. The queue's pause then ends by itself.
    """
    database, name = await program._database(), task.target.name
    if task.target.scope is not PauseScope.KIND or not (await MonitorQueries(database).queues(name=name)).total:
        return False
    if not task.is_known and dry_run:
        warn(f"No task is named {name}, so the queue {name} would be paused too.", as_json=as_json)
        return True
    if not task.is_known:
        await queue_statements(database).fetch("guess_queue_pause.sql", name)
    if _pause_of_queue(await program.pauses(), name) is None:
        warn(f"This pauses the task {name}. To pause the queue: {ROTA} pause --queue {name}", as_json=as_json)
        return False
    if not task.is_known:
        warn(f"No task is named {name}, so the queue {name} is paused too.", as_json=as_json)
    return not task.is_known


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
    return f"{label(pause.scope)} {shown(pause.name)}"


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
