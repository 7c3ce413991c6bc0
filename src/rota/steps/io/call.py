"""One step call of a handler, from its start until it returns or raises."""

import asyncio
import math
import threading
import time

from rota.queue.steps import Step, StepType
from rota.steps.events import Event
from rota.steps.io.task_activity import Timer


class Call:
    """A call in a task, or with `blocking` in a thread. It is *parked* while it waits for its turn or for an event.

    Attributes:
        number: The step's position, once the stored steps are loaded.
        after_turn: The last turn that the handler had received when it made the call.
        missed_turn: See `Bystanders`.
        tries: The try of a step's function that this run has begun last, or 0.
        stored: The step as an earlier run has left it.
        cancellation: Set once the handler has cancelled the call.
        is_abandoned: Whether that cancellation counts, because no earlier run has received the outcome.
        is_closed: Whether it is a cancelled wait whose signal the store refuses. See `signal_races`.
        timeouts: For a wait that has been parked, the `asyncio.timeout` blocks of its task.
        timeout_sleeps: For a wait, the names of the sleeps for the timeouts that would cancel it.
        is_ready: Whether it is parked with an outcome, and waits only for its turn.
        is_next: Whether its turn has come.
        is_received: Whether the handler gets its outcome, or its cancellation, in turn.
        is_timeout: Whether it is the sleep for an `asyncio` timeout, and not a call of the handler.
        event: The event that has ended its step, while it may still exchange its turn. See `event_order`.
        is_compared: Whether the waiting calls have been read from the store since that event.
        waiting: Its step as it was last read, while it is parked until it queries the store again.
        due_at: When its sleep, timeout or backoff ends, by `now`.
        recheck_at: When it asks the store again, if the run lasts that long.
        interruption: What it raises when it continues.
    """

    __slots__ = (
        "_cancellations",
        "after_turn",
        "blocking",
        "cancellation",
        "due_at",
        "event",
        "interruption",
        "is_abandoned",
        "is_closed",
        "is_compared",
        "is_next",
        "is_ready",
        "is_received",
        "is_timeout",
        "missed_turn",
        "name",
        "number",
        "recheck_at",
        "released",
        "stored",
        "task",
        "thread",
        "timeout_sleeps",
        "timeouts",
        "tries",
        "type",
        "waiting",
    )

    released: asyncio.Future[None] | threading.Event

    def __init__(self, name: str, step_type: StepType, *, blocking: bool) -> None:
        self.name = name
        self.type = step_type
        self.blocking = blocking
        self.task = None if blocking else asyncio.current_task()
        self.thread = threading.get_ident()
        self.number = self.after_turn = self.tries = 0
        self.missed_turn: int | None = None
        self.stored: Step | None = None
        self.cancellation: asyncio.CancelledError | None = None
        self.is_abandoned = self.is_ready = self.is_next = self.is_received = self.is_timeout = False
        self.event: Event | None = None
        self.waiting: Step | None = None
        self.is_compared = self.is_closed = False
        self.timeouts: list[Timer] | None = None
        self.timeout_sleeps: tuple[str, ...] = ()
        self.due_at = self.recheck_at = math.inf
        self.interruption: BaseException | None = None
        self._cancellations = 0 if self.task is None else self.task.cancelling()

    @property
    def task_was_cancelled(self) -> bool:
        """Whether its task has a new cancellation. A step's function can also raise `CancelledError` itself."""
        return self.task is not None and self.task.cancelling() > self._cancellations

    @property
    def is_waking(self) -> bool:
        """Whether a parked call has been cancelled, and its task has yet to notice."""
        return isinstance(self.released, asyncio.Future) and self.released.done()

    def cancel(self, cancellation: asyncio.CancelledError) -> None:
        """Records that the handler has cancelled the call, which raises that in its turn."""
        assert self.task is not None, "only a task is cancelled"
        self.cancellation, self._cancellations = cancellation, self.task.cancelling()
        self.event = None

    def now(self) -> float:
        """Returns the monotonic time of its event loop or thread."""
        return time.monotonic() if self.task is None else self.task.get_loop().time()

    def release(self, interruption: BaseException | None = None) -> None:
        """Lets a parked call continue. Any thread may call this."""
        self.interruption, released = interruption, self.released
        if isinstance(released, threading.Event):
            released.set()
        elif self.thread == threading.get_ident():
            _resolve(released)
        elif not released.get_loop().is_closed():
            released.get_loop().call_soon_threadsafe(_resolve, released)


def _resolve(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)
