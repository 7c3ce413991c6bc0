"""Waits for the results of jobs. All pending waits share one query.

The query is polled, with backoff while no job ends. A NOTIFY for each completion would slow down every job, including
those that nobody waits for.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable
from itertools import batched
from typing import Any, Final

import msgspec

from rota.errors import DatabaseAway, JobCancelled, JobFailed, JobNotFound, ResultTimeout
from rota.formats.hints import ROTA
from rota.io import timeouts, waiting
from rota.model.ids import JobId
from rota.queue.job import ENDED, Answer, State

PAUSE_MIN_S: Final = 0.02
"""The first polling interval. It grows, because a job that has already taken long is likely to take longer."""
PAUSE_MAX_S: Final = 1.0
PAUSE_GROWTH: Final = 1.5
QUERY_JOBS_MAX: Final = 1000
"""The most jobs in one query."""

Fetch = Callable[[Iterable[JobId]], Awaitable[dict[JobId, Answer]]]
Decode = Callable[[str, str], Any]
"""Converts a stored result, given the job's kind and the JSON text."""


def as_json(_kind: str, text: str) -> Any:
    """Decodes a result into JSON values."""
    return msgspec.json.decode(text)


class Results:
    """Polls for the results that a program is waiting for.

    Args:
        fetch: Returns the state of the given jobs, omitting those that do not exist.
        decode: Converts a stored result.
    """

    def __init__(self, fetch: Fetch, decode: Decode = as_json) -> None:
        self._decode = decode
        self._fetch = fetch
        self._waiters: dict[JobId, asyncio.Future[Answer | None]] = {}
        self._waiter_counts: dict[JobId, int] = {}
        self._poller: asyncio.Task[None] | None = None
        self._new_waiter = asyncio.Event()

    async def wait(self, job_id: JobId, *, timeout_s: float | None) -> Any:
        """Waits until the job has ended, and returns its result or None. With a timeout of 0, it checks only once.

        Errors from `fetch` propagate, except that `DatabaseAway` is retried while waiting.

        Raises:
            JobFailed: The job failed. The message contains its last error.
            JobCancelled: The job was cancelled.
            ResultTimeout: The job did not end within `timeout_s`.
            JobNotFound: The job does not exist.
        """
        if timeout_s is not None and timeout_s <= 0:
            answer = (await self._fetch([job_id])).get(job_id)
            ended = answer is None or answer.state in ENDED
            waiting.polled(job_id, ended=ended)
            if ended:
                return result_of(job_id, answer, self._decode)
            raise _timeout(job_id, 0)
        future = self._waiters.get(job_id)
        if future is None:
            future = self._waiters[job_id] = asyncio.get_running_loop().create_future()
        self._waiter_counts[job_id] = self._waiter_counts.get(job_id, 0) + 1
        self._new_waiter.set()
        if self._poller is None or self._poller.done():
            self._poller = asyncio.create_task(self._poll())
        try:
            async with timeouts.timeout(timeout_s):
                with waiting.blocked(job_id, has_timeout=timeout_s is not None):
                    answer = await asyncio.shield(future)
        except TimeoutError:
            raise _timeout(job_id, timeout_s or 0) from None
        finally:
            self._waiter_counts[job_id] -= 1
            if not self._waiter_counts[job_id]:
                del self._waiter_counts[job_id]
                if self._waiters.get(job_id) is future:
                    del self._waiters[job_id]
        return result_of(job_id, answer, self._decode)

    async def stop(self) -> None:
        """Stops polling, and fails the pending waits with `DatabaseAway`."""
        poller, self._poller = self._poller, None
        if poller is not None:
            poller.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await poller
        self._fail(DatabaseAway("The program is stopping."))

    async def _poll(self) -> None:
        pause_s = PAUSE_MIN_S
        try:
            while self._waiters:
                if self._new_waiter.is_set():
                    # A new waiter's job may end soon, so reset the backoff.
                    self._new_waiter.clear()
                    pause_s = PAUSE_MIN_S
                await self._poll_once()
                if self._waiters:
                    await self._pause(pause_s)
                    pause_s = min(PAUSE_MAX_S, pause_s * PAUSE_GROWTH)
        except Exception as error:
            self._fail(error)

    async def _pause(self, pause_s: float) -> None:
        """Sleeps until the next poll. A new waiter cuts it short, but not below the minimum, so bursts share
        queries.
        """
        await asyncio.sleep(PAUSE_MIN_S)
        await timeouts.is_set_within(self._new_waiter, pause_s - PAUSE_MIN_S)

    async def _poll_once(self) -> None:
        wanted = list(self._waiters)
        for part in batched(wanted, QUERY_JOBS_MAX, strict=False):
            try:
                found = await self._fetch(part)
            except DatabaseAway:
                # The database may be back before the timeout.
                continue
            for job_id in part:
                answer = found.get(job_id)
                if answer is None or answer.state in ENDED:
                    self._resolve(job_id, answer)

    def _resolve(self, job_id: JobId, answer: Answer | None) -> None:
        future = self._waiters.pop(job_id, None)
        if future is not None and not future.done():
            future.set_result(answer)

    def _fail(self, error: Exception) -> None:
        waiters, self._waiters = self._waiters, {}
        for future in waiters.values():
            if not future.done():
                future.set_exception(error)
                # Mark the exception as retrieved, so that asyncio does not log it if the waiter has left.
                future.exception()


def _timeout(job_id: JobId, timeout_s: float) -> ResultTimeout:
    return ResultTimeout(
        f"Job {job_id} has not ended within {timeout_s:g} s. It is not cancelled: see `{ROTA} jobs show {job_id}`."
    )


def not_found(job_id: JobId) -> JobNotFound:
    """Returns the error for an ID that no job has."""
    return JobNotFound(
        f"There is no job {job_id}. Its enqueue has not committed, or it ended longer ago than its retention."
    )


def result_of(job_id: JobId, answer: Answer | None, decode: Decode) -> Any:
    """Returns the result of an ended job, or raises `JobFailed`, `JobCancelled` or `JobNotFound`."""
    if answer is None:
        raise not_found(job_id)
    if answer.state is State.CANCELLED:
        raise JobCancelled(f"Job {job_id} was cancelled: {answer.error or 'no reason was given'}", job_id=job_id)
    if answer.state is not State.DONE:
        raise JobFailed(f"Job {job_id} {answer.state}: {answer.error or 'no reason was given'}", job_id=job_id)
    return None if answer.result is None else decode(answer.kind, answer.result)
