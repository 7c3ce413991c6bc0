"""The markers of `ctx.patched`. Each has one answer for its job, however often the handler asks.

The first call is a step. So is each call that begins before the answer is stored, because the first may be cancelled.
"""

import itertools
from collections.abc import Iterable
from hashlib import sha256

from rota.queue.steps import NAME_LENGTH_MAX, Step, StepState

_SUFFIX_MAX = 30
"""The characters that the name of a repeated call needs for a hash and its number."""


class Marker:
    """One marker in one run.

    Attributes:
        answer: Its answer, once a call has decided or read it.
        is_stored: Whether the handler has received the answer from the store.
    """

    def __init__(self, name: str) -> None:
        self.answer: bool | None = None
        self.is_stored = False
        self._name = name
        self._calls = itertools.count(1)
        if len(name) > NAME_LENGTH_MAX - _SUFFIX_MAX:
            name = f"{name[: NAME_LENGTH_MAX - _SUFFIX_MAX]}…{sha256(name.encode()).hexdigest()[:8]}"
        self._prefix = f"{name} (call "

    def next_name(self) -> str:
        """Returns the step name for one more call."""
        number = next(self._calls)
        return self._name if number == 1 else f"{self._prefix}{number})"

    def stored_answer(self, steps: Iterable[Step]) -> bool | None:
        """Returns the answer that any call of an earlier run has stored."""
        own = (step for step in steps if step.name == self._name or step.name.startswith(self._prefix))
        return next((step.result == "true" for step in own if step.state is StepState.DONE), None)
