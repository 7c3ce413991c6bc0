"""Every way in which a job moves between `open_jobs` and `ended_jobs`, and the check that no column is lost on it.

The columns come from the database, so a new one is checked unless it is listed here as one that may change.
"""

from datetime import timedelta
from typing import Any, NamedTuple

from rota.model.ids import Holder, JobId
from rota.model.lease import Lease
from rota.queue.admin.actions import Action, Actor
from rota.queue.admin.io.actions import JobActions
from rota.queue.io.rows import one_finish
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.job import Finish, NewJob, Outcome, Release
from rota.queue.steps import NEVER
from rota.runners.gateway.io.store import RunnerStore
from rota.runners.records import JobOutcome

HOLDER = Holder("paths:1:aa")
ONLY_OPEN = {
    "lease_until", "cancel_asked_at", "counted", "awaited", "own_run_after", "crashes", "solo_crashes", "solo_epoch",
    "lease_generation", "released_as", "released_epoch", "expires_at", "key_stage", "parked_at", "has_turn",
    "once_epoch", "start_claim", "prefetch_epoch", "interrupted_epoch", "grace_until", "placed_epoch",
    "again_epoch", "compensation_asked_at", "compensation_epoch", "compensation_reason", "handles_error",
    "set_aside_for", "set_aside_due", "awaited_results", "expires_s", "key_xact", "on_duplicate", "replaced_as",
    "redeliveries", "needs", "serial_turn", "chunk_id", "chunk_size", "chunk_max", "unknown_since",
}  # fmt: skip
ONLY_ENDED = {
    "finished_at",
    "result",
    "result_notes",
    "runs_until",
    "ended_with_dependency",
    "deleted_newer_id",
    "root_cause_id",
}
SET_BY_RETRIES = {"state", "run_after", "tries"}


class Ending(NamedTuple):
    """The statement or SQL function that writes the row, the job's state, and the other columns that it sets."""

    writer: str
    state: str
    sets: tuple[str, ...] = ()


FORGOTTEN = ("compensates", "baggage", "received_notes")
"""The shortest paths of a success drop these columns, which matter only to a retry."""
FROM_DUPLICATE = ("tenant", "payload", "payload_notes", "dedupe_key", "dedupe_scope")
ENDINGS = {
    "success": Ending("succeed", "done", FORGOTTEN),
    "success with a claim": Ending("succeed_with_claim", "done"),
    "success alone": Ending("finish_each", "done", FORGOTTEN),
    "result alone": Ending("finish_each", "done", ("baggage", "received_notes")),
    "success in the handler's transaction": Ending("finish_one.sql", "done"),
    "pending success": Ending("apply_successes", "done"),
    "failure": Ending("finish.sql", "failed"),
    "expired lease": Ending("sweep.sql", "failed", ("last_error",)),
    "cancel": Ending("cancel_jobs", "cancelled", ("last_error",)),
    "cancel and release": Ending("release.sql", "cancelled", ("last_error", "tries")),
    "cancelled dependency": Ending("start_or_cancel_dependents", "cancelled", ("last_error", "run_after")),
    "cancelled duplicate": Ending("end_with_duplicates", "cancelled", ("last_error", "run_after", *FROM_DUPLICATE)),
    "cancelled holder": Ending("end_placeholders", "cancelled", ("last_error", "run_after", "tenant")),
    "late child": Ending("cancel_late_child", "cancelled", ("last_error",)),
    "deadline": Ending("expire.sql", "expired", ("last_error", "run_after")),
    "success on a runner": Ending("end_jobs.sql", "done"),
}
RETRIES = {"one": "apply_retries", "operator": "apply_retries"}


class Path(NamedTuple):
    ending: str
    retry: str | None = None

    def __str__(self) -> str:
        return self.ending if self.retry is None else f"{self.ending}, retry {self.retry}"


PATHS = [*map(Path, ENDINGS), *(Path("failure", retry) for retry in RETRIES), Path("cancel", "one")]


async def stored_row(store: Store, job_id: JobId) -> dict[str, Any]:
    """Returns every column of a job, from the table that has it."""
    fetch = store.database.fetch
    rows = await fetch("SELECT * FROM rota.open_jobs WHERE id = $1", job_id)
    (row,) = rows or await fetch("SELECT * FROM rota.ended_jobs WHERE id = $1", job_id)
    return dict(row)


async def follow(store: Store, job_id: JobId, path: Path) -> None:
    """Takes a job that has never started along a path, and asserts after each move that it has kept its columns."""
    ending = ENDINGS[path.ending]
    await _prepare(store, job_id, path.ending)
    before = await stored_row(store, job_id)
    await _end(store, Lease(job_id, 1), path.ending)
    ended = await stored_row(store, job_id)
    assert ended["state"] == ending.state, path
    # Only a retry reads these facts about the progress.
    changed = ("state", *ending.sets, *(["progress_step", "again_progress"] if ending.state == "done" else []))
    assert _kept(ended, *changed) == _kept(before, *changed), path
    if path.retry is not None:
        await _retry(store, ended, path.retry)
        retried = await stored_row(store, job_id)
        assert (retried["state"], retried["tries"]) == ("queued", 0), path
        assert _kept(retried, *SET_BY_RETRIES) == _kept(ended, *SET_BY_RETRIES), path


def _kept(row: dict[str, Any], *changed: str) -> dict[str, Any]:
    return {name: value for name, value in row.items() if name not in {*ONLY_OPEN, *ONLY_ENDED, *changed}}


async def _prepare(store: Store, job_id: JobId, ending: str) -> None:
    """Puts the job into the state before its end. Unlike a claim, SQL can pick it whatever its options are."""
    if ending == "deadline":
        await store.database.fetch("UPDATE rota.open_jobs SET expires_at = now() WHERE id = $1", job_id)
        return
    if ending == "late child":
        await store.database.fetch(
            "INSERT INTO rota.cancelled_parents SELECT parent_id, 'Stop' FROM rota.open_jobs WHERE id = $1", job_id
        )
        return
    if ending in ("cancelled dependency", "cancelled duplicate", "cancelled holder"):
        await store.database.fetch(
            "UPDATE rota.open_jobs SET own_run_after = now(), run_after = $2 WHERE id = $1", job_id, NEVER
        )
        return
    await store.database.fetch(
        """UPDATE rota.open_jobs
           SET state = $2, place = $3, leased_by = $4, lease_epoch = 1, tries = 1, own_run_after = NULL,
               compensates = true, received_notes = '{}', replace_key = 'k', progress_step = 1, again_progress = '{}',
               started_at = now() - interval '2 s', heartbeat_at = now() - interval '1 s', progress = '{"done": 1}',
               lease_until = CASE $2 WHEN 'leased' THEN now() + $5 END, last_error = 'Earlier', execution_id = 'run',
               serial_key = 'queued:' || id
           WHERE id = $1 AND set_config('rota.program', '9999', true) <> ''""",
        job_id,
        "queued" if ending == "cancel" else "leased",
        "CloudPool" if ending == "success on a runner" else "worker",
        HOLDER,
        timedelta(hours=-1 if ending == "expired lease" else 1),
    )
    if ending == "success with a claim":  # It leaves out the jobs whose ends affect others.
        await store.database.fetch(
            "UPDATE rota.open_jobs SET awaited = NULL, batch_id = NULL, order_key = NULL, limit_key = NULL, "
            "key_stage = NULL, serial_key = NULL WHERE id = $1",
            job_id,
        )


async def _end(store: Store, lease: Lease, ending: str) -> None:  # noqa: PLR0912 - one case for each ending
    done = Finish(lease, Outcome.DONE)
    match ending:
        case "success":
            await store.finish([done])
        case "success with a claim":
            await store.claim_shared((), places=0, holder=HOLDER, successes=[done])
        case "success alone":
            await store.finish_each([done])
        case "result alone":
            await store.finish_each([Finish(lease, Outcome.DONE, result="7")])
        case "success in the handler's transaction":
            await queue_statements(store.database).fetch("finish_one.sql", *one_finish(done))
        case "pending success":
            await queue_statements(store.database).fetch(
                "defer_success.sql", str(lease.job_id), 1, None, "7", None, "", []
            )
            await store.apply_success(lease)
        case "failure":
            await store.finish([Finish(lease, Outcome.FAILED)])
        case "expired lease":
            await store.database.fetch("UPDATE rota.open_jobs SET once_epoch = 1 WHERE id = $1", lease.job_id)
            await store.sweep()
        case "deadline":
            await queue_statements(store.database).fetch("expire.sql", None)
        case "cancel":
            await store.cancel([lease.job_id], force=True)
        case "cancel and release":
            await store.cancel([lease.job_id], force=True)
            await store.release([Release(lease)])
        case "cancelled dependency" | "cancelled duplicate" | "cancelled holder":
            awaited = await store.enqueue(NewJob("awaited"))
            await store.database.fetch(
                "INSERT INTO rota.dependencies (job_id, awaited_id, position, type, step, cancels, is_placeholder) "
                "VALUES ($1, $2, $3, $4, '', $5, $6)",
                lease.job_id,
                awaited.id,
                *((1000, "after", True) if ending == "cancelled dependency" else (0, "duplicate", False)),
                ending == "cancelled holder",
            )
            await store.cancel([awaited.id])
        case "late child":
            async with store.database.transaction() as conn:
                row = await conn.fetchval("DELETE FROM rota.open_jobs o WHERE id = $1 RETURNING o::text", lease.job_id)
                await conn.execute("INSERT INTO rota.open_jobs SELECT ($1::text::rota.open_jobs).*", row)
        case "success on a runner":
            await RunnerStore(store.database).end([JobOutcome(lease, "done")])


async def _retry(store: Store, row: dict[str, Any], retry: str) -> None:
    if retry == "operator":
        await JobActions(store.database).apply(Action.RETRY, [row["id"]], actor=Actor("ann", None))
    else:
        await store.retry(row["id"])
