"""Turns an exception into the `Failure` that is stored with its try: class, cause and traceback.

Exceptions have the same cause if they have the same class, come from the same statement through the same functions, and
have the same message apart from its variable parts. Line numbers and folders play no part.
"""

import hashlib
import itertools
import linecache
import re
import traceback
from pathlib import PurePath
from types import FrameType, TracebackType
from typing import Final

from rota.errors import JobTimeout
from rota.formats.redaction import redact_whole
from rota.queue.failures import Failure, message_pattern
from rota.steps.final_errors import failed_step
from rota.worker.handlers.handler import TASK_PACKAGES

TRACEBACK_BYTES_MAX: Final = 16 * 1024
"""The most bytes stored of one traceback."""
PART_BYTES_MAX: Final = 4 * 1024
"""The most bytes of one message or frame, so that a huge message does not displace the frames."""
EXCEPTIONS_MAX: Final = 100
"""The most exceptions of a group or chain that are examined for the cause."""
STATEMENT_LINES_MAX: Final = 10

_CALLERS: Final = (
    "rota.worker",
    "rota.steps",
    "rota.queue",
    "rota.tasks",
    "rota.testing",
    "rota.contrib",
    "concurrent.futures",
    "asyncio",
    "rota.io.windows",
)
"""The packages whose frames can be above a handler's in a traceback."""
_STDLIB: Final = PurePath(traceback.__file__).parent
_INSTALLED: Final = frozenset({"site-packages", "dist-packages"})
"""The names of the folders in which libraries are installed."""
_RAISES_LITERAL: Final = re.compile(r"""raise[\w.]+\([rf]{0,2}["']+[^\W\d]""")
"""Matches a statement, without its white space, that raises an exception whose message starts with fixed words."""


def failure_of(error: BaseException) -> Failure:
    """Describes an exception. This function never raises, even if the exception's own methods do."""
    try:
        causes, step = "\n".join(sorted(_causes(error))), failed_step(error)
    except BaseException:
        causes, step = "", None
    cause = hashlib.sha256(_storable(causes).encode()).hexdigest()
    return Failure(_shortened(class_name(error), bytes_max=300), cause, format_traceback(error), step)


def class_name(error: BaseException) -> str:
    """Returns the class of an exception, with its module unless it is built in."""
    kind = type(error)
    module = "__main__" if kind.__module__ == "__rota_child__" else kind.__module__
    return kind.__qualname__ if module == "builtins" else f"{module}.{kind.__qualname__}"


def handler_frames(error: BaseException) -> TracebackType | None:
    """Returns the traceback of an exception from the handler's frame on."""
    # The class may override the attribute.
    entry: TracebackType | None = vars(BaseException)["__traceback__"].__get__(error)
    while entry is not None and _is_caller(entry.tb_frame):
        entry = entry.tb_next
    return entry


def application_frames(error: BaseException) -> TracebackType | None:
    """Like `handler_frames`, but also without the last frames if they are in asyncio or in Rota's worker."""
    entries, entry = [], handler_frames(error)
    while entry is not None:
        entries.append(entry)
        entry = entry.tb_next
    kept = None
    for entry in reversed(entries):
        if kept is not None or not _is_caller(entry.tb_frame):
            kept = TracebackType(kept, entry.tb_frame, entry.tb_lasti, entry.tb_lineno)
    return kept


def place_of(error: BaseException) -> str | None:
    """Returns the last file and line of the application in an exception's traceback, or else the one that raised it."""
    frames = list(traceback.walk_tb(error.__traceback__))
    own = [(frame, line) for frame, line in frames if _is_application(frame)]
    frames = own or list(traceback.walk_tb(application_frames(error))) or frames
    return f"{PurePath(frames[-1][0].f_code.co_filename).name}:{frames[-1][1]}" if frames else None


def _is_caller(frame: FrameType) -> bool:
    """Returns whether a frame is one of those through which Rota calls a handler."""
    is_driver = frame.f_globals.get("__name__") == "rota.io.without_loop"
    return is_driver or str(frame.f_globals.get("__package__")).startswith(_CALLERS)


def _is_application(frame: FrameType) -> bool:
    """Returns whether a frame is in the package of a task, or in a file that is neither Python's nor a library's.

    Of Rota's own code, only the demos are applications.
    """
    path, package = PurePath(frame.f_code.co_filename), _package_of(frame)
    if package == "rota":
        return str(frame.f_globals.get("__name__")).startswith("rota.demo.")
    # Generated code, frozen modules and Cython's frames have no absolute path.
    if not path.is_absolute():
        return False
    return package in TASK_PACKAGES or (_INSTALLED.isdisjoint(path.parts) and not path.is_relative_to(_STDLIB))


def format_traceback(error: BaseException) -> str:
    """Formats an exception as Python does, without secrets. A long traceback loses its middle."""
    try:
        parts = traceback.format_exception(type(error), error, handler_frames(error))
    except BaseException as unreadable:
        parts = [f"{class_name(error)}: its traceback cannot be formatted: that raises {type(unreadable).__name__}"]
    text = "".join(_shortened(redact_whole(part), bytes_max=PART_BYTES_MAX) for part in parts)
    return _shortened(text.removesuffix("\n"), bytes_max=TRACEBACK_BYTES_MAX)


def _storable(text: str) -> str:
    """Escapes NULs and lone surrogates, which PostgreSQL's text cannot hold."""
    return text.replace("\0", "\\x00").encode("utf-8", "backslashreplace").decode()


def _shortened(text: str, *, bytes_max: int) -> str:
    """Cuts the middle out of a long text. Most of the space goes to its end, where a traceback names the error."""
    raw = _storable(text).encode()
    if len(raw) <= bytes_max:
        return raw.decode()
    room = bytes_max - 50
    head, tail = raw[: room // 3], raw[-(room - room // 3) :]
    return f"{head.decode('utf-8', 'ignore')}\n… {len(raw) - room:,} bytes omitted …\n{tail.decode('utf-8', 'ignore')}"


def _causes(error: BaseException) -> set[str]:
    """Describes the exception, its chain and the members of its groups.

    It is a set, because the number and order of equal failures in a task group or a retry loop vary between tries.
    """
    found, pending, seen = set[str](), [error], set[int]()
    while pending and len(seen) < EXCEPTIONS_MAX:
        current = pending.pop()
        if id(current) in seen:
            continue
        seen.add(id(current))
        found.add(_origin(current))
        if (previous := current.__cause__ if current.__suppress_context__ else current.__context__) is not None:
            pending.append(previous)
        if isinstance(current, BaseExceptionGroup):
            pending += current.exceptions[:EXCEPTIONS_MAX]
    return found


def _origin(error: BaseException) -> str:
    """Describes where and why one exception was raised."""
    if not isinstance(error, Exception | SystemExit) or isinstance(error, JobTimeout):
        # A cancellation, as behind a TimeoutError, or a job's timeout arrives wherever the handler happens to be.
        return class_name(error)
    entries, entry = [], handler_frames(error)
    while entry is not None:
        entries.append(entry)
        entry = entry.tb_next
    codes = dict.fromkeys(entry.tb_frame.f_code for entry in entries)
    functions = " ".join(f"{PurePath(code.co_filename).name}:{code.co_qualname}" for code in codes)
    call = statement = ""
    if entries:
        # A library raises many errors from one statement, so the application's call of it counts too.
        own = [entry for entry in entries if _package_of(entry.tb_frame) == _package_of(entries[0].tb_frame)]
        call, statement = _statement(own[-1]), _statement(entries[-1])
    if _RAISES_LITERAL.match(statement):
        # The statement holds the message's template, which is better than a guess at its variable parts.
        message = ""
    else:
        message = error.message if isinstance(error, BaseExceptionGroup) else str(error)
    return f"{class_name(error)} {functions} {call} {statement} {message_pattern(message)}"


def _package_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _statement(entry: TracebackType) -> str:
    """Returns the source code that a frame was running, without white space. It is empty if there is no source."""
    code = entry.tb_frame.f_code
    positions = itertools.islice(code.co_positions(), max(entry.tb_lasti, 0) // 2, None)
    first, last, _, _ = next(positions, (None, None, None, None))
    if first is None or last is None:
        return ""
    numbers = range(first, last + 1)[:STATEMENT_LINES_MAX]
    return "".join("".join(linecache.getline(code.co_filename, number).split()) for number in numbers)
