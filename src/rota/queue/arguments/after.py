"""The options `after` and `if_failed` of an enqueue, which make a job wait until other jobs have ended."""

from collections.abc import Iterable, Mapping
from typing import Any, Final, Literal
from uuid import UUID

from rota.errors import EnqueueError
from rota.model.ids import JobId
from rota.queue.arguments.validation import as_uuid
from rota.queue.job import Enqueued, NewJob

AFTER_MAX: Final = 10_000
"""The most jobs in one `after`, as in the SQL function `rota.check_after`. A batch suits larger groups."""

After = Iterable[UUID | str | Enqueued] | UUID | str | Enqueued | None
"""One job or several, each as its id, the id's text, or the result of its enqueue."""
IfFailed = Literal["cancel", "run"]
"""What becomes of a job if one of the jobs in its `after` does not succeed."""


def checked_after(after: Any) -> tuple[JobId, ...]:
    """Returns the ids in the given order, each once. Raises `EnqueueError` for anything but jobs, or too many."""
    if after is None:
        return ()
    is_several = isinstance(after, Iterable) and not isinstance(after, str | bytes | Mapping)
    ids = tuple(dict.fromkeys(map(_job_id, after if is_several else [after])))
    if len(ids) > AFTER_MAX:
        raise EnqueueError(
            f"after has {len(ids):,} jobs, and the limit is {AFTER_MAX:,}. Use app.enqueue_batch(…, then=…) for more."
        )
    return ids


def runs_after_failure(if_failed: Any) -> bool:
    """Returns whether `if_failed` lets the job run. Raises `EnqueueError` if it is invalid."""
    if if_failed not in ("cancel", "run"):
        raise EnqueueError(f"Invalid if_failed={if_failed!r}: use 'cancel' or 'run'.")
    return bool(if_failed == "run")


def _job_id(job: Any) -> JobId:
    found = as_uuid(job.id if isinstance(job, Enqueued) else job)
    if found is not None:
        return JobId(found)
    if isinstance(job, NewJob):
        raise EnqueueError(
            f"after has a job of task {job.kind!r} that is not enqueued yet. Enqueue it first, and pass the result."
        )
    raise EnqueueError(
        f"after has {job!r:.100}, which is not a job id: pass the result of enqueue, its id, or the id as a string."
    )
