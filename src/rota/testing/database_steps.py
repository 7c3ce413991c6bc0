"""Lets a test against a real database skip time, and replay handlers after each step."""

from collections.abc import Sequence

from msgspec import structs

from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.steps import Rejected, Step, StepState, StepWrite
from rota.worker.io.worker import Worker


def replay_after_each_step(worker: Worker) -> None:
    """Makes a worker suspend a job at each step that it has just recorded.

    The step is reported as waiting, which works for handlers in child processes too. The suspension finds that the step
    has ended, so the job is due at once.
    """
    writer = worker._executor._steps.writer
    write = writer._write

    async def write_and_wait(writes: Sequence[StepWrite]) -> list[Step | Rejected]:
        return [
            structs.replace(step, state=StepState.WAITING) if isinstance(step, Step) else step
            for step in await write(writes)
        ]

    writer._write = write_and_wait


async def skip_time(store: Store, kinds: Sequence[str], seconds: float) -> None:
    """Brings the due times of the queued jobs of these kinds, and of their steps, forward by `seconds`."""
    await queue_statements(store.database).fetch("skip_time.sql", list(kinds), seconds)
