"""What a story needs from the place where its jobs run: to skip time, and to interrupt the calling job.

For that, this module and its two implementations use private parts of Rota.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from contextvars import Context
from datetime import datetime
from typing import Any, Final

import rota
from rota.queue.history.retention import rules
from rota.queue.history.retry_plan import RetryPlan, StepChoice
from rota.queue.steps import Step
from tests.conformance.reruns.bank import Bank
from tests.conformance.reruns.keys.tasks import KeyTasks
from tests.conformance.reruns.plain import is_plain
from tests.conformance.reruns.tasks import TIMEOUT_S, Tasks
from tests.conformance.reruns.world import World

KEEP_S: Final = 12 * 3600
RETENTION: Final = rules({("keep_days", ""): KEEP_S, ("keep_failed_days", ""): 60 * KEEP_S})


def retry_options(choice: StepChoice) -> dict[str, Any]:
    """Returns a choice as the arguments of a retry. Only a correction takes `keep_start`."""
    return {name: getattr(choice, name) for name in choice.__struct_fields__ if name != "keep_start"}


class TooSlow(Exception):
    """This machine was too slow to act before a deadline."""


class Queue(ABC):
    """An app and its queue. Time is counted in minutes, and jobs run only in `work_until`."""

    world: World

    def __init__(self, app: rota.App, bank: Bank) -> None:
        self.app = app
        self.bank = bank
        self.tasks = Tasks(app, self)
        self.key_tasks = KeyTasks(app)

    @abstractmethod
    def emptied(self) -> AbstractAsyncContextManager[None]:
        """Starts a block without jobs, at minute 0."""

    @abstractmethod
    def minute(self) -> float: ...

    @abstractmethod
    def time_of(self, minute: float) -> datetime: ...

    @abstractmethod
    async def skip_to(self, minute: float) -> None:
        """Lets time pass without a worker."""

    @abstractmethod
    async def work_until(self, minute: float) -> None:
        """Lets time pass, and runs each job as soon as it is due."""

    @abstractmethod
    async def run_other_jobs(self) -> None:
        """Runs the due jobs, as a second worker would while a job is running or a transaction is open."""

    @abstractmethod
    async def slow_commit[T](
        self,
        write: Callable[[Any], Awaitable[T]],
        *,
        deadline: float | None = None,
        on_commit: Callable[[], None] = lambda: None,
    ) -> T:
        """Calls a function with a connection in a transaction, and commits only after a worker has had its turn.

        With a deadline, the function is called just before that minute, and the worker's turn comes after it.

        Raises:
            TooSlow: The function has missed the deadline, and its transaction was rolled back.
        """

    @abstractmethod
    async def prune(self) -> None:
        """Applies the retention."""

    @abstractmethod
    async def plan_retry(self, job_id: rota.JobId, choice: StepChoice) -> RetryPlan: ...

    @abstractmethod
    async def retry(self, job_id: rota.JobId, choice: StepChoice) -> None:
        """Unlike `app.jobs.retry`, this also applies to a queued job."""

    @abstractmethod
    async def lose_lease(self) -> None:
        """Takes the lease of the calling job. Does not return."""

    async def outside[T](self, action: Coroutine[Any, Any, T]) -> T:
        """Holds the calling job while another program acts. Even a cancel reaches the job only afterwards."""
        if is_plain():
            return self._block_on(action)
        acting = asyncio.create_task(action, context=Context())
        try:
            return await asyncio.shield(acting)
        finally:
            await acting

    async def lose_record(self, name: str) -> bool:
        """Deletes a step of the calling job with its child, if it is the newest and this run wrote it."""
        job = rota.current().job

        async def lose() -> Step | None:
            newest = await self._newest_step(job.id)
            if newest is None or newest.name != name or newest.epoch != job.lease.epoch:
                return None
            await self._delete_step(job.id, name, newest.child_id)
            return newest

        return await self.outside(lose()) is not None

    async def time_out(self) -> None:
        """Lets the timeout of the calling job end now. Does not return."""
        await asyncio.sleep(0)  # The timer starts when the task first waits.
        timeout = rota.current()._host.timeout
        timeout.extend(-TIMEOUT_S)
        timeout._timers._timer.cancel()
        timeout._timers._interrupt()
        await asyncio.Event().wait()

    @abstractmethod
    def _block_on[T](self, action: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine for a plain task, outside its context."""

    @abstractmethod
    async def _newest_step(self, job_id: rota.JobId) -> Step | None: ...

    @abstractmethod
    async def _delete_step(self, job_id: rota.JobId, name: str, child_id: rota.JobId | None) -> None: ...
