"""Writes out the files that the program holds open, before a fork copies their buffers or an exit drops them."""

import contextlib
import ctypes
import io
import os
import stat
import sys
import weakref
from collections.abc import Iterable
from typing import Any, Final

from rota.io.at_fork import after_fork_in_child
from rota.io.process.forks.live_objects import instances_of

_BUFFERED: Final = (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)
_CLOSED_AT_EXIT: Final = {
    "zipfile": "ZipFile",
    "tarfile": "TarFile",
    "gzip": "GzipFile",
    "bz2": "BZ2File",
    "lzma": "LZMAFile",
    "compression.zstd": "ZstdFile",
    "tempfile": "_TemporaryFileWrapper",
}
"""The classes of files that only `close` completes or deletes, by module. An archive precedes its compression."""
_C_FLUSH: Final = ctypes.CDLL(None).fflush

_known: Final[weakref.WeakSet[Any]] = weakref.WeakSet()
_inherited: Final[weakref.WeakSet[Any]] = weakref.WeakSet()
after_fork_in_child(lambda: _inherited.update(_known))


def classes() -> tuple[type, ...]:
    """Returns the classes whose instances `remember` needs."""
    return (*_BUFFERED, *_closed_at_exit())


def find(*, frozen: bool) -> None:
    """Searches for open files. See `instances_of` for `frozen`."""
    remember(instances_of(*classes(), frozen=frozen))


def remember(objects: Iterable[Any]) -> None:
    """Remembers those of the objects that write to a regular file. A flush of a pipe or a socket could block."""
    wanted = classes()
    for one in objects:
        with contextlib.suppress(Exception):  # It is closed, or in memory.
            if isinstance(one, wanted):
                file: Any = one if hasattr(one, "fileno") else vars(one).get("fp") or vars(one)["fileobj"]
                if file.writable() and stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                    _known.add(one)


def flush() -> None:
    """Flushes the files that have been found. It is cheap enough to follow each job."""
    for file in list(_known) if _known else ():
        with contextlib.suppress(Exception):
            if isinstance(file, _BUFFERED):
                file.flush()


def flush_native() -> None:
    """Flushes the files of C libraries."""
    _C_FLUSH(None)


def has_unfinished() -> bool:
    """Returns whether a file such as an archive is open, which only one process can complete."""
    return any(not isinstance(file, _BUFFERED) for file in _known)


def descriptors() -> set[int]:
    """Returns the descriptors of the files that have been found."""
    found = set()
    for file in list(_known):
        with contextlib.suppress(Exception):
            found.add(file.fileno())
    return found


def finish() -> None:
    """Flushes all files, and completes the archives and deletes the temporary files that this process has opened."""
    flush()
    for base in _closed_at_exit():
        for file in list(_known):
            with contextlib.suppress(Exception):
                if issubclass(type(file), base) and file not in _inherited:
                    file.close()
    flush()
    flush_native()


def _closed_at_exit() -> list[type]:
    found = (getattr(sys.modules.get(module), name, None) for module, name in _CLOSED_AT_EXIT.items())
    return [one for one in found if isinstance(one, type)]
