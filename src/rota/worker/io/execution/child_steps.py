"""The steps of a run in a child process, whose worker reads and writes them."""

import itertools
from collections.abc import Callable
from concurrent.futures import Future
from random import Random
from typing import Final

from msgspec import structs

from rota.errors import DatabaseError
from rota.queue.error_rules import Ancestry
from rota.queue.job import ClaimedJob
from rota.queue.steps import Dependency, Rejected, Step, StepWrite, StoredSteps
from rota.worker.child_steps import GiveUpKey, Joined, KindBackoff, Load, Query, StepReply, StepRequest
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.hosted_steps import HostedSteps

_RANDOM: Final = Random()  # noqa: S311 - jitter
_NUMBERS: Final = itertools.count(1)


class ChildSteps(HostedSteps):
    """The `StepServices` of a run in a child process. `send` passes a request to the worker."""

    def __init__(self, host: Host, job: ClaimedJob, send: Callable[[StepRequest], None], *, replays: bool) -> None:
        super().__init__(host, job, _RANDOM)
        self.replays = replays
        self._send = send
        self._pending: dict[int, tuple[Future[StepReply], list[Dependency]]] = {}

    def deliver(self, reply: StepReply) -> None:
        """Passes a reply to the call that waits for it. Call it from the thread that reads the worker's updates."""
        if (pending := self._pending.get(reply.number)) is None:
            return
        future, jobs = pending
        jobs += reply.jobs
        if not reply.more:
            del self._pending[reply.number]
            future.set_result(structs.replace(reply, jobs=jobs))

    async def load(self, *, blocking: bool) -> StoredSteps:
        """Returns the job's stored steps."""
        stored = (await self._ask(Load(), blocking=blocking)).stored
        assert stored is not None, "the reply to a load has the steps"
        return stored

    async def write(self, write: StepWrite, *, blocking: bool) -> Step | Rejected:
        """Stores a write."""
        reply = await self._ask(write, blocking=blocking)
        return reply.step or reply.rejected or Rejected()

    async def joined(self, name: str, *, blocking: bool) -> list[Dependency]:
        """Returns the jobs of a join."""
        return (await self._ask(Joined(name), blocking=blocking)).jobs

    async def backoff(self, tries: int, ancestries: tuple[Ancestry, ...], *, blocking: bool) -> float | None:
        """Applies the kind's retry options."""
        return (await self._ask(KindBackoff(tries, ancestries), blocking=blocking)).backoff_s

    async def give_up_key(self, *, blocking: bool) -> None:
        """Removes the job's queued-scope key."""
        await self._ask(GiveUpKey(), blocking=blocking)

    async def _ask(self, request: Query | StepWrite, *, blocking: bool) -> StepReply:
        number, future = next(_NUMBERS), Future[StepReply]()
        future.set_running_or_notify_cancel()
        self._pending[number] = future, []
        self._send(StepRequest(number, request))
        reply = await self.reply(future, blocking=blocking)
        if reply.error is not None:
            raise DatabaseError(f"The steps of job {self.job.id} cannot be read: {reply.error}")
        return reply
