"""Lists, runs, pauses and resumes the schedules in the code, for `rota schedules` and the hidden `rota passes`."""

from typing import Annotated, Any, Final

import typer
from rich.text import Text

from rota.app import App
from rota.cli.options import Dsn, Json, Schema
from rota.cli.queue.filters import parse_age
from rota.cli.queue.names import suggestion
from rota.cli.queue.pause import For, Note, plain, with_app
from rota.errors import JobNotFound
from rota.formats.hints import ROTA
from rota.io import terminal
from rota.queue.job import State
from rota.queue.monitor.passes import next_run_at, remarks_on
from rota.queue.pause import PauseScope
from rota.queue.periodic import PeriodicRow
from rota.queue.steps import NEVER

NONE_FOUND: Final = "No schedules were found. Those of @app.every and @app.cron appear once a worker has started."

app = typer.Typer(
    help="List, run and pause the schedules in the code.",
    hidden=True,
    no_args_is_help=True,
    rich_markup_mode=None,
)
Names = Annotated[list[str], typer.Argument(help="Names of schedules in the code.", metavar="NAME…")]


@app.command("list", short_help="List the schedules, with the next run of each.")
def list_passes(as_json: Json = False, dsn: Dsn = None, schema: Schema = None) -> None:
    """List the schedules that running workers declare in their code, with the next run of each."""

    async def work(program: App) -> None:
        await print_list(program, await declared(program), as_json=as_json)

    with_app(work, dsn=dsn, schema=schema)


@app.command(short_help="Run schedules now.")
def run(names: Names, as_json: Json = False, dsn: Dsn = None, schema: Schema = None) -> None:
    """Run schedules now, in addition to their regular runs."""
    with_app(lambda program: run_each(program, names, as_json=as_json), dsn=dsn, schema=schema)


@app.command(short_help="Pause schedules.")
def pause(  # noqa: PLR0917 - the options of a command
    names: Names,
    note: Note = None,
    duration: For = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Pause schedules, as `rota pause` does for a task. A run that becomes due waits until the pause ends."""
    for_s = parse_age(duration, "--for")
    with_app(
        lambda program: pause_each(program, names, note=note, for_s=for_s, as_json=as_json), dsn=dsn, schema=schema
    )


@app.command(short_help="Resume paused schedules.")
def resume(names: Names, as_json: Json = False, dsn: Dsn = None, schema: Schema = None) -> None:
    """Resume paused schedules. If runs were missed during the pause, one run starts at once."""
    with_app(lambda program: resume_each(program, names, as_json=as_json), dsn=dsn, schema=schema)


async def declared(program: App, *, prefix: str = "") -> list[PeriodicRow]:
    """Returns the schedules that workers have registered, and whose names begin with `prefix`."""
    store = await program.store()
    rows = await store.passes()
    return [row for row in rows if row.removed_at is None and row.name.startswith(prefix)]


async def print_list(program: App, rows: list[PeriodicRow], *, as_json: bool) -> None:
    """Prints schedules, with the next run of each."""
    store = await program.store()
    orphans = {orphan.kind for orphan in await store.orphan_kinds() if not orphan.queues}
    if as_json:
        terminal.print_json([_as_json(row, orphan=row.name in orphans) for row in rows])
    elif not rows:
        terminal.out.print(NONE_FOUND)
    else:
        terminal.print_table(
            ("name", "schedule", "next run", "details"),
            [(row.name, row.schedule, _next_run(row), _details(row, orphan=row.name in orphans)) for row in rows],
            whole=("name",),
        )


async def run_each(program: App, names: list[str], *, as_json: bool) -> None:
    """Requests an extra run of each schedule, and prints its job."""
    store = await program.store()
    await _require_passes(program, names)
    runs = []
    for name in names:
        started = await store.run_pass(name)
        if started is not None:
            job_id, state = started
            runs.append((name, job_id, state))
    if as_json:
        terminal.print_json([{"pass": name, "id": str(job_id), "state": state.value} for name, job_id, state in runs])
        return
    for name, job_id, state in runs:
        status = "is already running" if state is State.LEASED else "is due now"
        terminal.out.print(terminal.plain(f"{name} {status}: job {job_id}"), soft_wrap=True)


async def pause_each(
    program: App, names: list[str], *, note: str | None = None, for_s: float | None = None, as_json: bool
) -> None:
    """Pauses the task of each schedule."""
    await _require_passes(program, names)
    for name in names:
        await program.pause(name, note=note, for_s=for_s)
        if not as_json:
            terminal.out.print(terminal.plain(f"{name} is paused."))
    if as_json:
        pauses = await program.pauses()
        terminal.print_json([plain(one) for one in pauses if one.scope is PauseScope.KIND and one.name in names])


async def resume_each(program: App, names: list[str], *, as_json: bool) -> None:
    """Resumes the task of each schedule. Exits with status 1 if one was not paused."""
    await _require_passes(program, names)
    ended = [(name, await program.resume(name)) for name in names]
    if as_json:
        terminal.print_json([{"pass": name, "was_paused": ended_pause is not None} for name, ended_pause in ended])
    else:
        for name, ended_pause in ended:
            outcome = "is resumed" if ended_pause else "was not paused"
            terminal.out.print(terminal.plain(f"{name} {outcome}."))
    if not all(ended_pause for _, ended_pause in ended):
        raise typer.Exit(1)


async def _require_passes(program: App, names: list[str]) -> None:
    """Checks that every name is a pass, so that a misspelled one stops the command before it changes anything."""
    known = {row.name for row in await declared(program)}
    for name in names:
        if name not in known:
            hint = suggestion(name, known)
            raise JobNotFound(f"There is no schedule {name!r} in the code.{hint} See `{ROTA} schedules list`.")


def _next_run(row: PeriodicRow) -> str | Text:
    if row.open_state == "leased":
        return Text("running", style="bold blue")
    if row.open_run_after == NEVER:
        return Text("waiting", style="cyan")
    when = next_run_at(row)
    return f"{terminal.between(when, row.now)}, {when:%Y-%m-%d %H:%M:%S} UTC"


def _details(row: PeriodicRow, *, orphan: bool) -> str:
    details = []
    if row.paused:
        details.append("paused")
    details += remarks_on(row, orphan=orphan)
    if row.open_tries:
        details.append(f"{row.open_tries} tries")
    return ", ".join(details)


def _as_json(row: PeriodicRow, *, orphan: bool) -> dict[str, Any]:
    missing_since = row.missing_since.isoformat() if row.missing_since else None
    return {
        "name": row.name,
        "schedule": row.schedule,
        "priority": row.priority,
        "due_at": row.due_at.isoformat(),
        "extra": row.extra,
        "paused": row.paused,
        "taken": not orphan,
        "missing_since": missing_since,
        "open": _open_run_as_json(row),
    }


def _open_run_as_json(row: PeriodicRow) -> dict[str, Any] | None:
    if row.open_id is None or row.open_run_after is None:
        return None
    run_after = None if row.open_run_after == NEVER else row.open_run_after.isoformat()
    return {"id": str(row.open_id), "state": row.open_state, "run_after": run_after}
