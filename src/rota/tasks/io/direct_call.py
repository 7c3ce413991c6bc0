"""The placeholder that `rota.current()` returns while a task is called directly, outside any job."""

import contextlib
import time
from collections.abc import Iterator
from typing import Any, NoReturn
from uuid import UUID

from rota.errors import RotaError
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.job import ClaimedJob, Finish
from rota.worker.handlers.handler import Handler
from rota.worker.io.execution.ctx.context import Context
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.steps.unstored_steps import UnstoredSteps


class _NoJob(Host):
    """Ignores what a function reports about its job, and refuses what needs a worker."""

    def __init__(self, handler: Handler) -> None:
        self.handler = handler
        self.reset()

    def must_stop(self) -> bool:
        return False

    def progressed(self, progress: Any | None) -> bool:
        return True

    def store_log(self, level: str, event: str, fields: dict[str, Any]) -> None:
        return None

    def intercept_success(self, finish: Finish) -> bool:
        return True

    def step_services(self, job: ClaimedJob) -> UnstoredSteps:
        return UnstoredSteps(self, job)

    def _refuse(self, *_: object) -> NoReturn:
        raise RotaError(
            f"Task {self.handler.kind.name!r} was called directly, so it has no job, and its context cannot enqueue "
            "follow-up jobs, lend connections or run commands. Enqueue the task, or run it with rota.testing."
        )

    add_follow_up = job_pool = commands = sessions = run_call = _refuse  # type: ignore[assignment]


@contextlib.contextmanager
def direct_call(handler: Handler) -> Iterator[None]:
    """Makes `rota.current()` work in the block. Inside a job, it keeps returning that job's context."""
    if CURRENT.get() is not None:
        yield
        return
    now = time.time()
    job = ClaimedJob(Lease(JobId(UUID(int=0)), 1), handler.kind.name, None, "{}", 0, 1, 1, now, now, None, None, None)
    outer = CURRENT.set(Context(job, {}, _NoJob(handler)))
    try:
        yield
    finally:
        CURRENT.reset(outer)
