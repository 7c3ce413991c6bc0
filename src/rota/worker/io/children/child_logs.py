"""Makes a child process log the way its worker does.

A child imports the handler's module, which repeats any logging setup that the application does at import time. The
worker describes its own setup, and the child compares. If the child has all of it, the child writes its records itself.
If not, for example when the application configures logging in `main()`, the child sends its records to the worker,
which logs them.
"""

import contextlib
import logging
import os
import pickle
import sys
from collections.abc import Callable, Mapping, MutableMapping
from typing import Any, Final

from rota.io.logs import log
from rota.io.logs.records import (
    CURRENT_JOB,
    RECORD_ATTRIBUTES,
    ExcInfo,
    FallbackHandler,
    all_loggers,
    exc_info_of,
    handlers_of,
    in_job,
    is_program_handler,
    report,
    traceback_text,
)
from rota.io.logs.remote_errors import RemoteError
from rota.queue.job import ClaimedJob
from rota.worker.children.child_messages import Logged, LogSetup

MESSAGE_CHARS_MAX: Final = 1 << 20
"""A longer message is cut, so that its record fits into a frame."""
RECORD_CONTEXT: Final[list[Callable[[], Mapping[str, Any]]]] = []
"""Functions that return further attributes of a forwarded record, which a formatter cannot look up in the worker."""
_HOOK: Final = "hook"
_STRUCTLOG: Final = "structlog"
_SENTRY_DEBUG: Final = "sentry_sdk.errors"
"""Only this logger's filter keeps the SDK's harmless internal errors from a handler that a lifespan hook adds."""


def describe() -> LogSetup:
    """Describes the logging setup of this process."""
    state = log.state
    levels = {logger.name: logger.level for logger in all_loggers() if logger.level != logging.NOTSET}
    return LogSetup(state.log_format, state.log_level, state.packages, levels, logging.root.manager.disable, _parts())


def _parts() -> frozenset[str]:
    """Names each part of the application's logging setup, in a way that is comparable across processes."""
    parts = set()
    for logger in all_loggers():
        parts |= {f"{logger.name} filter {_name(one)}" for one in logger.filters if not _name(one).startswith("rota.")}
        for handler in filter(is_program_handler, logger.handlers):
            parts.add(f"{logger.name} {logger.propagate} {_handler_name(handler)}")
    if _is_hooked():
        parts.add(_HOOK)
    structlog = log.configured_structlog()
    if structlog is not None and log.state.output not in (config := structlog.get_config())["processors"]:
        chain = [_name(one) for one in (*config["processors"], config["wrapper_class"], config["logger_factory"])]
        parts |= {_STRUCTLOG, f"{_STRUCTLOG} {chain}"}
    return frozenset(parts)


def _handler_name(handler: logging.Handler) -> str:
    target = getattr(handler, "baseFilename", None) or getattr(getattr(handler, "stream", None), "name", None)
    style = _name(handler.formatter), getattr(handler.formatter, "_fmt", None)
    return f"{_name(handler)} {handler.level} {target} {style} {[_name(one) for one in handler.filters]}"


def _name(thing: Any) -> str:
    named = thing if hasattr(thing, "__qualname__") else type(thing)
    # The program's main module has another name in a child.
    module = str(getattr(named, "__module__", ""))
    return f"{module if module.startswith('rota.') else ''}{named.__qualname__}"


def _is_hooked() -> bool:
    """Returns whether a library sees every record without being a handler, as Sentry's integration does."""
    return logging.Logger.callHandlers.__module__ != logging.__name__


class ChildLogs:
    """The logging of a child process.

    Args:
        send: Sends a message to the worker. It must be thread-safe.

    Attributes:
        worker: The worker's logging setup.
    """

    def __init__(self, send: Callable[[Logged], None]) -> None:
        self.worker = LogSetup()
        self._send = send
        self._pid = os.getpid()
        # A fork of the worker has inherited its setup.
        self._installed = log.state.packages is not None
        self._forwarder: logging.Handler | None = None

    def program_imported(self) -> None:
        """Applies the worker's setup. Call it after each import of a handler."""
        worker = self.worker
        if self._forwarder is not None or not worker.parts <= _parts():
            self._forward_everything()
        elif worker.log_format is not None and not self._installed:
            if worker.packages is None:
                log.setup_as(worker.log_format, worker.log_level)
            else:
                log.setup_for_program(worker.log_format, worker.log_level, packages=worker.packages)
        self._installed = True
        logging.disable(worker.disabled_level)
        for name, level in worker.levels.items():
            if (logger := logging.getLogger(name)).level != level:
                logger.setLevel(level)

    def _forward_everything(self) -> None:
        # The worker has these handlers and filters too, and applies its own `propagate` and `disabled`.
        for logger in all_loggers():
            if logger.name == _SENTRY_DEBUG:
                continue
            logger.handlers, logger.filters, logger.propagate, logger.disabled = [], [], True, False
        self._forwarder = _Forwarder(self._record)
        logging.root.addHandler(self._forwarder)
        log.state.sink = self._event
        if _STRUCTLOG in self.worker.parts or self.worker.packages is not None:
            import structlog  # noqa: PLC0415 - only if the worker has loaded it

            structlog.configure(
                processors=[structlog.contextvars.merge_contextvars, self._structlog_event],
                wrapper_class=structlog.make_filtering_bound_logger(logging.NOTSET),
                logger_factory=_NamedLogger,
            )

    def _record(self, record: logging.LogRecord) -> None:
        message = log.redacted(record.msg) if isinstance(record.msg, dict) and not record.args else None
        attributes = {
            key: value if key in RECORD_ATTRIBUTES else _portable(value)
            for key, value in vars(record).items()
            if key not in {"msg", "args", "exc_info", "message"}
        }
        for context in RECORD_CONTEXT:
            attributes = {**context(), **attributes}
        attributes["msg"] = message or record.getMessage()[:MESSAGE_CHARS_MAX]
        exc_info = exc_info_of(record.exc_info) if record.exc_info and record.exc_info[1] is not None else None
        if exc_info is not None:
            attributes["exc_text"] = (record.exc_text or traceback_text(exc_info))[-MESSAGE_CHARS_MAX:]
        # The handlers that a job has added in this process have already written the record.
        done = {_handler_name(one) for one in handlers_of(logging.getLogger(record.name)) if is_program_handler(one)}
        self._forward("record", (attributes, _is_hooked(), done), exc_info)

    def _event(self, name: str, level: int, event: str, fields: Mapping[str, Any], exc_info: ExcInfo | None) -> None:
        # An error tracker in this process has the job's scope, which the one in the worker lacks.
        tracked = False
        if exc_info is not None and _is_hooked():
            log.track(name, level, event, fields, exc_info)
            tracked = True
        self._forward("event", (name, level, event, fields, tracked), exc_info)

    def _structlog_event(self, logger: Any, method: str, event: MutableMapping[str, Any]) -> Any:
        exc_info = exc_info_of(event.pop("exc_info", None))
        fields = {key: _portable(value) for key, value in event.items()}
        self._forward("structlog", (getattr(logger, "name", None), method, fields), exc_info)
        raise sys.modules["structlog"].DropEvent

    def _forward(self, source: str, parts: tuple[Any, ...], exc_info: ExcInfo | None) -> None:
        error = None if exc_info is None else RemoteError.of(exc_info[1], exc_info[2])
        if os.getpid() != self._pid:
            # A process that the handler has forked must not write to the worker's socket.
            sys.stderr.write(f"{log.redacted(parts[0]['msg'] if source == 'record' else parts[2])}\n")
            return
        job = CURRENT_JOB.get()
        self._send(Logged(source, pickle.dumps((parts, error)), None if job is None else job.id))


class _Forwarder(FallbackHandler):
    def __init__(self, forward: Callable[[logging.LogRecord], None]) -> None:
        super().__init__()
        self._forward = forward

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._forward(record)
        except Exception as error:
            report(record, error)


class _NamedLogger:
    """The logger that structlog wraps in a forwarding child. It keeps the name passed to `get_logger`."""

    def __init__(self, name: Any = None, *_args: Any) -> None:
        self.name = name if isinstance(name, str) else None


def _portable(value: Any) -> Any:
    """Returns a value as built-in types of bounded size, which the worker can always unpickle."""
    return value[:MESSAGE_CHARS_MAX] if type(value) is str else log.redacted(value)


def replay(logged: Logged, job: ClaimedJob | None) -> BaseException | None:
    """Logs a record from a child process in the worker. A failing log handler or processor does not fail the job.

    Returns:
        The exception that has ended the job's try, if this is its record.
    """
    try:
        parts, error = pickle.loads(logged.data)  # noqa: S301 - from the worker's own child
        exc_info = None if error is None else exc_info_of(error.rebuilt())
        with in_job(job) if job is not None and logged.job_id == job.id else contextlib.nullcontext():
            if logged.source == "record":
                _replay_record(*parts, exc_info=exc_info)
            elif logged.source == "event":
                name, level, event, fields, tracked = parts
                log.deliver(name, level, event, fields, exc_info, tracked=tracked)
                return exc_info[1] if exc_info and (name, event) == ("rota.worker", "try failed") else None
            else:
                name, method, fields = parts
                logger = sys.modules["structlog"].get_logger(*([name] if name else []))
                getattr(logger, method)(**fields, **({"exc_info": exc_info} if exc_info else {}))
    except Exception as error:
        report(logging.makeLogRecord({"msg": "a log line of a child process"}), error)
    return None


def _replay_record(attributes: dict[str, Any], hooked: bool, done: set[str], *, exc_info: ExcInfo | None) -> None:
    """Logs a standard record. `hooked` means that a hook saw it in the child; `done` lists handlers that wrote it."""
    record = logging.makeLogRecord({**attributes, "exc_info": exc_info})
    logger = logging.getLogger(record.name)
    if not logger.isEnabledFor(record.levelno):
        return
    if not hooked and not done:
        logger.handle(record)
    elif not done:
        log.write_untracked(logger, record)
    elif logger.filter(record):
        for handler in filter(is_program_handler, handlers_of(logger)):
            if _handler_name(handler) not in done and record.levelno >= handler.level:
                handler.handle(record)
