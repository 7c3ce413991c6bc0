"""The order in which one transaction takes keys, so that it cannot deadlock with another.

`rota.enqueue_many` takes keys by their bytes, then by the name of their scope. Completing a job takes the job's own key
too, so a completion with follow-ups has to fit that key into the same order.
"""

from collections.abc import Sequence

from rota.queue.job import NewJob, Scope


def has_keys(jobs: Sequence[NewJob]) -> bool:
    """Whether adding these jobs may wait for another transaction."""
    return any(job.dedupe is not None for job in jobs)


def split_follow_ups(
    jobs: Sequence[NewJob], *, key: str | None, scope: str | None, requeued: bool
) -> tuple[Sequence[NewJob], Sequence[NewJob]]:
    """Splits follow-ups into those to add before their job's completion is written, and those to add after it.

    They stay in one call, and so keep their order, unless some of them have to come on each side.

    Args:
        jobs: the follow-ups.
        key: the key of the job that completes, if it has one.
        scope: that key's scope.
        requeued: the job goes back to the queue.
    """
    if key is None or not (scope == Scope.OPEN or (scope == Scope.QUEUED and requeued)):
        return (), jobs
    own = (key, scope)
    ranks = [own if job.dedupe is None else (job.dedupe.key, job.dedupe.scope.value) for job in jobs]
    keyed = [rank for rank, job in zip(ranks, jobs, strict=True) if job.dedupe is not None]
    # The job holds an open key already and never waits for it, so it may come last, unless a follow-up reuses the key.
    if not any(rank == own if scope == Scope.OPEN else rank >= own for rank in keyed):
        return jobs, ()
    return (
        [job for rank, job in zip(ranks, jobs, strict=True) if rank < own],
        [job for rank, job in zip(ranks, jobs, strict=True) if rank >= own],
    )
