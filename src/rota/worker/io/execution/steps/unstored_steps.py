"""The steps of a task that is called directly. Without a job, a step only calls its function."""

from collections.abc import Sequence
from random import Random

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.job import ClaimedJob
from rota.queue.steps import Dependency, Order, Rejected, Step, StepState, StepType, StepWrite, StoredSteps, Succeeded
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.steps.hosted_steps import LocalSteps


class _NoStore:
    def load(self, job_id: JobId, *, signals: bool = True) -> StoredSteps:
        return StoredSteps([])

    def ended(self, job_id: JobId) -> None:
        return None

    def write(self, writes: Sequence[StepWrite]) -> list[Step | Rejected]:
        return [self._write(write) for write in writes]

    def _write(self, write: StepWrite) -> Step | Rejected:
        if isinstance(write, Succeeded):
            done = StepState.DONE
            return Step(write.name, StepType.STEP, done, write.number, write.result, turn=write.turn, notes=write.notes)
        if isinstance(write, Order):
            return Step(write.name, write.called, StepState.WAITING, write.number)
        return Rejected("the task was called directly, so it has no job. Enqueue it, or run it with rota.testing")

    def compensation_request(self, lease: Lease, *, handles_error: bool = False) -> None:
        return None

    def replace_notes(self, lease: Lease, name: str | None, notes: str) -> None:
        pass

    def dependencies(self, job_id: JobId, name: str | None) -> list[Dependency]:
        return []


class UnstoredSteps(LocalSteps):
    """The `StepServices` of a direct call. It refuses the steps that wait or add jobs."""

    def __init__(self, host: Host, job: ClaimedJob) -> None:
        super().__init__(host, job, store=_NoStore(), random=Random(0))  # noqa: S311 - nothing is retried

    def describe(self, error: BaseException) -> None:
        """Lets every exception propagate to the caller."""
