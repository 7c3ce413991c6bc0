"""Tells the workers in this process that a handler waits for another job, which may need the handler's place."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Final, Literal
from uuid import UUID, uuid4

from rota.io.at_fork import after_fork_in_child
from rota.io.logs.records import CURRENT_JOB
from rota.model.ids import JobId

Event = Literal["blocked", "polled", "over"]
"""A call has started to block, a lookup has found unfinished work, or the wait has ended."""
Call = tuple[UUID, bool]
"""For `blocked`: the job that the call waits for, and whether it has a timeout."""
Listener = Callable[[JobId | None, UUID, Event, Call | None], None]
"""Receives the calling job if it is known, an ID for the wait, the event and the call. It is called in any thread."""

LISTENERS: Final[list[Listener]] = []
after_fork_in_child(LISTENERS.clear)


@contextlib.contextmanager
def listening(listener: Listener) -> Iterator[None]:
    """Adds a listener during a block."""
    LISTENERS.append(listener)
    try:
        yield
    finally:
        LISTENERS.remove(listener)


def report(job_id: JobId | None, wait_id: UUID, event: Event, call: Call | None = None) -> None:
    """Passes an event to all listeners."""
    for listener in LISTENERS.copy():
        listener(job_id, wait_id, event, call)


@contextlib.contextmanager
def blocked(awaited: JobId, *, has_timeout: bool = False) -> Iterator[None]:
    """Marks a block that waits until another job has ended."""
    job_id, wait_id = _caller(), uuid4()
    report(job_id, wait_id, "blocked", (awaited, has_timeout))
    try:
        yield
    finally:
        report(job_id, wait_id, "over")


def polled(awaited: UUID, *, ended: bool) -> None:
    """Reports that the caller has read the state of a job or a batch."""
    if (job_id := _caller()) != awaited:
        report(job_id, awaited, "over" if ended else "polled")


def _caller() -> JobId | None:
    job = CURRENT_JOB.get()
    return None if job is None else JobId(job.id)
