"""Creates a process inside a job object, with any number of open descriptors.

Neither `subprocess` nor pywin32 offers these two options of `CreateProcessW`, so this module calls it through ctypes.
A process that joined its job only after its creation would be left behind if this one were killed in between.
"""

import contextlib
import ctypes
import struct
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from ctypes import wintypes
from pathlib import Path
from typing import Final

assert sys.platform == "win32"

import msvcrt

import win32api
import win32con
import win32event
import win32process

from rota.io.windows.errors import as_os_error
from rota.io.windows.job_object import JobObject

COMMAND_LINE_UNITS_MAX: Final = 32_766
"""The length of a command line, in UTF-16 code units."""
_HANDLE_LIST: Final = 0x00020002
_JOB_LIST: Final = 0x0002000D
_EXTENDED_STARTUPINFO_PRESENT: Final = 0x00080000
_FLAGS: Final = (
    _EXTENDED_STARTUPINFO_PRESENT
    | win32con.CREATE_SUSPENDED  # until it has the priority that its children will inherit
    | win32con.CREATE_UNICODE_ENVIRONMENT
    | win32con.CREATE_NO_WINDOW  # With a hidden console of its own, it does not receive this process's Ctrl-C.
)
_OPEN_DEVICE: Final = 0x41
_OPEN_PIPE: Final = 0x09
_TEXT_MODE: Final = 0x80
"""The C runtime's flags for an inherited descriptor. Microsoft's sets the last on the standard streams in any case."""

_kernel32: Final = ctypes.WinDLL("kernel32", use_last_error=True)


class _StartupInfo(ctypes.Structure):
    """`STARTUPINFOEXW`."""

    _fields_ = (
        ("size", wintypes.DWORD),
        ("names", wintypes.LPWSTR * 3),
        ("window", wintypes.DWORD * 7),
        ("flags", wintypes.DWORD),
        ("show_window", wintypes.WORD),
        ("descriptors_size", wintypes.WORD),
        ("descriptors", ctypes.c_char_p),
        ("standard_handles", wintypes.HANDLE * 3),
        ("attributes", wintypes.LPVOID),
    )


class _ProcessInformation(ctypes.Structure):
    _fields_ = (
        ("process", wintypes.HANDLE),
        ("thread", wintypes.HANDLE),
        ("pid", wintypes.DWORD),
        ("thread_id", wintypes.DWORD),
    )


def is_too_long(argv: Sequence[str]) -> bool:
    """Returns whether a command exceeds `COMMAND_LINE_UNITS_MAX`."""
    return len(subprocess.list2cmdline(argv).encode("utf-16-le", "surrogatepass")) // 2 > COMMAND_LINE_UNITS_MAX


def create_process(
    job: JobObject, argv: Sequence[str], *, env: Mapping[str, str], folder: Path, descriptors: Sequence[int]
) -> int:
    """Starts a program, and returns its handle, which `wait_for_exit` closes. May raise `OSError`.

    Args:
        job: The job object that it runs in.
        argv: The program's path and its arguments.
        env: Its whole environment.
        folder: Its working directory.
        descriptors: The null device for its standard input, and pipes for its descriptors from 1 on.
    """
    with contextlib.ExitStack() as stack:
        handles = [stack.enter_context(_inheritable(descriptor)) for descriptor in descriptors]
        inherited = _descriptor_table(handles)
        startup = _StartupInfo(
            size=ctypes.sizeof(_StartupInfo),
            flags=win32con.STARTF_USESTDHANDLES,
            descriptors_size=len(inherited),
            descriptors=inherited,
            standard_handles=tuple(handles[:3]),
            attributes=stack.enter_context(_attribute_list({_HANDLE_LIST: handles, _JOB_LIST: [job.handle]})),
        )
        command_line = ctypes.create_unicode_buffer(subprocess.list2cmdline(argv))
        variables = ctypes.create_unicode_buffer("".join(f"{name}={value}\0" for name, value in env.items()) + "\0")
        created = _ProcessInformation()
        _check(
            _kernel32.CreateProcessW(
                argv[0],
                command_line,
                None,
                None,
                True,
                _FLAGS,
                variables,
                str(folder),
                ctypes.byref(startup),
                ctypes.byref(created),
            )
        )
    with as_os_error():
        try:
            if job.is_low_priority:
                win32process.SetPriorityClass(created.process, win32process.BELOW_NORMAL_PRIORITY_CLASS)
            win32process.ResumeThread(created.thread)
        finally:
            win32api.CloseHandle(created.thread)
    return int(created.process)


def wait_for_exit(process: int) -> int:
    """Blocks until a process has exited, closes its handle, and returns its exit status."""
    with as_os_error():
        try:
            win32event.WaitForSingleObject(process, win32event.INFINITE)
            return int(win32process.GetExitCodeProcess(process)) & 0xFFFFFFFF
        finally:
            win32api.CloseHandle(process)


@contextlib.contextmanager
def _inheritable(descriptor: int) -> Iterator[int]:
    own = win32api.GetCurrentProcess()
    with as_os_error():
        copy = win32api.DuplicateHandle(
            own, msvcrt.get_osfhandle(descriptor), own, 0, True, win32con.DUPLICATE_SAME_ACCESS
        )
    try:
        yield int(copy)
    finally:
        win32api.CloseHandle(copy)


def _descriptor_table(handles: Sequence[int]) -> bytes:
    """Returns what a C runtime reads its descriptors from: their number, a byte of flags for each, and the handles."""
    count = len(handles)
    standard = [_OPEN_DEVICE | _TEXT_MODE, _OPEN_PIPE | _TEXT_MODE, _OPEN_PIPE | _TEXT_MODE]
    flags = bytes(standard + [_OPEN_PIPE] * (count - len(standard)))
    return struct.pack("i", count) + flags + struct.pack(f"{count}P", *handles)


@contextlib.contextmanager
def _attribute_list(attributes: Mapping[int, Sequence[int]]) -> Iterator[int]:
    """Yields the address of a `PROC_THREAD_ATTRIBUTE_LIST` in which each attribute is a list of handles."""
    size = ctypes.c_size_t()
    _kernel32.InitializeProcThreadAttributeList(None, len(attributes), 0, ctypes.byref(size))  # fails with the size
    memory = ctypes.create_string_buffer(size.value)
    _check(_kernel32.InitializeProcThreadAttributeList(memory, len(attributes), 0, ctypes.byref(size)))
    # The list only points to these arrays.
    arrays = {name: (wintypes.HANDLE * len(handles))(*handles) for name, handles in attributes.items()}
    try:
        for name, array in arrays.items():
            length = ctypes.c_size_t(ctypes.sizeof(array))
            _check(_kernel32.UpdateProcThreadAttribute(memory, 0, ctypes.c_size_t(name), array, length, None, None))
        yield ctypes.addressof(memory)
    finally:
        _kernel32.DeleteProcThreadAttributeList(memory)


def _check(succeeded: int) -> None:
    if not succeeded:
        raise ctypes.WinError(ctypes.get_last_error())
