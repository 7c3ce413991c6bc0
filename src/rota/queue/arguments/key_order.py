"""The order in which a transaction locks unique keys, so that it cannot deadlock with another.

`rota.enqueue_many` locks keys in the order of their bytes, then of their scope's name. Completing a job also locks the
job's own key, so a completion with follow-ups must fit that key into the same order.
"""

from collections.abc import Sequence

from rota.queue.job import NewJob, Scope


def has_keys(jobs: Sequence[NewJob]) -> bool:
    """Returns whether any job has a key, so that enqueueing them may wait for another transaction."""
    return any(job.dedupe is not None for job in jobs)


def split_follow_ups(
    jobs: Sequence[NewJob], *, key: str | None, scope: str | None, requeued: bool
) -> tuple[Sequence[NewJob], Sequence[NewJob]]:
    """Splits follow-ups into those to enqueue before their job's completion is written, and those to enqueue after it.

    They stay in one group, and so keep their order, unless the lock order requires some on each side.

    Args:
        jobs: The follow-ups.
        key: The key of the job that completes, if it has one.
        scope: That key's scope.
        requeued: Whether the job goes back to the queue.
    """
    if key is None or not (scope == Scope.OPEN or (scope == Scope.QUEUED and requeued)):
        return (), jobs
    own = (key, scope)
    ranks = [own if job.dedupe is None else (job.dedupe.key, job.dedupe.scope.value) for job in jobs]
    keyed = [rank for rank, job in zip(ranks, jobs, strict=True) if job.dedupe is not None]
    # The job holds an open key already and never waits for it, so it may come last, unless a follow-up reuses the key.
    if not any(rank == own if scope == Scope.OPEN else rank >= own for rank in keyed):
        return jobs, ()
    # A split would change the order of an order key. A write that meets a locked key is only repeated.
    if any(job.conditions and job.conditions.order_key for job in jobs):
        return (), jobs
    return (
        [job for rank, job in zip(ranks, jobs, strict=True) if rank < own],
        [job for rank, job in zip(ranks, jobs, strict=True) if rank >= own],
    )
