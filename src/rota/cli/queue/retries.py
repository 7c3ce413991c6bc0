"""`rota jobs retry`: requeues ended jobs, either by ID or all failed jobs that match a filter."""

from collections.abc import Sequence

import msgspec
import typer

from rota.cli.queue.names import suggestion
from rota.errors import SettingsError, StepError
from rota.ids import JobId
from rota.io import terminal
from rota.queue.admin.actions import outlasts_run_now
from rota.queue.io.dependencies import read_unsuccessful
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.job import Retried, State
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.waits import describe_waits
from rota.queue.retry_order import awaited_first
from rota.settings import shortened

PAGE_SIZE = 1000
"""How many jobs one statement retries."""

RUNNER_REASON = "a runner job has one terminal state; retry the job that opened the session, or create a new one"


async def retry_each(
    store: Store, ids: Sequence[JobId], *, from_step: str | None = None, restart: bool = False, as_json: bool
) -> None:
    """Retries the given jobs and prints the outcome for each. Exits with status 1 if any was not requeued.

    Raises:
        StepError: One of the jobs has no step `from_step`. No job was changed.
    """
    if from_step is not None:
        for job_id in ids:
            await _require_step(store, job_id, from_step)
    order = awaited_first(ids, await _unsuccessful_dependencies(store, ids))
    by_id = {job_id: await _retry(store, job_id, from_step=from_step, restart=restart) for job_id in order}
    reports = [by_id[job_id] for job_id in ids]
    if as_json:
        terminal.print_json([_as_json(result) for result, _ in reports])
    else:
        for result, words in reports:
            terminal.out.print(terminal.plain(f"{result.id} {words}"), soft_wrap=True)
    if any(result.outcome != "queued" for result, _ in reports):
        raise typer.Exit(1)


async def _unsuccessful_dependencies(store: Store, ids: Sequence[JobId]) -> list[tuple[JobId, JobId]]:
    if not await WaitQueries(store.database).allowed():
        return []
    return await read_unsuccessful(queue_statements(store.database), ids)


async def _require_step(store: Store, job_id: JobId, name: str) -> None:
    names = [step.name for step in (await store.steps.load(job_id)).steps if step.number is not None]
    if name not in names:
        known = f" Its steps: {shortened(', '.join(names))}" if names else " It has no steps."
        raise StepError(f"Job {job_id} has no step {shortened(name)!r}.{suggestion(name, names) or known}")


async def _retry(store: Store, job_id: JobId, *, from_step: str | None, restart: bool) -> tuple[Retried, str]:
    """Retries one job. Returns the outcome and its description, which says so if the job still cannot continue."""
    queries = WaitQueries(store.database)
    before = (await queries.waits_by_id([job_id])).get(job_id, [])
    result = await store.retry(job_id, from_step=from_step, restart=restart)
    rows = await store.show(job_id) if result.outcome == "queued" else []
    if not rows:
        return result, _describe(result)
    (row,) = rows
    if row.state is State.CANCELLED:
        return Retried(job_id, "cancelled"), f"was cancelled again: {row.last_error}"
    waits = (await queries.waits(rows)).get(job_id, [])
    if not waits and (restart or from_step is not None):
        return result, f"is queued, and runs again from {'its first step' if restart else f'step {from_step}'}"
    # A retry cuts short only the backoff of a step. At any other wait, the job is suspended again.
    if not waits and outlasts_run_now(before):
        waits = before
    return result, f"is queued, but still waits for {describe_waits(waits, row.now)}" if waits else _describe(result)


async def retry_many(
    store: Store, *, kinds: Sequence[str] | None, since_s: float | None, yes: bool, as_json: bool
) -> None:
    """Counts the matching failed jobs, asks for confirmation, and retries them.

    Failed runner jobs are skipped, and reported with their number and the reason.

    Raises:
        SettingsError: Confirmation is needed, but cannot be asked for.
        typer.Exit: With status 1: the user
    declined, or another job holds the key of one of the jobs.
    """
    counts = await store.failed_count(kinds=kinds, since_s=since_s)
    skipped = await store.failed_count(kinds=kinds, since_s=since_s, runners=True)
    total = sum(counts.values())
    if not as_json:
        for kind, count in counts.items():
            terminal.out.print(terminal.plain(f"{kind}: {count:,} failed"), soft_wrap=True)
        for kind, count in skipped.items():
            terminal.out.print(terminal.plain(f"{kind}: {count:,} skipped: {RUNNER_REASON}"), soft_wrap=True)
    if total and not yes:
        _confirm(total, as_json=as_json)
    queued, held = await _retry_pages(store, kinds, since_s)
    if as_json:
        report = {"failed": counts, "queued": queued, "held": [_as_json(one) for one in held]}
        if skipped:
            report["skipped"] = [{"kind": kind, "count": n, "reason": RUNNER_REASON} for kind, n in skipped.items()]
        terminal.print_json(report)
    elif not total:
        terminal.out.print("No job was retried." if skipped else "No matching failed jobs.")
    else:
        terminal.out.print(f"{queued:,} queued")
        for result in held:
            terminal.out.print(terminal.plain(f"{result.id} {_describe(result)}"), soft_wrap=True)
    if held:
        raise typer.Exit(1)


def _confirm(total: int, *, as_json: bool) -> None:
    unconfirmed = SettingsError(f"{total:,} failed jobs would run again: add --yes to retry them.")
    if as_json:
        raise unconfirmed
    try:
        agreed = typer.confirm(f"Retry {total:,} jobs?")
    except typer.Abort:
        # Standard input is closed, so the user cannot answer.
        raise unconfirmed from None
    if not agreed:
        raise typer.Exit(1)


async def _retry_pages(store: Store, kinds: Sequence[str] | None, since_s: float | None) -> tuple[int, list[Retried]]:
    """Returns how many jobs were requeued, and those that were not because another job holds their key."""
    queued, above = 0, None
    results: list[Retried] = []
    edges: list[tuple[JobId, JobId]] = []
    while page := await store.failed(kinds=kinds, since_s=since_s, above=above, limit=PAGE_SIZE):
        found = await _unsuccessful_dependencies(store, [job.id for job in page])
        edges += found
        # These come last, because the jobs that they wait for may be on a later page.
        dependents = {job_id for job_id, _ in found}
        others = [job for job in page if job.id not in dependents]
        queued += len(await store.retry_many(job.id for job in others if not job.keyed))
        results += [await store.retry(job.id) for job in others if job.keyed]
        above = page[-1].id
    results += [await store.retry(job_id) for job_id in awaited_first(sorted(dict(edges)), edges)]
    queued += sum(result.outcome == "queued" for result in results)
    return queued, [result for result in results if result.outcome == "held"]


def _as_json(result: Retried) -> dict[str, object]:
    return msgspec.structs.asdict(result) | ({"reason": RUNNER_REASON} if result.outcome == "runner" else {})


def _describe(result: Retried) -> str:
    holder = "another job" if result.holder is None else f"job {result.holder}"
    return {
        "queued": "is queued",
        "leased": "is running and was not changed",
        "done": "is done; enqueue a new job to do it again",
        "held": f"was not retried: {holder} holds its key",
        "runner": f"was not retried: {RUNNER_REASON}",
    }[result.outcome]
