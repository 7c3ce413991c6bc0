"""Converts Rota's events to `logging` records, and tracks the job to which a record belongs."""

import contextlib
import copy
import logging
import sys
import traceback
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from types import FrameType, TracebackType
from typing import Any, Final

lazy from rota.io.logs.redaction import redact_whole, redacted

ExcInfo = tuple[type[BaseException], BaseException, TracebackType | None]

RECORD_ATTRIBUTES: Final = frozenset(vars(logging.LogRecord("", 0, "", 0, "", None, None))) | {"message", "asctime"}
"""The attributes of every record. Any other one came from `extra` or from a filter."""
CURRENT_JOB: Final[ContextVar[Any]] = ContextVar("rota_job", default=None)
"""The `ClaimedJob` whose handler runs in this context."""
_WRAPPERS: Final = frozenset({__name__, "rota.io.logs.log", "rota.worker.io.execution.logs.job_logger"})
"""The modules between a log call and its record."""


class EventMessage(str):
    """A record's message. Other formatters see `event key='value' …`, and Rota's own reads `event` and `fields`."""

    event: str
    fields: Mapping[str, Any]


class JobLogFilter(logging.Filter):
    """A `logging` filter that adds `job_id`, `kind` and `epoch` to each record.

    Add it to a log handler to use them in a format such as `%(job_id)s %(message)s`. `kind` is the task's name, and
    `epoch` is the number of the job's lease. Outside a job the values are `-`. Attributes that a record already has are
    kept.
    """

    def filter(self, record: logging.LogRecord) -> bool:
        """Adds the attributes, and lets every record pass."""
        for key, value in (job_fields() or {"job_id": "-", "kind": "-", "epoch": "-"}).items():
            vars(record).setdefault(key, value)
        return True


def job_fields() -> dict[str, Any]:
    """Returns the id, kind and epoch of the job that runs in this context, or an empty dict outside a job."""
    job = CURRENT_JOB.get()
    return {} if job is None else {"job_id": str(job.id), "kind": job.kind, "epoch": job.lease.epoch}


def enter_job(job: Any) -> None:
    """Attributes everything logged in this context to a job. Call it in a copy of the context: nothing resets it."""
    CURRENT_JOB.set(job)
    structlog = sys.modules.get("structlog")
    if structlog is not None and structlog.is_configured():
        structlog.contextvars.bind_contextvars(job_id=str(job.id))


@contextlib.contextmanager
def in_job(job: Any) -> Iterator[None]:
    """Does the same as `enter_job` for one block, in the caller's own context."""
    with contextlib.ExitStack() as stack:
        stack.callback(CURRENT_JOB.reset, CURRENT_JOB.set(job))
        structlog = sys.modules.get("structlog")
        if structlog is not None and structlog.is_configured():
            stack.enter_context(structlog.contextvars.bound_contextvars(job_id=str(job.id)))
        yield


class FallbackHandler(logging.Handler):
    """A handler that Rota installs. It does not count as part of the program's set-up."""


def handlers_of(logger: logging.Logger) -> Iterator[logging.Handler]:
    """Yields the handlers that a record of this logger reaches."""
    current: logging.Logger | None = logger
    while current is not None:
        yield from current.handlers
        current = current.parent if current.propagate else None


def is_program_handler(handler: logging.Handler) -> bool:
    """Returns whether a handler is part of the program's set-up. Libraries add a NullHandler to their loggers."""
    return not isinstance(handler, FallbackHandler | logging.NullHandler)


def has_program_handler(logger: logging.Logger) -> bool:
    """Returns whether a record of this logger reaches a handler of the program."""
    return any(map(is_program_handler, handlers_of(logger)))


def has_level(logger: logging.Logger) -> bool:
    """Returns whether a level was set on this logger, or on one between it and the root."""
    return logger.parent is not None and (logger.level != logging.NOTSET or has_level(logger.parent))


def all_loggers() -> list[logging.Logger]:
    """Returns the root logger and every named one."""
    named = list(logging.root.manager.loggerDict.values())
    return [logging.root, *(logger for logger in named if isinstance(logger, logging.Logger))]


def exc_info_of(given: Any) -> ExcInfo | None:
    """Resolves an `exc_info` argument, which is an exception, a tuple, or true for the current exception."""
    if isinstance(given, tuple) and len(given) == 3 and isinstance(given[1], BaseException):
        return type(given[1]), given[1], given[2]
    error: BaseException | None = None
    if isinstance(given, BaseException):
        error = given
    elif given:
        error = sys.exc_info()[1]
    return None if error is None else (type(error), error, traceback_of(error))


def traceback_of(error: BaseException) -> TracebackType | None:
    """Returns the traceback of an exception, even if its class overrides the attribute."""
    entry: TracebackType | None = vars(BaseException)["__traceback__"].__get__(error)
    return entry


def traceback_text(exc_info: ExcInfo) -> str:
    """Formats a traceback without local variables, even if the exception's own methods raise."""
    try:
        return "".join(traceback.format_exception(*exc_info)).removesuffix("\n")
    except BaseException as error:
        return f"{exc_info[0].__name__}: its traceback cannot be formatted, because that raises {type(error).__name__}"


def redacted_traceback(exc_info: ExcInfo) -> str | None:
    """Returns the traceback as redacted text, or None if there is nothing to remove from it."""
    text = traceback_text(exc_info)
    clean = redact_whole(text)
    return None if clean == text else clean


def event_record(
    logger: logging.Logger, level: int, event: str, fields: Mapping[str, Any], exc_info: ExcInfo | None
) -> logging.LogRecord:
    """Builds the record of an already redacted event. The fields also become attributes of the record."""
    message = EventMessage(" ".join([event, *(f"{key}={value!r}" for key, value in fields.items())]))
    message.event, message.fields = event, fields
    frame = _caller()
    code = frame.f_code
    record = logger.makeRecord(
        logger.name, level, code.co_filename, frame.f_lineno, message, (), exc_info, code.co_name
    )
    for key, value in fields.items():
        if key not in RECORD_ATTRIBUTES and not hasattr(record, key):
            setattr(record, key, value)
    if exc_info is not None:
        # A formatter uses this text in place of its own.
        record.exc_text = redacted_traceback(exc_info)
    return record


def formatted(name: str, level: int, message: Any, args: tuple[Any, ...]) -> str | None:
    """Applies `%` arguments as `logging` does. If they do not fit, reports the error and returns None."""
    frame = _caller()
    record = logging.LogRecord(name, level, frame.f_code.co_filename, frame.f_lineno, message, args, None)
    try:
        return record.getMessage()
    except Exception as error:
        report(record, error)
        return None


def report(record: logging.LogRecord, error: Exception) -> None:
    """Makes `logging` report a record that could not be written, with its secrets redacted. Call it from `except`."""
    clean = copy.copy(record)
    clean.msg, clean.args = redacted(record.msg), redacted(record.args)
    # The exception that the caller was handling would be printed unredacted.
    error.__suppress_context__ = True
    with contextlib.suppress(ValueError):  # Standard error is closed.
        _REPORTER.handleError(clean)


_REPORTER: Final = logging.Handler()


def _caller() -> FrameType:
    frame = sys._getframe()
    while frame.f_back is not None and frame.f_globals.get("__name__") in _WRAPPERS:
        frame = frame.f_back
    return frame
