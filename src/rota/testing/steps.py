"""The steps of jobs in an in-memory queue: what a run needs for them, and what a suspended job waits for."""

import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from datetime import datetime
from random import Random
from typing import Any, Final

from msgspec import structs

from rota.model.ids import JobId
from rota.queue.job import ClaimedJob
from rota.queue.memory.steps import MemorySteps
from rota.queue.monitor.waits import Waiting, WaitType
from rota.queue.steps import Failed, Rejected, Step, StepState, StepType, StepWrite, StoredSteps, Succeeded, Uncommitted
from rota.steps.io.connections import innermost_transaction, is_closed
from rota.steps.io.transactions import PAUSE_S
from rota.steps.tries import FailedTry
from rota.testing.answers import NoAnswer
from rota.worker.io.execution.ctx.borrowed import BorrowedConnection
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.steps.hosted_steps import LocalSteps

_WAIT_TYPES: Final = {
    StepType.STEP: WaitType.RETRY,
    StepType.SLEEP: WaitType.SLEEP,
    StepType.WAIT: WaitType.SIGNAL,
    StepType.JOIN: WaitType.JOIN,
    StepType.RECEIVE: WaitType.MESSAGE,
}
_STATUSES: Final = """
    SELECT name, pg_xact_status(split_part(xact, '/', 2)::xid8) FROM unnest($1::text[], $2::text[]) AS g(name, xact)
    WHERE split_part(xact, '/', 1) = extract(epoch FROM pg_postmaster_start_time())::text"""

CLOSING_S: Final = 10.0
"""How long the server may take to abort the transaction of a connection that the handler has closed."""


class NoDatabase(AssertionError):
    """A handler called `ctx.connection()` in a test that has named no database."""


class StepsOfRun(LocalSteps):
    """The steps of one run in a test. It keeps the exceptions of failed tries."""

    def __init__(self, host: Host, job: ClaimedJob, *, store: MemorySteps, random: Random, replays: bool) -> None:
        super().__init__(host, job, store=store, random=random, replays=replays)
        self._errors: dict[str, BaseException] = {}
        self._memory = store
        self._earlier_xacts = store.xacts.get(job.id, {})
        self._xacts: dict[str, str] = {}
        store.xacts[job.id] = self._xacts
        self._joined: dict[str, str] = {}
        """The transaction or savepoint that would hold the record of each step with `conn=`."""

    async def load(self, *, blocking: bool) -> StoredSteps:
        """Returns the job's steps. It first marks those that were rolled back in a run that was stopped."""
        if self._earlier_xacts:
            found = await self._uncommitted(self._earlier_xacts, blocking=blocking)
            self._memory.check_transactions(self.job.lease, found.rolled_back)
            self._earlier_xacts = {}
        return await super().load(blocking=blocking)

    async def write(self, write: StepWrite, *, blocking: bool) -> Step | Rejected:
        """Stores a write."""
        if isinstance(write, Succeeded) and write.xact is not None:
            self._xacts[write.name] = write.xact
        return await super().write(without_real_time(write), blocking=blocking)

    async def check_transactions(self, rolled_back: list[str], *, blocking: bool) -> Uncommitted:
        """Marks the steps whose changes were rolled back. The test's database, if any, knows the transactions."""
        found = await self._uncommitted(self._xacts, blocking=blocking)
        reopened = self._memory.check_transactions(self.job.lease, rolled_back + found.rolled_back).rolled_back
        return Uncommitted(reopened, found.still_open)

    async def write_on(self, conn: Any, write: Succeeded, *, blocking: bool) -> Step | Rejected:
        """Stores a result at once. `check_commits` deletes it if the transaction is rolled back."""
        if (xact := await innermost_transaction(conn)) is not None:
            self._joined[write.name] = xact
        return await self.write(write, blocking=blocking)

    async def check_commits(self, conns: Mapping[str, Any], *, busy: Collection[str], blocking: bool) -> Uncommitted:
        """Deletes the steps that were rolled back. The test's database, if any, knows the transactions."""
        xacts = {name: self._joined[name] for name in conns if name in self._joined}
        found = await self._uncommitted(xacts, blocking=blocking)
        for _ in range(round(CLOSING_S / PAUSE_S)):
            if not any(is_closed(conns[name]) for name in found.still_open):
                break
            time.sleep(PAUSE_S)  # noqa: ASYNC251 - the test's clock may be virtual
            found = await self._uncommitted(xacts, blocking=blocking)
        self._memory.roll_back(self.job.id, found.rolled_back)
        return found

    async def _uncommitted(self, xacts: Mapping[str, str], *, blocking: bool) -> Uncommitted:
        borrowed, query = BorrowedConnection(self.host, self.job.id), (list(xacts), list(xacts.values()))
        rows = []
        with suppress(NoDatabase):
            if xacts and blocking:
                with borrowed as blocking_conn:
                    rows = blocking_conn.fetch(_STATUSES, *query)
            elif xacts:
                async with borrowed as conn:
                    rows = await conn.fetch(_STATUSES, *query)
        aborted = [name for name, status in rows if status == "aborted"]
        return Uncommitted(aborted, [name for name, status in rows if status == "in progress"])

    def describe(self, error: BaseException) -> FailedTry | None:
        """Lets a mistake in the test pass through the step, so that it is not retried."""
        return None if isinstance(error, NoAnswer | NoDatabase) else super().describe(error)

    def report_failure(self, name: str, error: BaseException, failed: FailedTry, *, tries: int, max_tries: int) -> None:
        """Logs a failed try, and keeps its exception."""
        self._errors[name] = error
        super().report_failure(name, error, failed, tries=tries, max_tries=max_tries)

    def retried_error(self) -> BaseException | None:
        """Returns the exception of a step that has failed in this run and waits for its next try."""
        steps = self._store.load(self.job.id).steps if self._errors else []
        waiting = (step.name for step in steps if step.state is StepState.WAITING)
        return next((self._errors[name] for name in waiting if name in self._errors), None)


def without_real_time(write: StepWrite) -> StepWrite:
    """Drops the duration of a try, which would put its start before earlier steps on a clock that stands still."""
    return structs.replace(write, ran_s=0.0) if isinstance(write, Succeeded | Failed) else write


def waits_of(store: MemorySteps, job_id: JobId) -> list[Waiting]:
    """Returns the steps at which a queued job is suspended, or its `after`."""
    names = set(store.waits_for(job_id))
    events: list[tuple[WaitType, str | None, datetime | None]] = [
        (_WAIT_TYPES[step.type], step.name, step.due_at)
        for step in store.load(job_id).steps
        if step.name in names and step.state is StepState.WAITING
    ]
    waits = []
    for wait_type, name, due_at in events or [(WaitType.AFTER, None, None)]:
        if wait_type is WaitType.MESSAGE:
            waits.append(Waiting(wait_type, store.mailbox(job_id).topic_of(name or ""), due_at=due_at))
            continue
        jobs = store.dependencies(job_id, name)
        jobs_open = sum(job.state is None for job in jobs)
        if jobs_open or wait_type not in (WaitType.JOIN, WaitType.AFTER):
            waits.append(Waiting(wait_type, name, due_at=due_at, jobs=len(jobs), jobs_open=jobs_open))
    return waits
