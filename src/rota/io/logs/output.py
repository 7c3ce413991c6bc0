"""Rota's own log output: one line per event on standard error, as text on a terminal and as JSON elsewhere.

It is a fallback. In an application it writes only the records for which there is no other handler, and it leaves
structlog unconfigured, so that the application can set up either library at any time.
"""

import contextlib
import functools
import logging
import os
import site
import sys
import sysconfig
import threading
from collections.abc import Collection, Mapping, MutableMapping
from typing import Any, Final

import structlog

from rota.formats.text import visible
from rota.io import patches
from rota.io.at_fork import after_fork_in_child
from rota.io.logs.records import (
    RECORD_ATTRIBUTES,
    EventMessage,
    FallbackHandler,
    exc_info_of,
    handlers_of,
    has_level,
    has_program_handler,
    is_program_handler,
    job_fields,
    report,
    traceback_text,
)
from rota.io.logs.redaction import redacted
from rota.io.logs.short_lines import short_line

_LIBRARY_FOLDERS: Final = tuple(
    os.path.join(folder, "")
    for folder in (sysconfig.get_path("stdlib"), *site.getsitepackages(), site.getusersitepackages())
)
_DJANGO_LOG: Final = "django.utils.log"
_LOGGING_FRONT_ENDS: Final = ("structlog", "rota")
"""Packages that call `logging` on behalf of the program."""


class Output:
    """Renders events and writes them to standard error. It is also a structlog processor that ends the chain.

    Args:
        log_format: `text`, `json` or `auto`.
        level: The lowest level of the structlog events that it writes.
        short: Whether to shorten the lines for a reader at a terminal.
    """

    def __init__(self, log_format: str, level: int, *, short: bool = False) -> None:
        self.level = level
        self._short = short
        self._file = sys.stderr
        self._lock = threading.RLock()
        after_fork_in_child(self._unlock)
        terminal = self._file.isatty()
        self._text = log_format == "text" or (log_format == "auto" and terminal)
        self._stamp = structlog.processors.TimeStamper(fmt="%H:%M:%S" if self._text else "iso", utc=not self._text)
        self._render: Any = (
            structlog.dev.ConsoleRenderer(colors=terminal, exception_formatter=structlog.dev.plain_traceback)
            if self._text
            else structlog.processors.JSONRenderer()
        )

    def _unlock(self) -> None:
        self._lock = threading.RLock()

    def write(self, level: str, event: Mapping[str, Any]) -> None:
        """Writes one line. If that fails, as on a full disk, the line is dropped without an error."""
        line: Any = {**job_fields(), **structlog.contextvars.get_contextvars(), **event, "level": level}
        line = self._stamp(None, level, line)
        # Format the traceback first so that it can be redacted, and omit local variables. Both may hold secrets.
        if exc_info := exc_info_of(line.pop("exc_info", None)):
            line["exception"] = traceback_text(exc_info)
        line = {str(key): redacted(value) for key, value in line.items()}
        if self._text:
            line = _printable(short_line(line, job_fields()) if self._short else line)
        text = self._render(None, level, line)
        with self._lock, contextlib.suppress(OSError, ValueError):
            # One write, so that the lines of several processes do not mix.
            self._file.write(text + "\n")
            self._file.flush()

    def __call__(self, _logger: Any, method: str, event: MutableMapping[str, Any]) -> Any:
        """Writes a structlog event."""
        name = {"exception": "error", "warn": "warning", "fatal": "critical", "msg": "info"}.get(method, method)
        if logging.getLevelNamesMapping().get(name.upper(), logging.INFO) >= self.level:
            self.write(name, event)
        raise structlog.DropEvent


def _printable(line: Mapping[str, Any]) -> dict[str, Any]:
    """Escapes control characters in the parts that the text renderer does not quote."""
    unquoted = {"event", "exception", "stack", "logger_name"}
    return {
        visible(key): visible(value) if key in unquoted and isinstance(value, str) else value
        for key, value in line.items()
    }


class OutputHandler(FallbackHandler):
    """The root handler that writes the records for which the application has no handler.

    Args:
        output: Where to write them.
        packages: The application's top-level packages, which may be installed among its libraries.
    """

    def __init__(self, output: Output, packages: Collection[str] = ()) -> None:
        super().__init__()
        self._output = output
        self._packages = frozenset((*packages, *_LOGGING_FRONT_ENDS))

    def emit(self, record: logging.LogRecord) -> None:
        """Writes a record, or reports that its message cannot be formatted."""
        try:
            logger = logging.getLogger(record.name)
            library = _is_library(record.pathname, self._packages)
            # Below WARNING, libraries log URLs, headers and bodies, which may hold secrets.
            if library and record.levelno < logging.WARNING and not has_level(logger):
                return
            if any(_is_responsible(handler, record) for handler in handlers_of(logger)):
                return
            self._output.write(record.levelname.lower(), _event_of(record, extra=not library))
        except Exception as error:
            report(record, error)


def _is_responsible(handler: logging.Handler, record: logging.LogRecord) -> bool:
    """Returns whether a handler of the program is responsible for a record.

    Django adds two handlers to every project, and without DEBUG neither writes a line: one sends mail, and the other
    is filtered out.
    """
    django_filters = [one for one in handler.filters if type(one).__module__ == _DJANGO_LOG]
    return (
        is_program_handler(handler)
        and type(handler).__module__ != _DJANGO_LOG
        and all(one.filter(record) for one in django_filters if isinstance(one, logging.Filter))
    )


def _event_of(record: logging.LogRecord, *, extra: bool) -> dict[str, Any]:
    event: dict[str, Any] = {"logger_name": record.name}
    if isinstance(record.msg, EventMessage):
        event |= {**record.msg.fields, "event": record.msg.event}
    else:
        if extra:
            added = vars(record).keys() - RECORD_ATTRIBUTES
            event |= {key: vars(record)[key] for key in sorted(added, key=str) if not str(key).startswith("_")}
        event["event"] = record.getMessage()
    if record.exc_text:
        event["exception"] = record.exc_text
    elif record.exc_info and record.exc_info[1] is not None:
        event["exc_info"] = record.exc_info
    if record.stack_info:
        event["stack"] = record.stack_info
    return event


@functools.lru_cache(maxsize=1024)
def _is_library(path: str, packages: frozenset[str]) -> bool:
    """Returns whether a source file is part of Python or of an installed package other than the given ones."""
    folder = max((one for one in _LIBRARY_FOLDERS if path.startswith(one)), key=len, default=None)
    return folder is not None and path[len(folder) :].partition(os.sep)[0].removesuffix(".py") not in packages


def install_for_command(output: Output) -> None:
    """Sends structlog's events and the warnings of libraries to the output, in a process without a user's program."""
    structlog.configure(processors=[output], wrapper_class=structlog.make_filtering_bound_logger(output.level))
    logging.basicConfig(handlers=[OutputHandler(output)], level=logging.WARNING)


def install_for_program(output: Output, packages: Collection[str]) -> None:
    """Makes the output the fallback of an imported program, and sets the levels that the program has not set."""
    own = logging.getLogger("rota")
    if own.level == logging.NOTSET:
        own.setLevel(output.level)
    if not has_program_handler(logging.root):
        _install_root_handler(OutputHandler(output, packages), output.level)
    if not structlog.is_configured():
        _hook_structlog_defaults(output)


def _install_root_handler(handler: logging.Handler, level: int) -> None:
    """Adds the handler until the program calls `logging.basicConfig`, which does nothing while the root has one.

    `logging.lastResort` would not do: without a root handler, `logging.info(…)` installs one by itself.
    """
    root, basic_config = logging.root, logging.basicConfig
    sets_level = root.level == logging.WARNING
    root.addHandler(handler)
    if sets_level:
        root.setLevel(level)

    @functools.wraps(basic_config)
    def replace_fallback(**options: Any) -> None:
        if root.handlers == [handler] or (handler in root.handlers and options.get("force")):
            root.removeHandler(handler)
            if sets_level and root.level == level:
                root.setLevel(logging.WARNING)
        basic_config(**options)

    patches.install(logging, "basicConfig", lambda _: replace_fallback, reason="give way to the program's own logging")


def _hook_structlog_defaults(output: Output) -> None:
    """Writes structlog's events until the application configures it. `structlog.is_configured()` stays false."""

    def unless_configured(logger: Any, method: str, event: MutableMapping[str, Any]) -> Any:
        if structlog.is_configured():
            return event
        return output(logger, method, {"exc_info": True, **event} if method == "exception" else event)

    structlog.get_config()["processors"].insert(0, unless_configured)
