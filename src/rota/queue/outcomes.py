"""What a handler may return to say what becomes of its job. Pure.

Any other value is the job's result, and an exception is a failed try. `rota.worker.transitions` makes of each what is
written.
"""

from dataclasses import dataclass
from typing import Any

from rota.queue.payloads.scalars import to_builtin

# What no worker could do is refused where the handler says it, and not only once a worker reads it.


def _check_wait(outcome: Any) -> None:
    seconds = _as_builtin(outcome, "after_s")
    if not isinstance(seconds, int | float):
        raise TypeError(
            f"rota.{type(outcome).__name__} waits for a number of seconds, and this is a {type(seconds).__name__}"
        )


def _check_text(outcome: Any, field: str) -> None:
    text = _as_builtin(outcome, field)
    if not isinstance(text, str):
        raise TypeError(f"rota.{type(outcome).__name__} takes a text, and this is a {type(text).__name__}")


def _as_builtin(outcome: Any, field: str) -> Any:
    """Replaces a lazy string or a subclass instance, which a child process could not send to its worker."""
    value = to_builtin(getattr(outcome, field))
    object.__setattr__(outcome, field, value)
    return value


@dataclass(frozen=True, slots=True)
class Retry:
    """This try failed; run again after `after_s` seconds (None: the kind's own wait). Counts a try.

    `after_s` is 0 seconds to a hundred years; `error` is kept as the job's last error."""

    after_s: float | None = None
    error: str | None = None

    def __post_init__(self) -> None:
        if self.after_s is not None:
            _check_wait(self)
        if self.error is not None:
            _check_text(self, "error")


@dataclass(frozen=True, slots=True)
class Snooze:
    """Not now: run again after `after_s` seconds (0 to a hundred years). Counts no try."""

    after_s: float
    reason: str | None = None

    def __post_init__(self) -> None:
        _check_wait(self)
        if self.reason is not None:
            _check_text(self, "reason")


@dataclass(frozen=True, slots=True)
class Again:
    """The run went well, and the same job runs again in `after_s` seconds (0 to a hundred years) with its tries
    at 0. No row is added."""

    after_s: float = 0.0

    def __post_init__(self) -> None:
        _check_wait(self)


@dataclass(frozen=True, slots=True)
class Yield:
    """Somebody more urgent may go first: back to the queue, at its old place. Counts no try."""


@dataclass(frozen=True, slots=True)
class GiveBack:
    """This server cannot run the job now: back to the queue, not before `after_s` seconds (0 to a hundred years).
    Counts no try."""

    reason: str | None = None
    after_s: float = 1.0

    def __post_init__(self) -> None:
        _check_wait(self)
        if self.reason is not None:
            _check_text(self, "reason")


@dataclass(frozen=True, slots=True)
class Fail:
    """The job failed for good, whatever tries are left."""

    reason: str

    def __post_init__(self) -> None:
        _check_text(self, "reason")


@dataclass(frozen=True, slots=True)
class Cancelled:
    """The job ended because somebody wanted it to."""

    reason: str | None = None

    def __post_init__(self) -> None:
        if self.reason is not None:
            _check_text(self, "reason")


HandlerOutcome = Retry | Snooze | Again | Yield | GiveBack | Fail | Cancelled
