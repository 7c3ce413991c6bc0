"""`rota jobs retry`: requeues ended jobs, either by ID or all failed jobs that match a filter."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import msgspec
import typer

from rota.cli.options import confirm
from rota.cli.queue.by_filter import FilterCommand
from rota.cli.queue.names import suggestion
from rota.errors import StepError
from rota.io import terminal
from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.actions import REFUSALS, ActionOutcome, ActionResult, outlasts_run_now
from rota.queue.admin.io.retries import cancelled_again, read_awaited
from rota.queue.admin.io.statements import admin_statements
from rota.queue.admin.retry_order import awaited_first
from rota.queue.io.store import Store
from rota.queue.job import Retried, State
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.waits import describe_waits
from rota.settings import shortened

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
    order = awaited_first(ids, await read_awaited(store.database, ids))
    by_id = {job_id: await _retry(store, job_id, from_step=from_step, restart=restart) for job_id in order}
    reports = [by_id[job_id] for job_id in ids]
    if as_json:
        terminal.print_json([_as_json(result) for result, _ in reports])
    else:
        for result, words in reports:
            _print(f"{result.id} {words}")
    if any(result.outcome != "queued" for result, _ in reports):
        raise typer.Exit(1)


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
    if await cancelled_again(store.database, [job_id]):
        return Retried(job_id, "cancelled"), f"was cancelled again: {row.last_error}"
    waits = (await queries.waits(rows)).get(job_id, [])
    if not waits and (restart or from_step is not None):
        return result, f"is queued, and runs again from {'its first step' if restart else f'step {from_step}'}"
    # A retry cuts short only the backoff of a step. At any other wait, the job is suspended again.
    if not waits and outlasts_run_now(before):
        waits = before
    return result, f"is queued, but still waits for {describe_waits(waits, row.now)}" if waits else _describe(result)


@dataclass(frozen=True)
class RetryFailed(FilterCommand):
    """`rota jobs retry --failed`, which reports by kind. Runner jobs are skipped without making it fail."""

    failed: Counter[str] = field(default_factory=Counter)
    skipped: Counter[str] = field(default_factory=Counter)
    held: list[Retried] = field(default_factory=list)

    async def _count_page(self, database: Database, ids: list[JobId]) -> int:
        rows = await admin_statements(database).fetch("kinds.sql", ids)
        for kind, for_runner, jobs in rows:
            (self.skipped if for_runner else self.failed)[kind] += jobs
        return sum(jobs for _, for_runner, jobs in rows if not for_runner)

    def _tally(self, outcomes: Counter[ActionOutcome], results: list[ActionResult]) -> None:
        outcomes.update(one.outcome for one in results if one.outcome is not ActionOutcome.RUNNER_JOB)
        self.held.extend(
            Retried(one.id, "held", one.holder) for one in results if one.outcome is ActionOutcome.KEY_HELD
        )

    def _print_counts(self, counts: Counter[State]) -> None:
        for by_kind, words in ((self.failed, "failed"), (self.skipped, f"skipped: {RUNNER_REASON}")):
            for kind, count in sorted(by_kind.items()):
                _print(f"{kind}: {count:,} {words}")
        if not counts:
            _print("No job was retried." if self.skipped else "No matching failed jobs.")

    def _confirm(self, counts: Counter[State]) -> None:
        total = counts.total()
        unconfirmed = f"{total:,} failed jobs would run again: add --yes to retry them."
        confirm(f"Retry {total:,} jobs?", unconfirmed=unconfirmed, as_json=self.as_json)

    def _summary(self, counts: Mapping[State, int], outcomes: Counter[ActionOutcome], **flags: bool) -> object:
        skipped = [{"kind": kind, "count": n, "reason": RUNNER_REASON} for kind, n in sorted(self.skipped.items())]
        optional = {"skipped": skipped, "locked": outcomes[ActionOutcome.LOCKED], **flags}
        return {
            "failed": dict(sorted(self.failed.items())),
            "queued": outcomes[ActionOutcome.RETRIED],
            "held": [_as_json(one) for one in reversed(self.held)],
        } | {name: value for name, value in optional.items() if value}

    def _print_outcomes(self, outcomes: Counter[ActionOutcome]) -> None:
        _print(f"{outcomes[ActionOutcome.RETRIED]:,} queued")
        for result in reversed(self.held):
            _print(f"{result.id} {_describe(result)}")
        if locked := outcomes[ActionOutcome.LOCKED]:
            _print(f"{locked:,} skipped: {REFUSALS[ActionOutcome.LOCKED]}")


def _print(line: str) -> None:
    terminal.out.print(terminal.plain(line), soft_wrap=True)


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
