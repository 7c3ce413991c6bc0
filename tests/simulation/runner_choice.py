"""The order in which `claim_jobs.sql` assigns jobs to a runner, as a pure function."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from rota.runners import matching
from rota.runners.matching import Needs, RunnerKind
from rota.runners.messages import Capabilities


@dataclass(frozen=True, slots=True)
class Queued:
    """The fields of a queued job that decide its assignment.

    Attributes:
        job_id: Breaks ties.
        needs: The job's requirements.
        priority: Higher priorities go first.
        created_at: Older jobs go first.
    """

    job_id: str
    needs: Needs
    priority: int
    created_at: float


def choose(
    queued: Iterable[Queued],
    *,
    kind: str,
    org_id: str | None,
    capabilities: Capabilities,
    slots: int,
    pool_running: Mapping[str, int],
    pool_cap: int | None,
    without: Collection[str] = (),
) -> list[Queued]:
    """Selects the jobs to claim for one runner.

    Jobs are ordered by priority, then (in the pool) by how few jobs their organisation has running, then by age. An
    organisation that has reached its limit of pool slots gets no more.

    Args:
        queued: The queued jobs.
        kind: The runner's `RunnerKind`.
        org_id: The runner's organisation, or None for the pool.
        capabilities: The runner's capabilities.
        slots: The most jobs to select.
        pool_running: The number of jobs leased to the pool, by organisation.
        pool_cap: The most pool slots per organisation, or None for no limit.
        without: The ids of jobs that this runner declined recently.

    Returns:
        The selected jobs, in assignment order.
    """
    fits = [
        job
        for job in queued
        if job.job_id not in without
        and matching.is_eligible(job.needs, kind=kind, org_id=org_id)
        and matching.unmet_requirement(job.needs, capabilities) is None
    ]
    running = Counter(pool_running)
    shared = kind == RunnerKind.CLOUD_POOL
    chosen: list[Queued] = []
    while len(chosen) < slots:
        within = [job for job in fits if not shared or pool_cap is None or running[job.needs.org_id] < pool_cap]
        if not within:
            break
        first = min(
            within,
            key=lambda job: (-job.priority, running[job.needs.org_id] if shared else 0, job.created_at, job.job_id),
        )
        fits.remove(first)
        chosen.append(first)
        running[first.needs.org_id] += 1
    return chosen
