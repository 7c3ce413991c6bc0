"""The handler's side of `ctx.emit`: it encodes each value, and gives it the place by which a replay is recognized."""

import threading
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from rota.errors import StepError
from rota.queue import streams
from rota.queue.payloads.codec import encode
from rota.queue.payloads.writer import encode_output
from rota.queue.streams import ITEM_BYTES_MAX, Emitted, why_full
from rota.steps.io.run import StepRun

_write: Final = partial(encode, bytes_max=ITEM_BYTES_MAX, stored_max=ITEM_BYTES_MAX, as_text=True)


class Emitter:
    """The items of one run, in the job's try `tries`. `store` passes an item to the host. It is thread-safe."""

    def __init__(self, store: Callable[[Emitted], None], *, tries: int) -> None:
        self._tries = tries
        self._store = store
        self._lock = threading.Lock()
        self._places: Counter[str] = Counter()
        self._items = 0
        self._bytes = 0

    def emit(self, value: Any, steps: StepRun | None, *, is_branch: bool) -> None:
        """Emits a value.

        Args:
            value: The value.
            steps: The run's steps, if it has called any.
            is_branch: Whether the caller has the handler's context variables. A thread of a plain pool does not.

        Raises:
            PayloadError: The value cannot be stored.
            StepError: The stream is full.
        """
        text = encode_output(value, _write, what="stream item")
        step, after_step, calls = None, "", 0
        if steps is not None:
            step, after_step, calls = *steps.whereabouts(is_branch=is_branch), steps.calls
            if step is None and steps.branches.is_suspended:
                # This is a `finally` block, which the run that really leaves it executes again.
                return
        with self._lock:
            # The store counts over all runs. This bounds the buffer of one that emits faster than it can be written.
            size = self._bytes + (len(text) if text.isascii() else len(text.encode()))
            if self._items >= streams.ITEMS_MAX or size > streams.BYTES_MAX:
                raise StepError(why_full())
            self._items, self._bytes = self._items + 1, size
            if step is not None:
                self._store(Emitted(text, step[0], calls=calls, tries=step[1]))
            else:
                self._store(Emitted(text, None, after_step, self._places[after_step], calls, self._tries))
                self._places[after_step] += 1

    def steps_begin(self) -> None:
        """Records that the handler uses steps, so that its next run does not repeat the items so far."""
        with self._lock:
            self._store(Emitted(None, calls=1))
