"""Distinguishes a failure of ffmpeg's machine from ffmpeg's own answer to its input.

An exit code describes the command and its media only if the tool started and ran to its end with the resources that it
needs. Anything else is a fault of the machine.
"""

import re
import signal
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final

from rota.formats.text import lines_of
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure

INTERNAL_ERROR: Final = "internal_error"
STDERR_BYTES: Final = 4096
"""How much of the end of stderr is needed to recognise a fault."""

# These numbers are the same on Linux and macOS. The `signal` module of Windows lacks some, and has another for SIGABRT.
ABORT_SIGNAL: Final = 6
ARITHMETIC_SIGNAL: Final = 8
KILL_SIGNAL: Final = 9
SEGMENTATION_SIGNAL: Final = 11
FILE_SIZE_SIGNAL: Final = 25

_NOT_STARTED: Final = frozenset({125, 126, 127})
"""The exit codes of the launcher, a shell and the dynamic loader for a program that they cannot start."""
_INTERRUPTED: Final = 255
"""ffmpeg's exit code after SIGTERM or SIGINT. Recent versions also use it for some errors, which they log."""
_FATAL_SIGNALS: Final = frozenset({*range(1, 16), 24, 25, 31})
"""Linux's SIGHUP to SIGTERM, SIGXCPU, SIGXFSZ and SIGSYS. Bubblewrap reports a signal as 128 plus its number. Other
codes above 128 are ffmpeg's error numbers.
"""
_CRASHES: Final = frozenset({SEGMENTATION_SIGNAL, ABORT_SIGNAL, ARITHMETIC_SIGNAL})
"""The signals of a bug that a particular command or input triggers."""
_SILENT_LEVEL: Final = re.compile(r"(?:.*\+)?(?:quiet|panic|fatal|-\d+|[0-9]|1[0-5])")
"""A log level at which ffmpeg does not print its errors."""
_SHORTAGES: Final[Mapping[str, str]] = {
    "Cannot allocate memory": OpCode.OUT_OF_MEMORY,
    "Out of memory": OpCode.OUT_OF_MEMORY,
    "No space left on device": OpCode.DISK_FULL,
    "Disk quota exceeded": OpCode.DISK_FULL,
    "Too many open files": INTERNAL_ERROR,
    "Too many open files in system": INTERNAL_ERROR,
    "No file descriptors available": INTERNAL_ERROR,
    "Resource temporarily unavailable": INTERNAL_ERROR,
    "Read-only file system": INTERNAL_ERROR,
}
"""The error codes for the messages with which C libraries report a lack of resources."""
# A file's metadata can be any text. Its lines are indented, or marked as information by `-loglevel level+info`.
_SHORTAGE: Final = re.compile(rf"(?!\s|.*\[info\] ).*: ({'|'.join(_SHORTAGES)})\.?")
_QUEUE_FULL: Final = "Too many packets buffered for output stream"
"""Some versions of ffmpeg follow this error of a command with "No space left on device"."""


def fault_of(tool: str, exit_code: int, stderr: bytes, argv: Sequence[str] = ()) -> OpFailure | None:
    """Returns the machine's fault that ended a tool, or None if there is no sign of one.

    Args:
        tool: The tool's name, for the message.
        exit_code: Its exit code. A negative code is the signal that killed it.
        stderr: The last `STDERR_BYTES` of its standard error.
        argv: Its arguments.
    """
    if exit_code == 0:
        return None
    if exit_code in _NOT_STARTED or (exit_code == 1 and stderr.startswith(b"bwrap: ")):
        return cannot_start(tool, last_line(stderr) or f"exit code {exit_code}")
    if shortage := _shortage(stderr, argv):
        code = _SHORTAGES[shortage[1]]
        message = f"{tool} ran out of a resource of this machine: {last_line(shortage[0].encode())}"
        return OpFailure(code, message, retryable=code != OpCode.OUT_OF_MEMORY)
    number = signal_of(exit_code)
    if number == KILL_SIGNAL:
        return OpFailure(
            OpCode.OUT_OF_MEMORY, f"The system killed {tool}, probably because the machine ran out of memory."
        )
    if number is not None:
        message = f"{tool} was ended by signal {number} ({signal.strsignal(number)}). {last_line(stderr)}"
        return OpFailure(INTERNAL_ERROR, message.strip(), retryable=True)
    logged_no_error = not stderr and _logs_errors(argv)
    if exit_code == _INTERRUPTED and (logged_no_error or b"Exiting normally, received signal" in stderr):
        return OpFailure(INTERNAL_ERROR, f"{tool} was stopped by a signal from another process.", retryable=True)
    return None


def signal_of(exit_code: int) -> int | None:
    """Returns the signal that killed a tool, inside or outside bubblewrap, or None if it exited by itself."""
    if exit_code < 0:
        return -exit_code
    return exit_code - 128 if exit_code - 128 in _FATAL_SIGNALS else None


def is_crash(exit_code: int) -> bool:
    """Returns whether a tool was ended by a bug of its own, such as a segmentation fault or a failed assertion."""
    return signal_of(exit_code) in _CRASHES


def cannot_start(tool: str, reason: str) -> OpFailure:
    """Returns the failure for a tool that does not run on this machine."""
    return OpFailure(INTERNAL_ERROR, f"{tool} cannot be started here: {reason.rstrip('.')}.", retryable=True)


def last_line(stderr: bytes) -> str:
    """Returns the last line of stderr that is not empty, as printable text of limited length."""
    return "".join(lines_of(stderr)[-1:])


def _shortage(stderr: bytes, argv: Sequence[str]) -> re.Match[str] | None:
    """Finds a line that reports a lack of resources, and does not just quote an argument or a file's metadata."""
    text = stderr.decode(errors="replace")
    if _QUEUE_FULL in text:
        return None
    lines = re.split(r"[\r\n]", text)
    # The first line of a full buffer may have lost its start.
    for line in lines[1:] if len(stderr) >= STDERR_BYTES else lines:
        if (found := _SHORTAGE.fullmatch(line)) and not any(found[1] in word for word in argv):
            return found
    return None


def _logs_errors(argv: Sequence[str]) -> bool:
    levels = [value for option, value in pairwise(argv) if option in ("-v", "-loglevel")]
    return not any(map(_SILENT_LEVEL.fullmatch, levels))
