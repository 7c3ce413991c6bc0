"""Structured logging: events with fields, such as `job stalled  kind=build epoch=3`, with secrets redacted.

An event goes to the application's structlog if that is configured, and otherwise to the `logging` logger of the same
name. An event with an exception always passes through `logging`, where error trackers pick it up. `rota.io.logs.output`
writes the events for which the application has configured no handler.
"""

import contextlib
import logging
import sys
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any, Final

from rota.io.logs.messages import MESSAGES
from rota.io.logs.records import (
    ExcInfo,
    event_record,
    exc_info_of,
    formatted,
    handlers_of,
    has_program_handler,
    redacted_traceback,
)
from rota.settings import Settings
lazy from rota.io.logs.output import Output, install_for_command, install_for_program
lazy from rota.io.logs.redaction import CHARS_MAX, redact, redact_whole, redacted

__all__ = [
    "CHARS_MAX",
    "SILENT",
    "Events",
    "get_logger",
    "log_settings",
    "redact",
    "redact_whole",
    "redacted",
    "setup",
    "setup_as",
    "setup_for_program",
    "show",
]

SILENT: Final = logging.Logger("rota.silent", level=logging.CRITICAL + 1)
"""A logger that discards everything, for libraries whose debug logs would leak secrets. For example, websockets logs
headers and frames, which contain tokens and signatures.
"""
_ROTA: Final = logging.getLogger("rota")
_UNWRITTEN: Final = logging.Logger("rota.unwritten")
"""Passes a record through `logging`, whose dispatch Sentry hooks, without writing it anywhere."""
_UNWRITTEN.addHandler(logging.NullHandler())

Sink = Callable[[str, int, str, Mapping[str, Any], ExcInfo | None], None]
"""Receives the logger name, level, text, fields and exception of an event."""


@dataclass(slots=True)
class State:
    """The logging configuration of this process.

    Attributes:
        log_format: The format of Rota's own output. None in a process that the `rota` command did not start.
        log_level: The configured level.
        packages: The application's top-level packages. None in a process that runs no application.
        output: Rota's own output, in a process that runs no application.
        sink: Receives every event in place of `deliver`, in a child process that logs through its worker.
        terminal: Writes a level and an event to the terminal, if an application's log has the short format.
    """

    log_format: str | None = None
    log_level: str = "info"
    packages: tuple[str, ...] | None = None
    output: object = None
    sink: Sink | None = None
    terminal: Callable[[str, Mapping[str, Any]], None] | None = None


state: Final = State()


def setup(settings: Settings) -> None:
    """Sets up logging for a command that runs no application code, such as the gateway."""
    setup_as(settings.log_format, settings.log_level)


def setup_as(log_format: str, log_level: str) -> None:
    """Does the same as `setup`, given the names of a format and a level."""
    output = Output(log_format, getattr(logging, log_level.upper()))
    state.log_format, state.log_level, state.packages, state.output = log_format, log_level, None, output
    install_for_command(output)


def setup_for_program(log_format: str, log_level: str, *, packages: Collection[str]) -> None:
    """Sets up logging after an application has been imported, without changing its own configuration.

    Args:
        log_format: The format of the records for which the application has no handler.
        log_level: The level of Rota's loggers and of the application's, unless the application has set one.
        packages: The application's top-level packages.
    """
    state.log_format, state.log_level, state.packages = log_format, log_level, tuple(packages)
    short = log_format == "auto" and sys.stderr.isatty()
    output = Output(log_format, getattr(logging, log_level.upper()), short=short)
    state.terminal = output.write if short else None
    install_for_program(output, packages)


def show(text: str) -> None:
    """Prints a line if there is a terminal. It bypasses `logging`, so that no file or error tracker gets it."""
    if state.terminal is not None and _logger("rota.worker").isEnabledFor(logging.INFO):
        state.terminal("info", {"event": text})


def log_settings() -> tuple[str | None, str]:
    """Returns the configured format and level, for child processes. The format is None if logging was not set up."""
    return state.log_format, state.log_level


def configured_structlog() -> ModuleType | None:
    """Returns structlog if it has been configured, without importing it."""
    structlog = sys.modules.get("structlog")
    return structlog if structlog is not None and structlog.is_configured() else None


def deliver(
    name: str, level: int, event: str, fields: Mapping[str, Any], exc_info: ExcInfo | None, *, tracked: bool = False
) -> None:
    """Hands a redacted event to structlog or to `logging`, so that it is written once.

    `tracked` means that a child process has already passed the event to `track`.
    """
    logger, structlog = _logger(name), configured_structlog()
    if structlog is not None and state.output in structlog.get_config()["processors"]:
        _to_structlog(structlog, name, level, event, fields, exc_info)
    elif structlog is None or _prefers_logging(structlog, logger, has_exception=exc_info is not None):
        if logger.isEnabledFor(level):
            record = event_record(logger, level, event, fields, exc_info)
            if tracked:
                write_untracked(logger, record)
            else:
                logger.handle(record)
    elif state.packages is None or logger.isEnabledFor(level):
        _to_structlog(structlog, name, level, event, fields, exc_info)
        if exc_info is not None and not tracked:
            track(name, level, event, fields, exc_info)


def track(name: str, level: int, event: str, fields: Mapping[str, Any], exc_info: ExcInfo) -> None:
    """Passes an event to an error tracker that hooks `logging`, such as Sentry, without writing it."""
    logger = _logger(name)
    if logger.isEnabledFor(level):
        _UNWRITTEN.handle(event_record(logger, level, event, fields, exc_info))


def write_untracked(logger: logging.Logger, record: logging.LogRecord) -> None:
    """Passes a record directly to the logger's handlers, so that an error tracker does not see it."""
    if logger.filter(record):
        for handler in list(handlers_of(logger)) or filter(None, [logging.lastResort]):
            if record.levelno >= handler.level:
                handler.handle(record)


def _logger(name: str) -> logging.Logger:
    logger = logging.getLogger(name)
    if logger.disabled and _ROTA.disabled:
        # By default `dictConfig` disables every logger that exists, which would hide the failures of jobs.
        logger.disabled = False
    return logger


def _prefers_logging(structlog: ModuleType, logger: logging.Logger, *, has_exception: bool) -> bool:
    """Returns whether an event goes straight to `logging` although the program has configured structlog."""
    handled = has_program_handler(logger)
    if isinstance(structlog.get_config()["logger_factory"], structlog.stdlib.LoggerFactory):
        # Its processors would turn the exception into text, and Rota's output would render the line a second time.
        return has_exception or (state.packages is not None and not handled)
    return has_exception and handled


def _to_structlog(  # noqa: PLR0917 - the parts of an event
    structlog: ModuleType, name: str, level: int, event: str, fields: Mapping[str, Any], exc_info: ExcInfo | None
) -> None:
    if exc_info is not None:
        text = redacted_traceback(exc_info)
        fields = {**fields, "exc_info": exc_info} if text is None else {**fields, "exception": text}
    # structlog knows the five standard levels only.
    method = ("debug", "info", "warning", "error", "critical")[min(max(level // 10, 1), 5) - 1]
    getattr(structlog.get_logger(name, logger_name=name), method)(event, **fields)


_RESERVED: Final = frozenset({"event", "level", "self"})
"""Field names that get a trailing underscore, because they clash with a key of the output or a logger argument."""


@dataclass(frozen=True, slots=True)
class Events:
    """A logger of events with fields. Like the standard library's, it accepts `%` arguments. It never raises."""

    name: str
    fields: Mapping[str, Any] = field(default_factory=dict)

    def bind(self, **fields: Any) -> Events:
        """Returns a copy of this logger that adds these fields to every event."""
        return Events(self.name, {**self.fields, **fields})

    def log(self, level: int, event: Any, *args: Any, **fields: Any) -> None:
        """Logs an event at a level of the standard library."""
        self._log(level, (event, *args), fields)

    def debug(self, /, *args: Any, **fields: Any) -> None:
        """Logs an event at the DEBUG level."""
        self._log(logging.DEBUG, args, fields)

    def info(self, /, *args: Any, **fields: Any) -> None:
        """Logs an event at the INFO level."""
        self._log(logging.INFO, args, fields)

    def warning(self, /, *args: Any, **fields: Any) -> None:
        """Logs an event at the WARNING level."""
        self._log(logging.WARNING, args, fields)

    warn = warning

    def error(self, /, *args: Any, **fields: Any) -> None:
        """Logs an event at the ERROR level."""
        self._log(logging.ERROR, args, fields)

    def critical(self, /, *args: Any, **fields: Any) -> None:
        """Logs an event at the CRITICAL level."""
        self._log(logging.CRITICAL, args, fields)

    def exception(self, /, *args: Any, **fields: Any) -> None:
        """Logs an event at the ERROR level with the current traceback. Call it from an `except` block."""
        self._log(logging.ERROR, args, {"exc_info": True, **fields})

    def _log(self, level: int, args: tuple[Any, ...], fields: dict[str, Any]) -> None:
        event = args[0] if args else fields.pop("event", "")
        try:
            if level < logging.INFO and configured_structlog() is None and not _logger(self.name).isEnabledFor(level):
                return
            if args[1:]:
                text = formatted(self.name, level, event, args[1:])
                event, fields = (event, {**fields, "arguments": args[1:]}) if text is None else (text, fields)
            self._emit(level, str(redacted(event)), fields)
        except Exception as error:
            # One of the application's log processors or handlers raised an exception.
            with contextlib.suppress(Exception):
                sys.stderr.write(f"{redacted(event)} (logging it failed: {type(error).__name__})\n")

    def _emit(self, level: int, event: str, fields: Mapping[str, Any]) -> None:
        merged = {**self.fields, **fields}
        if event in MESSAGES:
            merged.setdefault("message", MESSAGES[event])
        exc_info = exc_info_of(merged.pop("exc_info", None))
        clean = {f"{key}_" if key in _RESERVED else key: redacted(value) for key, value in merged.items()}
        (state.sink or deliver)(self.name, level, event, clean, exc_info)


def get_logger(name: str) -> Events:
    """Returns a logger with this name. It may be created before `setup` is called."""
    return Events(name)
