"""The steps of a run in a child process, whose worker reads and writes them."""

from concurrent.futures import Future
from random import SystemRandom
from typing import Final

from msgspec import structs

from rota.errors import DatabaseError
from rota.queue.declarations.error_rules import Ancestry
from rota.queue.job import ClaimedJob
from rota.queue.steps import Dependency, Rejected, Step, StepWrite, StoredSteps, Uncommitted
from rota.steps.idle import Evict, Idle, Resume
from rota.worker.children.child_messages import Run
from rota.worker.children.child_steps import (
    CancelReason,
    CheckTransactions,
    EndedSteps,
    GiveUpKey,
    Joined,
    KindBackoff,
    Load,
    PauseTimeout,
    Query,
    ReplaceNotes,
    StepReply,
    StepRequest,
)
from rota.worker.io.children.child_channel import Channel
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.steps.hosted_steps import HostedSteps

_RANDOM: Final = SystemRandom()


class ChildSteps(HostedSteps):
    """The `StepServices` of a run in a child process."""

    def __init__(self, host: Host, job: ClaimedJob, channel: Channel, request: Run) -> None:
        super().__init__(host, job, _RANDOM)
        self.replays = request.replays_steps
        self.compensates = request.compensates
        self.step_threads = request.step_threads
        self._channel = channel

    async def load(self, *, blocking: bool) -> StoredSteps:
        """Returns the job's stored steps."""
        stored = (await self._ask(Load(), blocking=blocking)).stored
        assert stored is not None, "the reply to a load has the steps"
        return stored

    async def ended_steps(self, *, blocking: bool) -> frozenset[str] | None:
        """Returns the names of the job's steps that have ended."""
        return (await self._ask(EndedSteps(), blocking=blocking)).ended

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

    async def compensation_request(self, *, handles_error: bool, blocking: bool) -> str | None:
        """Returns why the job was cancelled, if it was."""
        return (await self._ask(CancelReason(handles_error), blocking=blocking)).cancel_reason

    async def give_up_key(self, *, blocking: bool) -> None:
        """Removes the job's queued-scope key."""
        await self._ask(GiveUpKey(), blocking=blocking)

    async def replace_notes(self, name: str | None, notes: str, *, blocking: bool) -> None:
        """Replaces the notes of a step or of the payload."""
        await self._ask(ReplaceNotes(name, notes), blocking=blocking)

    async def check_transactions(self, rolled_back: list[str], *, blocking: bool) -> Uncommitted:
        """Marks the steps whose changes were rolled back."""
        return (await self._ask(CheckTransactions(rolled_back), blocking=blocking)).uncommitted or Uncommitted()

    def ask_worker(self, request: Idle | Resume) -> Future[Evict | None]:
        """Sends the request of an idle run."""
        reply = Future[Evict | None]()
        reply.set_running_or_notify_cancel()
        parts = self._channel.call(lambda number: StepRequest(number, request))
        parts.add_done_callback(lambda done: reply.set_result(done.result()[0].evict))
        return reply

    def hold_timeout(self, *, paused: bool) -> None:
        """Also tells the worker, which would kill this process."""
        super().hold_timeout(paused=paused)
        self._channel.call(lambda number: StepRequest(number, PauseTimeout(paused)))

    async def _ask(self, request: Query | StepWrite, *, blocking: bool) -> StepReply:
        future = self._channel.call(lambda number: StepRequest(number, request))
        parts: list[StepReply] = await self.reply(future, blocking=blocking)
        reply = structs.replace(parts[-1], jobs=[job for part in parts for job in part.jobs])
        if reply.error is not None:
            raise DatabaseError(f"The steps of job {self.job.id} cannot be read: {reply.error}")
        return reply
