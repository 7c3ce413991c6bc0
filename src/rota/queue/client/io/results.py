"""Waits for the results of jobs. All pending waits share one query."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, Final

import msgspec

from rota.errors import JobCancelled, JobFailed, JobNotFound, ResultTimeout
from rota.formats.hints import ROTA
from rota.io import timeouts, waiting
from rota.model.ids import JobId
from rota.queue.client.io.poller import Poller
from rota.queue.job import ENDED, Answer, State

PAUSE_MIN_S: Final = 0.02
"""The first polling interval. It grows, because a job that has already taken long is likely to take longer."""
PAUSE_MAX_S: Final = 1.0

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
        self._poller = Poller(self._ended, pause_min_s=PAUSE_MIN_S, pause_max_s=PAUSE_MAX_S)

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
        try:
            async with timeouts.timeout(timeout_s):
                with waiting.blocked(job_id, has_timeout=timeout_s is not None):
                    answer = await self._poller.wait(job_id)
        except TimeoutError:
            raise _timeout(job_id, timeout_s or 0) from None
        return result_of(job_id, answer, self._decode)

    async def stop(self) -> None:
        """Stops polling, and fails the pending waits with `DatabaseAway`."""
        await self._poller.stop()

    async def _ended(self, ids: Sequence[JobId]) -> dict[JobId, Answer | None]:
        found = await self._fetch(ids)
        answers = {job_id: found.get(job_id) for job_id in ids}
        return {job_id: answer for job_id, answer in answers.items() if answer is None or answer.state in ENDED}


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
