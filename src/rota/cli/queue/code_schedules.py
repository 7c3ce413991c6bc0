"""Lists, runs, pauses, resumes and deletes the schedules in the code, for `rota schedules`."""

from typing import Any, Final

from click.exceptions import Exit
from rich.text import Text

from rota.app import App
from rota.cli.messages import warn
from rota.cli.queue.pause import plain
from rota.errors import JobNotFound
from rota.formats.hints import ROTA
from rota.io import terminal
from rota.io.actor import current_actor
from rota.queue.job import State
from rota.queue.periodic import PeriodicRow, removal
from rota.queue.steps import NEVER
lazy from rota.cli.queue import audit
lazy from rota.cli.queue.names import suggestion
lazy from rota.queue.admin.io.pauses import Pauses
lazy from rota.queue.io.pauses import pauses_holding
lazy from rota.queue.monitor.passes import next_run_at, remarks_on
lazy from rota.queue.pause import PauseScope, PauseTarget, describe_pauses
lazy from rota.queue.pause_plan import PauseRequest

NONE_FOUND: Final = "No schedules were found. Those of @app.every and @app.cron appear once a worker has started."


async def declared(program: App, *, prefix: str = "") -> list[PeriodicRow]:
    """Returns the schedules that workers have registered, and whose names begin with `prefix`."""
    store = await program._store()
    rows = await store.passes()
    return [row for row in rows if row.removed_at is None and row.name.startswith(prefix)]


async def print_list(program: App, rows: list[PeriodicRow], *, as_json: bool) -> None:
    """Prints schedules, with the next run of each."""
    store = await program._store()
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


async def run(program: App, name: str, *, as_json: bool) -> None:
    """Requests an extra run of a schedule, and prints its job."""
    await _require(program, name)
    store = await program._store()
    started = await store.run_pass(name)
    if started is None:
        raise _not_found(name)
    job_id, state = started
    if as_json:
        terminal.print_json([{"pass": name, "id": str(job_id), "state": state.value}])
        return
    status = "is already running" if state is State.LEASED else "is due now"
    if state is State.QUEUED and (pauses := (await pauses_holding(store.database, [job_id])).get(job_id)):
        status = f"is queued, but does not start during {describe_pauses(pauses)}"
    terminal.out.print(terminal.plain(f"{name} {status}: job {job_id}"), soft_wrap=True)


async def pause(program: App, name: str, *, as_json: bool) -> None:
    """Pauses the task of a schedule."""
    await _require(program, name)
    request = PauseRequest(PauseTarget(PauseScope.KIND, name), current_actor())
    plan = await Pauses(await program._database()).pause(request)
    if as_json:
        pauses = await program.pauses()
        terminal.print_json([plain(one) for one in pauses if one.scope is PauseScope.KIND and one.name == name])
    else:
        terminal.out.print(terminal.plain(plan.outcome if plan.facts.existing else f"{name} is paused."))


async def resume(program: App, name: str, *, as_json: bool) -> None:
    """Resumes the task of a schedule. Exits with status 1 if it was not paused."""
    await _require(program, name)
    result = await Pauses(await program._database()).resume(PauseTarget(PauseScope.KIND, name))
    was_paused = result.ended is not None
    if as_json:
        terminal.print_json([{"pass": name, "was_paused": was_paused}])
    else:
        outcome = "is resumed" if was_paused else "was not paused"
        terminal.out.print(terminal.plain(f"{name} {outcome}."))
    if result.backlog.still_held:
        warn(result.backlog.still_held, as_json=as_json)
    if not was_paused:
        raise Exit(1)


async def delete(program: App, name: str, *, as_json: bool) -> None:
    """Removes a schedule that no live worker declares, and cancels its queued run."""
    await _require(program, name)
    store = await program._store()
    if any(server.live and name in server.passes for server in await store.servers()):
        raise JobNotFound(f"The schedule {name} is in the code of a live worker. Remove it there, or pause it.")
    (row,) = await store.passes(name)
    mark = removal(row)
    await store.mark_pass(mark)
    if mark.cancels is not None:
        await store.cancel([mark.cancels], reason=f"The schedule {name} was deleted")
    details = {"name": name, "tenant": None}
    await audit.record(program, "delete_schedule", details, as_json=as_json)
    if as_json:
        terminal.print_json([{"pass": name}])
    else:
        terminal.out.print(terminal.plain(f"{name} is deleted. It returns if a worker starts with it in its code."))


async def _require(program: App, name: str) -> None:
    known = {row.name for row in await declared(program)}
    if name not in known:
        raise _not_found(name, suggestion(name, known))


def _not_found(name: str, hint: str = "") -> JobNotFound:
    return JobNotFound(f"There is no schedule {name!r} in the code.{hint} See `{ROTA} schedules list`.")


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
