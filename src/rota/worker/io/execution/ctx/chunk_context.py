"""The context of one call of a chunk task. It is the same for every number of items."""

from typing import Any, Never

from rota.errors import StepError
from rota.worker.io.execution.ctx.context import Context


class ChunkContext(Context):
    """Refuses what belongs to one job. Its job is from `call_job`, and its payload is the list of decoded payloads."""

    __slots__ = ()

    def enqueue(self, *_args: Any, **_options: Any) -> Never:
        """Refuses a follow-up job."""
        raise _refusal(self.job.kind, "ctx.enqueue", "Enqueue the job with its task's enqueue or aenqueue.")

    def finish_with(self, *_args: Any, **_options: Any) -> Never:
        """Refuses to write a success."""
        raise _refusal(self.job.kind, "ctx.finish_with", "Make the writes idempotent, as with an upsert.")

    def emit(self, *_args: Any, **_options: Any) -> Never:
        """Refuses a stream item."""
        raise _refusal(self.job.kind, "ctx.emit", "Return the value as the item's entry.")

    def batch_results(self) -> Never:
        """Refuses to read a batch."""
        raise _refusal(self.job.kind, "ctx.batch_results")

    def workspace(self, *_args: Any, **_options: Any) -> Never:
        """Refuses a workspace."""
        raise _refusal(self.job.kind, "ctx.workspace")

    def _start_steps(self) -> Never:
        raise _refusal(self.job.kind, "steps")

    def _steps_if_any(self) -> None:
        return None

    def _is_in_task(self) -> bool:
        """Returns False, so that no enqueue is recorded with a job, and no command suspends one."""
        return False


def _refusal(kind: str, what: str, advice: str = "Use @app.task for this work.") -> StepError:
    return StepError(f"The chunk task {kind!r} cannot use {what}, because each call serves several jobs. {advice}")
