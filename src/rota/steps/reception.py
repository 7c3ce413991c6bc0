"""Decodes the value of a wait, a receive or a join before the call's turn, so that its snapshot can be stored first."""

from collections.abc import Callable
from typing import Any

from rota.queue.payloads import received
from rota.queue.payloads.note import parse_notes
from rota.queue.payloads.noted import ReceivedJson
from rota.queue.steps import Step


class Reception:
    """The value of one call, or the error that the call raises in its turn."""

    def __init__(self, decode: Callable[[ReceivedJson], Any]) -> None:
        self._decode = decode
        self._text: ReceivedJson | None = None
        self._value: Any = None
        self._error: Exception | None = None

    def decode(self, step: Step) -> str | None:
        """Returns the notes to store, if any. A call that is cancelled meanwhile asks again, and gets the same."""
        if self._text is None:
            self._text = ReceivedJson(step.result or "null", parse_notes(step.notes), received.from_steps())
            try:
                self._value = self._decode(self._text)
            except Exception as error:
                self._error = error
        return self._text.new_notes()

    def value(self) -> Any:
        """Returns the decoded value, or raises."""
        if self._error is not None:
            raise self._error
        return self._value
