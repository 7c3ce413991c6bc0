"""Decides which `ctx.log` records between steps an earlier run has already logged.

During a replay, only what follows a record shows whether it is new. If the handler goes on to a stored step, an earlier
run has passed the same place. If it goes on to a new step or ends, as after an error, the record is logged.
"""

import threading
from collections.abc import Callable
from typing import Final

from rota.queue.steps import Step
from rota.steps.turns import has_turn

HELD_MAX: Final = 1000
"""The most records that wait for that decision. Older ones are dropped, as a run stores no more than this."""

Emit = Callable[[], None]


class RepeatedLogs:
    """The undecided records of one run. Several threads may call its methods.

    Attributes:
        is_holding: Whether the last thing that the handler has received is from an earlier run, and more may follow.
    """

    def __init__(self, *, is_replay: bool) -> None:
        self.is_holding = is_replay
        self._held: list[Emit] = []
        self._stored_calls: set[str] = set()
        """The calls in progress that an earlier run has made too."""
        self._lock = threading.Lock()

    def hold(self, emit: Emit) -> None:
        """Keeps a record until it is known to be new."""
        with self._lock:
            if self.is_holding:
                self._held.append(emit)
                del self._held[:-HELD_MAX]
                return
        emit()

    def called(self, name: str, stored: Step | None) -> None:
        """Records that the handler has made a call."""
        if stored is not None and stored.number is not None:
            self._stored_calls.add(name)
            self._held = []
        elif self.is_holding:
            self.release(are_new=True)

    def left(self, name: str, stored: Step | None, *, is_received: bool, is_replaying: bool) -> None:
        """Records that a call has returned or raised. `is_replaying` is whether more stored calls are to come."""
        self._stored_calls.discard(name)
        if not is_received:
            return
        if not has_turn(stored):
            if self.is_holding:
                self.release(are_new=False)
        elif is_replaying or self._stored_calls:
            self.is_holding = True
        else:
            self.release(are_new=True)

    def release(self, *, are_new: bool) -> None:
        """Logs or drops the held records, and stops holding further ones."""
        with self._lock:
            held, self._held, self.is_holding = self._held, [], False
        if are_new:
            for emit in held:
                emit()
