"""The values that a handler can return or raise to decide what happens to its job.

Any other return value is the job's result, and any other exception is a failed try.
`rota.worker.completions.transitions` converts each of them into a database write.
"""

from contextvars import ContextVar
from dataclasses import FrozenInstanceError, dataclass, field
from typing import TYPE_CHECKING, Any, Final

from msgspec import UNSET

from rota.formats.durations import Duration, convert_fields
from rota.queue.arguments.validation import checked_option
from rota.queue.payloads.scalars import to_builtin
lazy from rota.formats.redaction import redact_whole

_EXCEPTION_ATTRIBUTES: Final = frozenset(
    {"__traceback__", "__cause__", "__context__", "__suppress_context__", "__notes__"}
)
"""The attributes that `contextlib` and others assign while an exception propagates."""
_ENCODED: Final = "_encoded_payload"

CONTEXT: Final[ContextVar[Any]] = ContextVar("rota_context", default=None)
"""The `Context` of the running job, which encodes the payload of `Again`. Higher layers know it as `CURRENT`."""


class Yielded(BaseException):
    """Raised by `ctx.yield_if_waiting`. `except Exception` does not catch it."""


class _Raisable(Exception):
    """Makes a frozen data class an exception that is still printed and pickled as a value."""

    def __str__(self) -> str:
        return repr(self)

    def __reduce__(self) -> tuple[Any, ...]:
        # An exception is rebuilt from its positional arguments, which would lose those given by keyword.
        return _blank, (type(self),), self.__getstate__()


def _blank(cls: type[_Raisable]) -> _Raisable:
    return cls.__new__(cls)


def _set_exception_attribute(outcome: HandlerOutcome, name: str, value: Any) -> None:
    # As with any frozen data class, a subclass may set attributes of its own.
    is_subclass = type(outcome) not in HandlerOutcome.__args__
    if name in outcome.__match_args__ or not (is_subclass or name in _EXCEPTION_ATTRIBUTES):
        raise FrozenInstanceError(f"cannot assign to field {name!r}")
    Exception.__setattr__(outcome, name, value)


# Arguments are validated on construction, so that the error is raised in the handler and not later in the worker.


def _check_wait(outcome: Any) -> None:
    convert_fields(outcome, "after_s")
    seconds = _as_builtin(outcome, "after_s")
    if not isinstance(seconds, int | float):
        raise TypeError(f"rota.{type(outcome).__name__} takes a number of seconds, not a {type(seconds).__name__}")


def _check_text(outcome: Any, field: str) -> None:
    text = _as_builtin(outcome, field)
    if isinstance(text, BaseException):
        text = f"{type(text).__name__}: {redact_whole(str(text))}".removesuffix(": ")
        object.__setattr__(outcome, field, text)
    if not isinstance(text, str):
        raise TypeError(f"rota.{type(outcome).__name__} takes a string, not a {type(text).__name__}")


def _as_builtin(outcome: Any, field: str) -> Any:
    """Replaces a lazy string or a subclass instance, which a child process could not send to its worker."""
    value = to_builtin(getattr(outcome, field))
    object.__setattr__(outcome, field, value)
    return value


@dataclass(frozen=True, slots=True)
class Retry(_Raisable):
    """Return or raise this in a task to fail the current try (attempt) and retry later.

    The try counts towards `max_tries`. If it was the last one, the job fails.

    Attributes:
        after_s: The delay before the next try, from 0 seconds to 100 years. None uses the task's backoff.
        error: Stored as the job's last error. An exception is stored as its class and message.
        queue: Moves the job to this queue for its further tries. A step cannot do that.
    """

    after_s: float | None = None
    error: str | None = None
    queue: str | None = None

    if TYPE_CHECKING:

        def __init__(
            self, after_s: Duration | None = None, error: str | BaseException | None = None, queue: str | None = None
        ) -> None: ...

    def __post_init__(self) -> None:
        if self.after_s is not None:
            _check_wait(self)
        if self.error is not None:
            _check_text(self, "error")
        if self.queue is not None:
            object.__setattr__(self, "queue", checked_option("queue", self.queue))


@dataclass(frozen=True, slots=True)
class Snooze(_Raisable):
    """Return or raise this in a task to postpone the job. It does not count as a try (attempt).

    Attributes:
        after_s: The delay before the job runs again, from 0 seconds to 100 years.
        reason: Stored with the job, for operators.
    """

    after_s: float
    reason: str | None = None

    if TYPE_CHECKING:

        def __init__(self, after_s: Duration, reason: str | BaseException | None = None) -> None: ...

    def __post_init__(self) -> None:
        _check_wait(self)
        if self.reason is not None:
            _check_text(self, "reason")


@dataclass(frozen=True, slots=True)
class Again(_Raisable):
    """Return or raise this in a task that succeeded, to run the same job again with its tries reset to 0.

    The job keeps its id, and no new job is added.

    Attributes:
        after_s: The delay before the next run, from 0 seconds to 100 years.
        payload: Replaces the job's payload. For a task, it is a dict of the new arguments by name. It is checked and
            encoded at once, as by an enqueue.

    Raises:
        PayloadError: The payload does not fit the running job's task, or cannot be stored.
    """

    after_s: float = 0.0
    payload: Any = field(default=UNSET, kw_only=True, repr=False, hash=False)

    if TYPE_CHECKING:

        def __init__(self, after_s: Duration = 0.0, *, payload: Any = ...) -> None: ...

    def __post_init__(self) -> None:
        _check_wait(self)
        if _has_payload(self):
            context = CONTEXT.get()
            # The arguments of a direct call, whose ID is zero, are not checked.
            is_job = context is not None and context.job.lease.job_id.int
            vars(self)[_ENCODED] = context._encode_own_payload(self.payload) if is_job else None


def _has_payload(again: Again) -> bool:
    # A subclass may have a field or an attribute of its own with this name.
    is_inherited = again.__dataclass_fields__["payload"] is Again.__dataclass_fields__["payload"]
    return is_inherited and getattr(again, "payload", UNSET) is not UNSET


def split_payload(outcome: HandlerOutcome) -> tuple[HandlerOutcome, str | None]:
    """Returns an outcome without its new payload, and the JSON text of that payload if it has one."""
    if not isinstance(outcome, Again):
        return outcome, None
    text = vars(outcome).get(_ENCODED)
    if text is None and (_ENCODED in vars(outcome) or (type(outcome) is Again and _has_payload(outcome))):
        return Fail("rota.Again(payload=…) was created outside the job: create it in the task"), None
    return Again(outcome.after_s), text


@dataclass(frozen=True, slots=True)
class Yield(_Raisable):
    """Return or raise this in a task to let more urgent jobs run first.

    The job is requeued at its old position. It does not count as a try (attempt).
    """


@dataclass(frozen=True, slots=True)
class GiveBack(_Raisable):
    """Return or raise this in a task to requeue a job that this worker cannot run at the moment.

    It does not count as a try (attempt).

    Attributes:
        reason: Stored with the job, for operators.
        after_s: The delay before the job can be claimed again, from 0 seconds to 100 years.
    """

    reason: str | None = None
    after_s: float = 1.0

    if TYPE_CHECKING:

        def __init__(self, reason: str | BaseException | None = None, after_s: Duration = 1.0) -> None: ...

    def __post_init__(self) -> None:
        _check_wait(self)
        if self.reason is not None:
            _check_text(self, "reason")


@dataclass(frozen=True, slots=True)
class Fail(_Raisable):
    """Return or raise this in a task to fail the job permanently, without using its remaining tries.

    Attributes:
        reason: Stored as the job's last error. An exception is stored as its class and message.
    """

    reason: str = ""

    if TYPE_CHECKING:

        def __init__(self, reason: str | BaseException = "") -> None: ...

    def __post_init__(self) -> None:
        _check_text(self, "reason")


@dataclass(frozen=True, slots=True)
class Cancelled(_Raisable):
    """Return or raise this in a task to end the job as cancelled.

    Attributes:
        reason: Stored with the job, for operators.
    """

    reason: str | None = None

    if TYPE_CHECKING:

        def __init__(self, reason: str | BaseException | None = None) -> None: ...

    def __post_init__(self) -> None:
        if self.reason is not None:
            _check_text(self, "reason")


HandlerOutcome = Retry | Snooze | Again | Yield | GiveBack | Fail | Cancelled

# `dataclass` refuses a frozen class that defines this method, and its own would reject `__traceback__`.
for _outcome in HandlerOutcome.__args__:
    _outcome.__setattr__ = _set_exception_attribute
