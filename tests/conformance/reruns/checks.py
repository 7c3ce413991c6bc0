"""The rules for a job that is done, besides its equality with a fresh job."""

import rota
from rota.queue.history.retry_plan import StepChoice
from tests.conformance.reruns import manual_retries
from tests.conformance.reruns.disturbances import CANCELS
from tests.conformance.reruns.histories import History
from tests.conformance.reruns.programs import Program
from tests.conformance.reruns.queues import Queue
from tests.conformance.reruns.recipes import Children
from tests.conformance.reruns.world import World, part_of


def check_work(world: World, history: History) -> None:
    """Asserts that the parts have taken effect in order, and that exactly the enqueued jobs have run."""
    parts = [part_of(action) for action in world.order]
    assert parts == sorted(parts), f"the work is out of order: {world.order}"
    missing = [name for job_id, name in world.enqueued.items() if job_id not in world.ran]
    disturbances = {fault.disturbance for fault in history.faults}
    if "is cancelled with its children" in disturbances:
        missing = [name for name in missing if "lookup" not in name]
    assert not missing, f"an enqueued job never runs: {missing}"
    # A cancel can interrupt an enqueue after its commit.
    if disturbances.isdisjoint(CANCELS):
        assert world.ran <= world.enqueued.keys(), "a job runs that no enqueue has returned"


def check_starts(world: World, program: Program, *, done_at: int | None) -> None:
    """Asserts that children and the dependent keep their times. `done_at` is None if a newer job has done the work."""
    starts = world.starts
    for part in program.parts:
        if isinstance(part, Children):
            first = min(starts[part.name(child)] for child in part.steps())
            assert first >= part.start, "a child starts before its time"
    dependent = program.dependent
    if dependent is None:
        return
    deadline = float("inf")
    if dependent.within is not None and not dependent.as_durations:
        deadline = dependent.start + dependent.within
    if "dependent" in starts:
        assert starts["dependent"] >= dependent.start, "the dependent starts before its time"
        assert starts["dependent"] <= deadline, "the dependent starts after its deadline"
    elif done_at is not None:
        assert done_at > deadline, "the dependent never starts"


async def check_older_jobs(queue: Queue, ids: list[rota.JobId], *, newer: rota.JobId) -> None:
    """Asserts that no retry restores an outdated version unnoticed."""
    if queue.tasks.program.key not in ("replace", "debounce"):
        return
    for older in await queue.app.jobs.list(ids=ids, state="failed"):
        plan = await queue.plan_retry(older.id, StepChoice(restart=True))
        assert plan.newer == newer, "a retry would restore the old version, and its plan does not say so"
        assert older.id not in await manual_retries.retry_in_bulk(queue), "a bulk retry restores the old version"
