"""Sends requests with one key, and checks that each is served, in order and by one job at a time."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from typing import Any, Final

import rota
from tests.conformance.reruns.keys.histories import KEYS, LATER, History, Program, Request
from tests.conformance.reruns.programs import MAX_TRIES
from tests.conformance.reruns.queues import Queue
from tests.conformance.reruns.reports import reported

TICKS: Final = (0, 10, 20, 30, 40, 60, 400, LATER, LATER + 400, 2 * LATER)
"""The minutes at which a request can come, or the ends of the jobs are checked."""


async def check(queue: Queue, program: Program, history: History, *, title: str) -> None:
    story = Story(queue, program, history)
    with reported(title, program=[repr(program)], history=history.describe(), events=story.events):
        await story.run()


class Story:
    """The life of one key.

    Attributes:
        newest: The newest version that is committed.
        callbacks: The results that the callback of each version's batch has read.
        events: What has happened, for the report of a failure.
    """

    def __init__(self, queue: Queue, program: Program, history: History) -> None:
        self.program = program
        self.newest = 0
        self.callbacks: dict[int, list[rota.BatchResult]] = {}
        self.events: list[str] = []
        self._queue = queue
        self._app = queue.app
        self._tasks = queue.key_tasks
        self._history = history
        self._unsent = list(history.requests)
        self._items: dict[int, int] = {}
        self._attempts = 0
        self._failures = 0
        self._running: set[rota.JobId] = set()
        self._versions_written: dict[rota.JobId, dict[int, int]] = {}
        self._jobs: dict[int, rota.JobId] = {}
        """The job that each version's request has returned."""
        self._priorities: dict[rota.JobId, int] = {}
        self._batches: dict[int, rota.BatchId] = {}
        self._joiners: dict[int, rota.JobId] = {}
        self._cancelled_up_to = 0
        self._cancelled: set[rota.JobId] = set()
        self._ends: dict[rota.JobId, rota.JobStatus] = {}
        self._is_sending = False
        self._violations: list[str] = []

    async def run(self) -> None:
        queue = self._queue
        self._tasks.table = self
        async with queue.emptied():
            for minute, following in pairwise(TICKS):
                while self._unsent and self._unsent[0].minute <= minute:
                    await self._send_next()
                if minute in self._history.no_worker:
                    await queue.skip_to(following)
                else:
                    await queue.work_until(following)
                assert not self._violations, self._violations[0]
                if following in (LATER, 2 * LATER):
                    await self._check_ends()
                    await self._check_bulk_retry()
                    await queue.prune()
                    await self._check_batch_results()

    # The task

    @contextmanager
    def running(self, version: int) -> Iterator[None]:
        job = rota.current().job
        self._note(f"version {version} runs")
        if self._running:
            self._violations.append("two jobs of one key run at once")
        if job.priority < self._priorities.get(job.id, 0):
            self._violations.append(f"a request of priority {self._priorities[job.id]} runs with {job.priority}")
        self._running.add(job.id)
        try:
            yield
        finally:
            self._running.discard(job.id)

    async def write(self, item: int, version: int) -> None:
        if self._unsent and self._unsent[0].in_a_run and not self._is_sending:
            await self._queue.outside(self._send_beside_run())
        self._attempts += 1
        if self._attempts - 1 in self._history.failing_writes:
            self._failures += 1
            self._note(f"the write of item {item} fails")
            raise ConnectionError("No answer")
        self._note(f"item {item} gets version {version}")
        if version < self._items.get(item, 0):
            self._violations.append(f"version {version} overwrites version {self._items[item]}")
        self._items[item] = version
        self._versions_written.setdefault(rota.current().id, {})[item] = version

    def _note(self, event: str) -> None:
        self.events.append(f"minute {self._queue.minute():4.0f}: {event}")

    # The application

    async def _send_beside_run(self) -> None:
        await self._send_next()
        await self._queue.run_other_jobs()

    async def _send_next(self) -> None:
        request, version = self._unsent.pop(0), self.newest + 1
        self._is_sending = True
        self._note(f"version {version} is requested by {request.way}")
        job_id = self._jobs[version] = await self._send(request, version)
        self._is_sending = False
        if job_id in self._cancelled and self.program.key != "forever":
            self._violations.append(f"version {version} is dropped for a job that is cancelled")
        # An open or forever key does not keep its job from starting before the commit.
        is_held = request.way != "transaction" or self.program.key not in ("open", "forever")
        if is_held and job_id not in self._running:
            self._priorities[job_id] = max(request.priority, self._priorities.get(job_id, 0))

    async def _send(self, request: Request, version: int) -> rota.JobId:
        tasks = self._tasks
        task = tasks.sync.using(dedupe=KEYS[self.program.key], priority=request.priority)
        arguments = version, self._items_of(version)
        if request.way == "transaction" and not self._running:
            job = await self._queue.slow_commit(
                lambda conn: task.using(conn=conn).aenqueue(*arguments), on_commit=self._publish
            )
            return job.id
        self._publish()
        if request.way == "batch":
            jobs = [tasks.neighbour.new(), task.new(*arguments), tasks.neighbour.new()]
            batch = await self._app.enqueue_batch(jobs, then=tasks.callback.new(version))
            self._batches[version] = batch.id
            return batch.jobs[1].id
        if request.way == "cancel and enqueue":
            self._cancelled_up_to = version - 1
            self._cancelled.update((await self._app.jobs.cancel(task=tasks.sync)).changed)
        job = await task.aenqueue(*arguments)
        if request.way == "join":
            self._joiners[version] = (await tasks.joiner.aenqueue(str(job.id))).id
        return job.id

    def _publish(self) -> None:
        self.newest += 1

    def _items_of(self, version: int) -> list[int]:
        first = 10 * version if self.program.key == "merge" else 0
        return [first, first + 1, first + 2]

    # Checks

    async def _check_ends(self) -> None:
        jobs = await self._app.jobs.list()
        assert all(job.ended for job in jobs), f"a job never ends: {[job for job in jobs if not job.ended]}"
        self._ends |= {job.id: job for job in jobs}
        for version, job_id in self._jobs.items():
            self._check_request(version, self._ends[job_id])
        for version, joiner in self._joiners.items():
            has_succeeded = self._ends[self._jobs[version]].state == "done"
            assert (self._ends[joiner].state == "done") == has_succeeded, f"a join ends with {self._ends[joiner]}"
        for version in self._batches:
            results = self.callbacks.get(version, [])
            assert len(results) == 3, f"the callback gets {len(results)} of 3 results"
            got, state = results[1].state, self._ends[self._jobs[version]].state
            assert got == state or version <= self._cancelled_up_to, f"the callback gets {got} of a job that is {state}"

    def _check_request(self, version: int, job: Any) -> None:
        program = self.program
        if job.state == "failed":
            is_explained = self._failures >= MAX_TRIES or program.shape == "joins its key's next job"
            assert is_explained, f"a healthy job fails: {job.error}"
        elif job.state != "done":
            is_explained = version <= self._cancelled_up_to or (program.key == "forever" and self._cancelled_up_to)
            assert is_explained, f"version {version} is {job.state}: {job.error}"
        else:
            # An open key and a forever key drop a request although the job has begun its work.
            is_droppable = program.key in ("open", "forever") and job.payload["version"] != version
            wanted = job.payload["version"] if is_droppable else version
            written = {item: self._items.get(item, 0) for item in self._items_of(version)}
            assert min(written.values()) >= wanted, f"version {version} is done, and its items have {written}"
            versions = set(self._versions_written.get(job.id, {}).values())
            assert len(versions) <= 1 or program.key != "merge", f"one job leaves the versions {versions}"

    async def _check_bulk_retry(self) -> None:
        if self.program.key not in ("replace", "debounce"):
            return
        written = max(self._items.values(), default=0)
        failed = await self._app.jobs.list(task=self._tasks.sync, state="failed")
        # The other jobs are placeholders of batches, which never run.
        outdated = [job for job in failed if job.payload["version"] < written and job.id in self._jobs.values()]
        for job in outdated:
            self._note("the operator retries in bulk")
            changes = await self._app.jobs.retry(task=self._tasks.sync, payload={"version": job.payload["version"]})
            assert job.id not in changes.changed, f"a bulk retry restores version {job.payload['version']}"

    async def _check_batch_results(self) -> None:
        for batch_id in self._batches.values():
            try:
                results = await self._app.batch_results(batch_id)
            except rota.BatchNotFound:
                continue
            assert len(results) == 3, f"batch_results returns {len(results)} of 3 results"
