"""Translates the exit status of ffmpeg on Windows into the exit code that it would have on Linux.

Clients and `rota.runners.media.tool_faults` can then treat all runners alike. Windows has no signals: it ends a process
with an NTSTATUS value, which ntstatus.h lists.
"""

from collections.abc import Mapping
from typing import Final

from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.media.tool_faults import (
    ABORT_SIGNAL,
    ARITHMETIC_SIGNAL,
    INTERNAL_ERROR,
    SEGMENTATION_SIGNAL,
    cannot_start,
)

_SYSTEM_PREFIXES: Final = frozenset({0x4000, 0x4001, 0x8000, 0xC000})
"""The upper half of a status of Windows itself, such as that of a shutdown. No error code of ffmpeg has one."""
_CRASHES: Final[Mapping[int, int]] = {
    3: ABORT_SIGNAL,  # abort() of msvcrt
    0xC0000409: ABORT_SIGNAL,  # abort() of the universal C runtime, or an overrun of the stack
    0xC0000374: ABORT_SIGNAL,  # a corrupt heap
    0xC0000005: SEGMENTATION_SIGNAL,  # an access violation
    0xC00000FD: SEGMENTATION_SIGNAL,  # a stack overflow
    0xC0000094: ARITHMETIC_SIGNAL,  # a division by zero
    0xC0000095: ARITHMETIC_SIGNAL,  # an integer overflow
}
_NOT_STARTED: Final[Mapping[int, str]] = {
    0xC0000135: "one of its DLLs is missing from its folder",
    0xC0000139: "one of its DLLs has the wrong version",
    0xC000007B: "it or one of its DLLs is damaged, or is for another processor",
    0xC0000142: "one of its DLLs failed to initialize",
}
_OWN_ERRNOS: Final = range(35, 256)
"""The error numbers that mean something else on Linux. As exit codes, some would read as a signal or a failed start."""
_NO_MEMORY: Final = frozenset({0xC0000017, 0xC000012D})


def exit_code_of(tool: str, status: int) -> int:
    """Returns a tool's exit code, or minus the signal of a crash.

    Raises:
        OpFailure: Windows has ended the tool for a reason that lies with the machine.
    """
    if status in _CRASHES:
        return -_CRASHES[status]
    if status in _NOT_STARTED:
        raise cannot_start(tool, _NOT_STARTED[status])
    if status in _NO_MEMORY:
        raise OpFailure(OpCode.OUT_OF_MEMORY, f"Windows ended {tool}, because the machine ran out of memory.")
    if status >> 16 in _SYSTEM_PREFIXES:
        raise OpFailure(INTERNAL_ERROR, f"Windows ended {tool} with the status 0x{status:08X}.", retryable=True)
    if 2**32 - status in _OWN_ERRNOS:
        return 1
    # ffmpeg exits with a negative error code, of which Linux keeps the lowest byte.
    return status & 0xFF or int(status != 0)
