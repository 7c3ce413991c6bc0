"""Runs a program through a history, and compares its end with that of a fresh job."""

from dataclasses import dataclass, replace
from datetime import timedelta
from itertools import pairwise
from typing import Any, Final

import rota
from rota.queue.history.retry_plan import StepChoice
from tests.conformance.reruns import manual_retries
from tests.conformance.reruns.histories import DISTURBANCES, History, Retry
from tests.conformance.reruns.programs import KEYS, MAX_TRIES, Program
from tests.conformance.reruns.queues import MemoryQueue, Queue
from tests.conformance.reruns.recipes import DAY, LAST_INPUT, PAGES, Children, Input
from tests.conformance.reruns.world import Moment, World, part_of

TICKS: Final = (*range(0, LAST_INPUT + 1, 10), *range(DAY, 40 * DAY, DAY))
"""The minutes at which the senders and the operator can act."""
LAST_RESORT: Final = Retry("restart", keep_signals=True)


@dataclass(frozen=True)
class Payload:
    version: int = 1
    pages: tuple[int, ...] = PAGES


async def check(queue: Queue, reference: MemoryQueue, program: Program, history: History, *, title: str) -> None:
    """Asserts that a job ends like one with the same payload and input, which runs undisturbed in `reference`."""
    story = Story(queue, program, history, Payload(), program.inputs())
    try:
        ending = await story.run()
        # Input that was sent again days later has missed the same deadlines, and is in time for the same timeouts.
        inputs = [replace(one, minute=min(minute, LAST_INPUT)) for one, minute in story.delivered]
        fresh = await Story(reference, program, History(), story.payload, inputs).run()
        assert ending == fresh, f"the job ends with\n    {ending}\n  but a fresh job ends with\n    {fresh}"
    except Exception as error:
        sections = {"Program": program.describe(), "History": history.describe(), "Events": story.events}
        lines = [f"{title}: {error}"]
        for heading, section in sections.items():
            lines += [f"{heading}:", *(f"    {line}" for line in section)]
        raise AssertionError("\n".join(lines)) from error


class Story:
    """The life of one job.

    Attributes:
        payload: The payload that counts, after any duplicate.
        delivered: The input that the job has, each with the minute of its arrival.
        events: What has happened, for the report of a failure.
    """

    def __init__(self, queue: Queue, program: Program, history: History, payload: Payload, inputs: list[Input]) -> None:
        self.payload = payload
        self.delivered: list[tuple[Input, int]] = []
        self.events: list[str] = []
        self._queue = queue
        self._app = queue.app
        self._program = program
        self._history = history
        self._world = World(self._note, self._strike)
        self._unsent = list(inputs)
        self._faults = [fault for fault in history.faults for _ in range(fault.times)]
        self._faults_since_restart = 0
        self._may_fail = False
        self._retries = list(history.retries)
        self._duplicate_is_due = history.duplicate
        self._older_job: rota.JobId | None = None
        self._dependent: rota.JobId | None = None
        self._failed_at: int | None = None
        self._done_at: int | None = None

    async def run(self) -> dict[str, Any]:
        """Returns the job's result and its effects, once it is done."""
        queue = self._queue
        queue.program, queue.world = self._program, self._world
        async with queue.emptied():
            self._job = await self._enqueue(self.payload)
            await self._enqueue_dependent()
            for minute, following in pairwise(TICKS):
                if await self._act(minute):
                    break
                if minute in self._history.no_worker:
                    await queue.skip_to(following)
                else:
                    await queue.work_until(following)
            status = await self._app.status(self._job)
            assert status.state == "done", f"the job never ends: {status}"
            assert not self._world.repeated, f"finished work is repeated: {self._world.repeated}"
            self._check_starts()
            await self._check_older_job()
        return {"result": status.result, "effects": dict(sorted(self._world.facts.items()))}

    async def _act(self, minute: int) -> bool:
        """Lets the operator and the senders act. Returns whether the story is over."""
        status = await self._app.status(self._job)
        if status.state == "done":
            if self._done_at is None:
                self._done_at = minute
                self._note("the job is done")
            return self._dependent is None or (await self._app.status(self._dependent)).ended
        if status.ended and not await self._handle_failure(status, minute):
            return False
        if not status.ended and minute == self._history.impatient_at:
            await self._retry_queued_job()
        if self._duplicate_is_due and not status.ended and (status.error or status.progress):
            await self._enqueue_duplicate()
        await self._send_input(minute)
        return False

    def _note(self, event: str) -> None:
        self.events.append(f"minute {self._queue.minute():4.0f}: {event}")

    async def _strike(self, action: str, moment: Moment) -> None:
        for fault in self._faults:
            strikes_at, disturb = DISTURBANCES[fault.disturbance]
            if (fault.action, strikes_at) == (action, moment):
                self._faults.remove(fault)
                self._faults_since_restart += 1
                self._may_fail = True
                self._note(f"{action} {fault.disturbance}")
                await disturb(self._queue, action)
                return

    # The application

    async def _enqueue(self, payload: Payload) -> rota.JobId:
        task = self._queue.tasks.task_of(self._program)
        return (await task.aenqueue(payload.version, list(payload.pages))).id

    async def _enqueue_dependent(self) -> None:
        dependent = self._program.dependent
        if dependent is None:
            return
        if dependent.as_durations:
            options = {"delay_s": dependent.start * 60}
            if dependent.within is not None:
                options["expires"] = timedelta(minutes=dependent.within)
        else:
            options = {"run_after": self._queue.time_of(dependent.start)}
            if dependent.within is not None:
                options["expires"] = self._queue.time_of(dependent.start + dependent.within)
        self._dependent = (await self._queue.tasks.dependent.using(after=[self._job], **options).aenqueue()).id

    async def _enqueue_duplicate(self) -> None:
        self._duplicate_is_due = False
        if await self._app.find(KEYS[self._program.key]) is None:
            return  # The job has released its key at its first step, so this would be a second job.
        version, pages = self.payload.version, self.payload.pages
        duplicate = Payload(version, (6, 7)) if self._program.key == "merge" else Payload(version + 1, PAGES[::-1])
        self._note(f"a duplicate brings {duplicate}")
        assert await self._enqueue(duplicate) == self._job, "the duplicate is a second job"
        if self._program.key == "merge":
            self.payload = Payload(version, pages + duplicate.pages)
        elif self._program.key != "open":
            self.payload = duplicate
            self._world.allow_repeats()

    async def _enqueue_newer_job(self) -> None:
        self.payload = Payload(self.payload.version + 1)
        self._note(f"a newer job brings {self.payload}")
        self._older_job = self._job
        self._job = await self._enqueue(self.payload)
        self._world.allow_repeats()
        self._world.undone.clear()
        self._send_again([one for one, _ in self.delivered])

    async def _send_input(self, minute: int) -> None:
        for one in [one for one in self._unsent if one.minute <= minute]:
            send = self._app.signal if one.type == "signal" else self._app.send
            assert await send(self._job, one.name, one.value), f"the job has the {one.type} {one.name} already"
            self._note(f"the {one.type} {one.name} brings {one.value}")
            self._unsent.remove(one)
            self.delivered.append((one, minute))

    def _send_again(self, inputs: list[Input]) -> None:
        self.delivered = [(one, minute) for one, minute in self.delivered if one not in inputs]
        self._unsent = inputs + self._unsent

    # The operator

    async def _handle_failure(self, status: rota.JobStatus, minute: int) -> bool:
        """Returns whether there is a queued job again."""
        if self._failed_at is None:
            self._failed_at = minute
            self._note(f"the job is {status.state}: {status.error}")
            is_explained = self._may_fail and self._faults_since_restart >= MAX_TRIES
            assert status.state == "failed" and is_explained, f"a healthy job is {status.state}: {status.error}"
        wish = self._retries[0] if self._retries else LAST_RESORT
        if minute < self._failed_at + wish.delay:
            return False
        self._failed_at = None
        if self._history.newer_job and self._older_job is None:
            await self._enqueue_newer_job()
        else:
            await self._retry_failed_job()
        return True

    async def _retry_failed_job(self) -> None:
        choice = await self._choose()
        # The job may fail again without a new fault if the retry leaves an old failure in place.
        has_failed_children = bool(await manual_retries.failed_children(self._queue, self._job))
        keeps_later_steps = self._program.has_steps_after_failure and not choice.clears
        self._may_fail = keeps_later_steps or has_failed_children
        if choice.restart:
            self._faults_since_restart = 0
        await manual_retries.retry(self._queue, self._job, choice)

    async def _retry_queued_job(self) -> None:
        await self._queue.retry(self._job, await self._choose())

    async def _choose(self) -> StepChoice:
        """Returns the operator's next choice, and prepares the senders and the world for it."""
        wish = self._retries.pop(0) if self._retries else LAST_RESORT
        choice = await manual_retries.choose(self._queue, self._job, wish)
        plan = await self._queue.plan_retry(self._job, choice)
        self._note(f"the operator retries with {choice}: {plan.outcome} {plan.notes}")
        self._send_again([one for one, _ in self.delivered if one.type == "signal" and one.name in plan.signals])
        if choice.restart:
            self._world.allow_repeats()
        elif choice.from_step is not None:
            self._world.allow_repeats(lambda action: part_of(action) >= part_of(choice.from_step))
        if choice.clears:
            self._world.undone.clear()
        return choice

    # Checks

    def _check_starts(self) -> None:
        starts = self._world.starts
        for part in self._program.parts:
            if isinstance(part, Children):
                first = min(starts[part.name(child)] for child in part.steps())
                assert first >= part.start, "a child starts before its time"
        dependent = self._program.dependent
        if dependent is None or self._older_job is not None:
            return
        deadline = float("inf")
        if dependent.within is not None and not dependent.as_durations:
            deadline = dependent.start + dependent.within
        if "dependent" in starts:
            assert starts["dependent"] >= dependent.start, "the dependent starts before its time"
            assert starts["dependent"] <= deadline, "the dependent starts after its deadline"
        else:
            assert self._done_at > deadline, "the dependent never starts"

    async def _check_older_job(self) -> None:
        if self._older_job is not None:
            plan = await self._queue.plan_retry(self._older_job, StepChoice(restart=True))
            assert plan.newer == self._job, "a retry would restore the old version, and its plan does not say so"
