"""`rota schedules`: manages the stored schedules, and hands those in the code over to `code_schedules`.

The two have different JSON forms, so with --json a command covers only stored schedules, or only those --in-code.
"""

import asyncio
from contextlib import suppress
from typing import Annotated, Final

import msgspec

from rota.app import App
from rota.cli import database_option
from rota.cli.commands import Group
from rota.cli.messages import warn
from rota.cli.options import Dsn, Json, Schema, duration_option, name_option, program_name
from rota.cli.parameters import Argument, Option
from rota.cli.queue import code_schedules
from rota.cli.queue.pause import with_app
from rota.errors import DatabaseError, EnqueueError, JobNotFound, PayloadError, SettingsError
from rota.formats.hints import ROTA
from rota.io import terminal
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.periodic import Cron, Every, PeriodicRow
from rota.queue.schedules import Schedule, label_of
lazy from rota.cli.queue import audit, job_flags
lazy from rota.cli.queue.add import app_for_jobs, job_from_argument
lazy from rota.cli.queue.job_builder import JobBuilder
lazy from rota.cli.queue.names import suggestion, warn_about_unknown_kinds
lazy from rota.queue.io.pauses import pauses_holding
lazy from rota.queue.pause import describe_pauses

NAMESAKES_MAX: Final = 10_000
"""The most stored schedules that are read to see whether a tenant's has the name of one in the code."""
_IN_CODE: Final = {
    "run": code_schedules.run,
    "pause": code_schedules.pause,
    "resume": code_schedules.resume,
    "delete": code_schedules.delete,
}

app = Group(help="Manage schedules: those in the code (@app.every, @app.cron), and those stored in the database.")
Name = Annotated[str, Argument(help="The schedule's name.", metavar="NAME")]
Tenant = Annotated[str | None, name_option("--tenant", help="The schedule's tenant.", metavar="T")]
InCode = Annotated[
    bool, Option("--in-code", help="Only schedules in the code. Without it, --json covers only stored ones.")
]


@app.command("set", short_help="Create or replace a stored schedule.")
def set_schedule(  # noqa: PLR0917 - the options of a command
    name: Name,
    kind: Annotated[str, Argument(help="The task's name.", metavar="TASK")],
    payload: Annotated[str | None, Argument(help="The payload or the task's arguments.", metavar="JSON")] = None,
    cron: Annotated[str | None, Option("--cron", help="A cron expression.", metavar="LINE")] = None,
    tz: Annotated[
        str | None,
        Option("--tz", help="Its time zone. Default: UTC, unless Django's TIME_ZONE differs.", metavar="ZONE"),
    ] = None,
    every: Annotated[float | None, duration_option("--every", help="An interval instead: 90s, 15m, 2h.")] = None,
    tenant: Tenant = None,
    priority: job_flags.Priority = None,
    queue: job_flags.Queue = None,
    max_tries: job_flags.MaxTries = None,
    timeout_s: job_flags.Timeout = None,
    order_key: job_flags.OrderKey = None,
    limit_key: job_flags.LimitKey = None,
    key_concurrency: job_flags.KeyConcurrency = None,
    key_rate: job_flags.KeyRate = None,
    metadata: job_flags.Metadata = None,
    expires_s: job_flags.Expires = None,
    program: Annotated[
        str | None,
        Option("--app", help="Your rota.App, to validate the job. Default: the setting app.", metavar="APP"),
    ] = None,
    no_app: Annotated[
        bool, Option("--no-app", help="Ignore the setting app, as for a task of another program.")
    ] = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Create or replace a stored schedule: rota schedules set digest:7 digest '{"user_id": 7}' --cron '0 8 * * *'

    A paused schedule stays paused.
    """
    location = None if no_app else program_name(program)
    loaded = app_for_jobs(location, dsn=dsn, schema=schema)
    fields = job_flags.fields_of(kind, locals())
    job = job_from_argument(JobBuilder(loaded, fields, program=location, whole_jobs=False), payload)
    # A tenant's database outranks ROTA_DATABASE, but not the command line.
    database = loaded.settings.database if database_option.given else loaded._router.name_for(job.tenant)

    async def work() -> None:
        target = loaded.on(database) if database else loaded
        async with target as opened:
            try:
                stored = await opened.schedules.set(name, job, cron=cron, tz=tz, every_s=every)
            except (EnqueueError, PayloadError) as error:
                raise SettingsError(str(error)) from None
            details = {"name": name, "tenant": stored.tenant, "kind": kind, "schedule": _timing(stored)}
            await audit.record(opened, "set_schedule", details, as_json=as_json)
            if location is None:
                await warn_about_unknown_kinds(await opened._database(), [kind], as_json=as_json)
        if as_json:
            terminal.print_json(msgspec.to_builtins(stored))
        else:
            label = label_of(stored.tenant, name)
            terminal.out.print(terminal.plain(f"Stored {label}. Next run: {_next_run(stored)}."))

    asyncio.run(work())


@app.command("list", short_help="List the schedules, with the next run of each.")
def list_schedules(  # noqa: PLR0917 - the options of a command
    prefix: Annotated[str, Argument(help="The beginning of their names.", metavar="PREFIX")] = "",
    tenant: Annotated[str | None, Option("--tenant", help="Only this tenant's.", metavar="T")] = None,
    limit: Annotated[
        int, Option("--limit", min=1, max=1_000_000, help="The most stored schedules to list.", metavar="N")
    ] = 100,
    in_code: InCode = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """List the schedules in the code, and then the stored ones by tenant and name.

    --json lists the stored schedules, with their payloads and options.
    """
    _check_selection(tenant, in_code=in_code)

    async def work(program: App) -> None:
        if in_code:
            await code_schedules.print_list(
                program, await code_schedules.declared(program, prefix=prefix), as_json=as_json
            )
            return
        found = await program.schedules.list(tenant=tenant, prefix=prefix, limit=limit + 1)
        if as_json:
            terminal.print_json(msgspec.to_builtins(found[:limit]))
        else:
            declared = await _also_in_code(program, tenant, prefix=prefix)
            await _print_list(program, declared, found[:limit], is_filtered=bool(prefix or tenant))
        if len(found) > limit:
            warn(f"Only the first {limit:,} are listed. Raise --limit for more.", as_json=as_json)

    with_app(work, dsn=dsn, schema=schema)


@app.command(short_help="Run a schedule now.")
def run(
    name: Name,
    *,
    tenant: Tenant = None,
    in_code: InCode = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Run a schedule now, in addition to its regular runs.

    A stored schedule runs even if it is paused, but gets no extra run while one is queued or running.
    """
    _change("run", name, tenant, in_code=in_code, as_json=as_json, dsn=dsn, schema=schema)


@app.command(short_help="Pause a schedule.")
def pause(
    name: Name,
    *,
    tenant: Tenant = None,
    in_code: InCode = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Pause a schedule.

    The queued run of a stored schedule is cancelled. The run of a schedule in the code waits until the pause ends. To
    pause a schedule in the code for a limited time, use: rota pause NAME --for 2h
    """
    _change("pause", name, tenant, in_code=in_code, as_json=as_json, dsn=dsn, schema=schema)


@app.command(short_help="Resume a paused schedule.")
def resume(
    name: Name,
    *,
    tenant: Tenant = None,
    in_code: InCode = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Resume a paused schedule.

    A stored schedule continues at its next time. A schedule in the code that has missed runs starts one at once.
    """
    _change("resume", name, tenant, in_code=in_code, as_json=as_json, dsn=dsn, schema=schema)


@app.command(short_help="Delete a schedule.")
def delete(
    name: Name,
    *,
    tenant: Tenant = None,
    in_code: InCode = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Delete a schedule, and cancel its queued run.

    A schedule in the code needs --in-code, and no live worker may declare it. Use that for a program that is gone.
    """
    _change("delete", name, tenant, in_code=in_code, as_json=as_json, dsn=dsn, schema=schema)


async def _print_list(program: App, declared: list[PeriodicRow], stored: list[Schedule], *, is_filtered: bool) -> None:
    if not declared and not stored:
        message = "No matching schedules." if is_filtered else code_schedules.NONE_FOUND
        terminal.out.print(message)
        return
    if declared:
        terminal.out.print("In the code:")
        await code_schedules.print_list(program, declared, as_json=False)
    if declared and stored:
        terminal.out.print("\nStored in the database:")
    if stored:
        rows = [(one.name, one.tenant or "", one.kind, _timing(one), _next_run(one)) for one in stored]
        terminal.print_table(("name", "tenant", "task", "schedule", "next run"), rows, whole=("name", "tenant"))


async def _also_in_code(program: App, tenant: str | None, *, prefix: str = "") -> list[PeriodicRow]:
    """Returns the schedules in the code. A tenant has none, and an enqueuer's database role sees only stored ones."""
    if tenant is not None:
        return []
    (access,) = await monitor_statements(await program._database()).fetch("may_read_passes.sql")
    if not access["allowed"]:
        return []
    return await code_schedules.declared(program, prefix=prefix)


def _check_selection(tenant: str | None, *, in_code: bool) -> None:
    if in_code and tenant is not None:
        raise SettingsError("A schedule in the code has no tenant: give either --in-code or --tenant.")


def _change(
    verb: str, name: str, tenant: str | None, *, in_code: bool, as_json: bool, dsn: str | None, schema: str | None
) -> None:
    """Changes the stored schedule of this name, or else the one in the code."""
    _check_selection(tenant, in_code=in_code)

    async def work(program: App) -> None:
        if not in_code:
            if await _change_stored(program, verb, name, tenant, as_json):
                return
            await _require_in_code(program, verb, name, tenant, as_json)
        await _IN_CODE[verb](program, name, as_json=as_json)

    with_app(work, dsn=dsn, schema=schema)


async def _require_in_code(program: App, verb: str, name: str, tenant: str | None, as_json: bool) -> None:
    """Raises `JobNotFound` unless a command that found no stored schedule clearly means one in the code."""
    names = [row.name for row in await _also_in_code(program, tenant)]
    if name not in names:
        hint = ""
        if not tenant:
            hint = f"{suggestion(name, names)} A tenant's schedule needs --tenant."
        raise JobNotFound(f"There is no schedule {label_of(tenant, name)}.{hint} See `{ROTA} schedules list`.")
    if any(one.name == name for one in await program.schedules.list(prefix=name, limit=NAMESAKES_MAX)):
        raise JobNotFound(f"Both a tenant and the code have a schedule {name}: add --tenant or --in-code.")
    if verb == "delete":
        raise JobNotFound(
            f"The schedule {name} is in the code. Remove it there, or add --in-code if its program is gone."
        )
    if as_json:
        raise JobNotFound(f"The schedule {name} is in the code. With --json, add --in-code.")


async def _change_stored(program: App, verb: str, name: str, tenant: str | None, as_json: bool) -> bool:
    """Changes a stored schedule and prints the outcome. Returns False if it does not exist."""
    change = getattr(program.schedules, verb)
    result = await change(name, tenant=tenant)
    if not result:
        return False
    details = {"name": name, "tenant": tenant}
    if verb == "run":
        details |= dict(result)
    await audit.record(program, f"{verb}_schedule", details, as_json=as_json)
    if as_json:
        terminal.print_json(details)
    elif verb == "run":
        state = "queued" if result.created else "queued or running, so no run was added"
        with suppress(DatabaseError):  # An enqueuer's role may not read the pauses.
            if pauses := (await pauses_holding(await program._database(), [result.id])).get(result.id):
                state += f", but does not start during {describe_pauses(pauses)}"
        terminal.out.print(terminal.plain(f"{result.id} is {state}"), soft_wrap=True)
    else:
        terminal.out.print(terminal.plain(f"The schedule {label_of(tenant, name)} is {verb}d."))
    return True


def _timing(schedule: Schedule) -> str:
    if schedule.cron is None:
        return str(Every(schedule.every_s or 0))
    return str(Cron(schedule.cron, schedule.tz or "UTC"))


def _next_run(schedule: Schedule) -> str:
    if schedule.paused:
        return "paused"
    if schedule.error or schedule.next_run_at is None:
        return f"broken: see {ROTA} doctor"
    return f"{schedule.next_run_at:%Y-%m-%d %H:%M:%S} UTC"
