"""An operator who retries a job until it is done, and knows which failures and repeats to expect."""

from collections.abc import Sequence
from typing import Final

import rota
from rota.queue.history.retry_plan import StepChoice
from tests.conformance.reruns import manual_retries
from tests.conformance.reruns.histories import Retry
from tests.conformance.reruns.programs import MAX_TRIES
from tests.conformance.reruns.queues import Queue
from tests.conformance.reruns.senders import Senders
from tests.conformance.reruns.world import is_page, part_of

LAST_RESORT: Final = Retry("restart", keep_signals=True)


class Operator:
    """Uses up the retries of one history."""

    def __init__(self, queue: Queue, wishes: Sequence[Retry]) -> None:
        self._queue = queue
        self._wishes = list(wishes)
        self._failed_tries = 0
        """Since the last restart."""
        self._has_failure = False
        """Whether a try has failed since the last retry, or that retry has left a failure in place."""
        self._forgotten_bookings: set[str] = set()
        """The bookings whose steps a retry has cleared, so that the task cannot undo them."""

    @property
    def wish(self) -> Retry:
        return self._wishes[0] if self._wishes else LAST_RESORT

    def note_failed_try(self) -> None:
        self._failed_tries += 1
        self._has_failure = True

    def check_cause(self, status: rota.JobStatus, version: int) -> None:
        """Asserts that the history explains why a job has ended without success."""
        world = self._queue.world
        has_no_tries = self._has_failure and self._failed_tries >= MAX_TRIES
        if status.state == "failed":
            has_cancelled_children = world.cancelled_at is not None and "cancelled" in status.error.lower()
            assert has_no_tries or world.may_fail or has_cancelled_children, f"a healthy job fails: {status.error}"
            return
        assert world.cancelled_at is not None, f"a healthy job is {status.state}: {status.error}"
        if self._queue.tasks.program.compensates and not has_no_tries:
            left = set(world.bookings(version)) - self._forgotten_bookings
            assert not left, f"the job is cancelled, and has not undone {left}"

    async def retry_queued(self, job_id: rota.JobId, version: int, senders: Senders) -> None:
        await self._queue.retry(job_id, await self._choose(job_id, version, senders))

    async def retry_ended(self, job_id: rota.JobId, version: int, senders: Senders) -> None:
        queue = self._queue
        world, program = queue.world, queue.tasks.program
        if self.wish.way == "in bulk" and job_id in await manual_retries.retry_in_bulk(queue, version=version):
            del self._wishes[0]
            return
        choice = await self._choose(job_id, version, senders)
        has_failed_children = bool(await manual_retries.failed_children(queue, job_id))
        has_later_steps = program.has_steps_after_failure or program.compensates
        self._has_failure = (has_later_steps and not choice.clears) or has_failed_children
        if choice.restart:
            self._failed_tries = 0
            world.may_fail = False
        # A job that has compensated is cancelled again, and one that joins a cancelled child fails.
        if choice.restart or not (program.compensates or world.cancels_children):
            world.forget_cancel()
        world.cancels_children = False
        await manual_retries.retry(queue, job_id, choice)

    async def _choose(self, job_id: rota.JobId, version: int, senders: Senders) -> StepChoice:
        """Returns the next choice, and prepares the senders and the world for its plan."""
        world = self._queue.world
        choice = await manual_retries.choose(self._queue, job_id, self.wish)
        del self._wishes[:1]
        plan = await self._queue.plan_retry(job_id, choice)
        world.note(f"the operator retries with {choice}: {plan.outcome} {plan.notes}")
        senders.send_again(plan.signals)
        if choice.restart:
            world.allow_repeats()
        elif choice.from_step is not None:
            named = " ".join(note for note in plan.notes if note.startswith("It repeats"))
            world.allow_repeats(lambda action: action == choice.from_step or repr(action) in named)
            preceding = named.partition("after step")[2]
            world.allow_repeats(lambda action: ":mail-" in action and f"'{part_of(action)}:open'" in preceding)
            world.allow_repeats(lambda action: is_page(action) and plan.changes.clears_progress)
        if choice.clears:
            self._forgotten_bookings = set(world.bookings(version))
            world.undone.clear()
            world.lost.clear()
        return choice
