"""Forks a process that has imported a program, so that the copy behaves as if it had imported the program itself."""

import contextlib
import fcntl
import gc
import logging
import os
import random
import stat
import sys
import warnings
from collections.abc import Callable
from functools import cache, partial
from typing import Any, Final

CHOSEN_SEED_BITS: Final = 96
"""NumPy takes 128 bits from the system. A seed of at most this many was chosen by the program."""


def fork() -> int:
    """Like `os.fork`, but the copy gets its own random numbers and file positions. Check `why_unsafe` first."""
    repairs = _repairs()
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()
    positions = _read_positions()
    gc.freeze()  # A collection would otherwise copy the shared pages.
    if pid := plain_fork():
        return pid
    repairs = [*repairs, *(partial(_reopen, *position) for position in positions)]
    for repair in repairs:
        # An exception must not return into the parent's code.
        with contextlib.suppress(Exception):
            repair()
    return 0


def plain_fork() -> int:
    """Like `os.fork`, without the warning about threads, which `why_unsafe` judges one by one."""
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        return os.fork()


def open_descriptors() -> dict[int, str]:
    """Returns what each file descriptor refers to, except for the standard streams and their copies (Linux)."""
    found = {}
    for name in os.listdir("/proc/self/fd") if os.path.isdir("/proc/self/fd") else ():
        with contextlib.suppress(FileNotFoundError):
            found[int(name)] = os.readlink(f"/proc/self/fd/{name}")
    standard = {found.get(fd) for fd in range(3)}
    return {fd: target for fd, target in found.items() if target not in standard}


def _read_positions() -> list[tuple[int, int]]:
    positions = []
    for fd in open_descriptors():
        with contextlib.suppress(OSError):
            if stat.S_ISREG(os.fstat(fd).st_mode) and fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
                positions.append((fd, os.lseek(fd, 0, os.SEEK_CUR)))
    return positions


def _reopen(fd: int, position: int) -> None:
    own = os.open(f"/proc/self/fd/{fd}", os.O_RDONLY)
    os.lseek(own, position, os.SEEK_SET)
    os.dup2(own, fd, inheritable=os.get_inheritable(fd))
    os.close(own)


@cache
def _repairs() -> list[Callable[[], object]]:
    """Finds the objects that a fork must reset. Forks reuse the result, because the search writes to every object."""
    by_class: dict[type, Callable[[Any], object]] = {random.Random: random.Random.seed}
    if numpy := sys.modules.get("numpy.random"):
        by_class[numpy.BitGenerator] = _seed_numpy
    if handlers := sys.modules.get("logging.handlers"):
        by_class[handlers.BaseRotatingHandler] = _close_log_file
        by_class[handlers.BufferingHandler] = lambda handler: handler.buffer.clear()
    gc.unfreeze()
    objects = gc.get_objects()
    # Not `isinstance`, which would evaluate lazy proxies.
    classes = tuple(by_class)
    found = [one for one in objects if issubclass(type(one), classes) and type(one) is not random.SystemRandom]
    return [partial(repair, one) for one in found for base, repair in by_class.items() if isinstance(one, base)]


def _seed_numpy(generator: Any) -> None:
    # Before NumPy 1.25, a generator does not reveal its seed.
    if hasattr(generator, "seed_seq"):
        seed = getattr(generator.seed_seq, "entropy", None)
        if not isinstance(seed, int) or seed.bit_length() <= CHOSEN_SEED_BITS:
            return
    generator.state = type(generator)().state


def _close_log_file(handler: logging.StreamHandler[Any]) -> None:
    """Makes the handler open its file again, which another process may have rotated since the import."""
    if stream := handler.setStream(None):
        stream.close()
