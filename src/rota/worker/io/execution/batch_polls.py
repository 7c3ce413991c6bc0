"""Records a task's polls of a batch, so that the batch does not wait for ever for a creator that waits for it."""

from rota.model.ids import BatchId
from rota.queue.batch_results import BatchReader
from rota.queue.io.batch_results import calling_job
from rota.worker.io.execution.current import CURRENT


async def note_poll(reader: BatchReader, batch_id: BatchId) -> None:
    """Records that the caller reads a batch, if it is a job and does not just replay an earlier call."""
    job_id = calling_job()
    if job_id is not None and not _is_replaying():
        await reader.polled(batch_id, job_id)


def _is_replaying() -> bool:
    """Returns whether the caller is between steps, and a step of an earlier run lies ahead."""
    context = CURRENT.get()
    run = None if context is None else context._steps_if_any()
    return run is not None and run.current is None and run.branches.logs.is_holding
