"""Runs a program through a history, and compares its end with that of a fresh job."""

from dataclasses import dataclass
from datetime import timedelta
from itertools import pairwise
from typing import Any, Final

import rota
from tests.conformance.reruns import checks
from tests.conformance.reruns.disturbances import DISTURBANCES, FREE, cancel
from tests.conformance.reruns.histories import History
from tests.conformance.reruns.operators import Operator
from tests.conformance.reruns.parts import Input
from tests.conformance.reruns.programs import KEYS, Program
from tests.conformance.reruns.queues import Queue
from tests.conformance.reruns.recipes import DAY, LAST_INPUT, PAGES
from tests.conformance.reruns.reports import reported
from tests.conformance.reruns.senders import TICK, Senders
from tests.conformance.reruns.world import Moment, World

TICKS: Final = (*range(0, LAST_INPUT + 1, TICK), *range(DAY, 40 * DAY, DAY))
"""The minutes at which the senders and the operator can act."""


@dataclass(frozen=True)
class Payload:
    version: int = 1
    pages: tuple[int, ...] = PAGES


async def check(queue: Queue, reference: Queue, program: Program, history: History, *, title: str) -> None:
    """Asserts that a job ends like one with the same payload and input, which runs undisturbed in `reference`."""
    story = Story(queue, program, history, Payload(), program.inputs())
    with reported(title, program=program.describe(), history=history.describe(), events=story.events):
        ending = await story.run()
        fresh = await Story(reference, program, History(), story.payload, story.senders.delivered()).run()
        assert ending == fresh, f"the job ends with\n    {ending}\n  but a fresh job ends with\n    {fresh}"


class Story:
    """The life of one job. If a newer job with its key comes, the story follows that one.

    Attributes:
        payload: The payload that counts, after any duplicate.
        senders: Those of the job's input.
        events: What has happened, for the report of a failure.
    """

    senders: Senders

    def __init__(self, queue: Queue, program: Program, history: History, payload: Payload, inputs: list[Input]) -> None:
        self.payload = payload
        self.events: list[str] = []
        self._queue = queue
        self._app = queue.app
        self._program = program
        self._history = history
        self._inputs = inputs
        self._world = World(self._note, self._strike)
        self._faults = [fault for fault in history.faults for _ in range(fault.times)]
        self._operator = Operator(queue, history.retries)
        self._duplicate_is_due = history.duplicate
        self._older_jobs: dict[rota.JobId, Senders] = {}
        self._failed_at: int | None = None
        self._done_at: int | None = None

    async def run(self) -> dict[str, Any]:
        """Returns the job's result and its effects, once it is done."""
        queue = self._queue
        queue.tasks.program, queue.world = self._program, self._world
        queue.bank.clear()
        async with queue.emptied():
            self._follow(await queue.tasks.enqueue(self.payload.version, self.payload.pages))
            await self._enqueue_dependent()
            for minute, following in pairwise(TICKS):
                is_over = await self._act(minute)
                assert not self._world.violations, self._world.violations[0]
                if is_over:
                    break
                if minute in self._history.no_worker:
                    await queue.skip_to(following)
                else:
                    await queue.work_until(following)
            else:
                raise AssertionError(f"a job never ends: {await self._app.jobs.list()}")
            checks.check_work(self._world, self._history)
            checks.check_starts(self._world, self._program, done_at=None if self._older_jobs else self._done_at)
        effects = self._world.facts | queue.bank.debits()
        return {"result": self._result, "effects": dict(sorted(effects.items()))}

    async def _act(self, minute: int) -> bool:
        """Lets the operator and the senders act. Returns whether the story is over."""
        if self._done_at is None:
            await self._accompany(minute)
        if self._done_at is not None and not await self._app.jobs.count(state="queued"):
            return True
        if self._history.retention and minute >= DAY:
            await self._queue.prune()
        return False

    async def _accompany(self, minute: int) -> None:
        status = await self._app.status(self._job)
        if status.state == "done":
            self._note("the job is done")
            self._done_at, self._result = minute, status.result
            await checks.check_older_jobs(self._queue, list(self._older_jobs), newer=self._job)
            return
        if status.ended:
            if not await self._handle_failure(status, minute):
                return
        elif minute == self._history.cancel_at:
            self._note("the operator cancels the job")
            await cancel(self._queue, self._job, children=False)
            if (await self._app.status(self._job)).ended:
                return
        elif minute == self._history.impatient_at:
            await self._operator.retry_queued(self._job, self.payload.version, self.senders)
        elif self._duplicate_is_due and (status.error or status.progress):
            await self._enqueue_duplicate()
        for job_id, senders in self._older_jobs.items():
            if await self._app.jobs.count(ids=[job_id], state="queued"):
                await senders.send_due(minute, slow_commits=False)
        has_worker = minute not in self._history.no_worker
        await self.senders.send_due(minute, slow_commits=self._history.slow_commits and has_worker)

    def _note(self, event: str) -> None:
        self.events.append(f"minute {self._queue.minute():4.0f}: {event}")

    async def _strike(self, action: str, moment: Moment) -> None:
        for fault in self._faults:
            strikes_at, disturb = DISTURBANCES[fault.disturbance]
            if (fault.action, strikes_at) == (action, moment):
                self._faults.remove(fault)
                if fault.disturbance not in FREE:
                    self._operator.note_failed_try()
                self._note(f"{action} {fault.disturbance}")
                await disturb(self._queue, action)
                return

    # The application

    def _follow(self, job_id: rota.JobId) -> None:
        self._job = job_id
        self.senders = Senders(self._queue, job_id, self._inputs)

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
        await self._queue.tasks.dependent.using(after=[self._job], **options).aenqueue()

    async def _enqueue_duplicate(self) -> None:
        self._duplicate_is_due = False
        key, earlier = self._program.key, self.payload
        duplicate = Payload(earlier.version + 1, (6, 7) if key == "merge" else PAGES[::-1])
        if key == "merge" and self._history.only_adds and await self._app.find(KEYS[key]):
            duplicate = Payload(earlier.version, duplicate.pages)
        if await self._enqueue_version(duplicate):
            return
        if key == "merge":
            self.payload = Payload(duplicate.version, earlier.pages + duplicate.pages)
        elif key != "open":
            self.payload = duplicate

    async def _enqueue_version(self, payload: Payload) -> bool:
        """Enqueues the key again. Returns whether that has added a job."""
        job_id = await self._queue.tasks.enqueue(payload.version, payload.pages)
        is_new = job_id != self._job
        self._note(f"{'a newer job' if is_new else 'a duplicate'} brings {payload}")
        if is_new:
            self.payload = payload
            self._older_jobs[self._job] = self.senders
            self._follow(job_id)
        return is_new

    # The operator

    async def _handle_failure(self, status: rota.JobStatus, minute: int) -> bool:
        """Returns whether there is a queued job again."""
        world = self._world
        if self._failed_at is None:
            self._failed_at = minute
            self._note(f"the job is {status.state}: {status.error}")
            self._operator.check_cause(status, self.payload.version)
        wish = self._operator.wish
        # The timeouts of a job that was cancelled at a wait run on, and retention would delete the job.
        if minute < self._failed_at + wish.delay and world.cancelled_at is None:
            return False
        self._failed_at = None
        if self._history.newer_job and not self._older_jobs:
            world.forget_cancel()
            assert await self._enqueue_version(Payload(self.payload.version + 1)), "an ended job holds its key"
        else:
            await self._operator.retry_ended(self._job, self.payload.version, self.senders)
        return True
