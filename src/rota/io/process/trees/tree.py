"""Walks, signals and kills process trees, including descendants that have left their process group with setsid."""

import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterator
from itertools import chain
from typing import Final, NoReturn

import psutil

SCANS_MAX: Final = 3
"""How often `kill_tree` scans a tree. Stopped processes cannot fork, so the second scan normally finds the last."""
KILL_RETRY_S: Final = 0.05
"""The longest wait for a killed process to exit before the remaining ones are killed again."""


def children_of(pid: int) -> list[int]:
    """Returns the ids of the direct children of a process, including zombies."""
    children: list[int] = []
    try:
        for thread in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{thread}/children", encoding="ascii") as file:
                children += map(int, file.read().split())
    except ProcessLookupError:
        pass  # It has exited, and its children have a new parent.
    except OSError:  # Not Linux, or a kernel built without these files.
        children = [child.pid for child in child_processes(pid)]
    return children


def child_processes(pid: int | None = None) -> list[psutil.Process]:
    """Returns the children of a process, by default this one. There are none if the process table is hidden."""
    try:
        return psutil.Process(pid).children()
    except psutil.Error, OSError:
        return []


def signal_group(group: int, number: signal.Signals) -> None:
    """Signals a process group, if it still exists."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(group, number)


def descendants(pid: int, list_children: Callable[[int], list[int]] = children_of) -> Iterator[int]:
    """Yields the ids of all descendants of a process, each before its own children are listed.

    The walk is lazy so that the caller can act on a process at once. A program that keeps forking and exiting lives
    under each id for less than a millisecond, which is too short to read the whole process table first.
    """
    pending = [pid]
    while pending:
        children = list_children(pending.pop())
        yield from children
        pending += children


def kill_tree(pid: int) -> None:
    """Kills a process, all its descendants and its process group."""
    try:
        os.kill(pid, 0)
    except ProcessLookupError, PermissionError:
        return
    # Stop every process first, so that none can fork between the scan and the kill.
    stopped: dict[int, None] = {}  # An ordered set: parents come before their children.
    for _ in range(SCANS_MAX):
        known = len(stopped)
        for member in chain([pid], descendants(pid)):
            _signal(member, signal.SIGSTOP)
            stopped[member] = None
        if len(stopped) == known:
            break
    for member in reversed(stopped):
        _signal(member, signal.SIGKILL)
    signal_group(pid, signal.SIGKILL)


def kill_own_tree() -> NoReturn:
    """Kills the descendants of this process, then its process group and so itself. The caller must lead its group."""
    for child in child_processes():
        kill_tree(child.pid)
    os.killpg(os.getpid(), signal.SIGKILL)
    os._exit(1)


def terminate_descendants() -> None:
    """Sends SIGTERM to every descendant of this process."""
    # List them first: the children of a process that exits move to another parent, and the walk would miss them.
    for pid in list(descendants(os.getpid())):
        _signal(pid, signal.SIGTERM)


def kill_descendants() -> None:
    """Sends SIGKILL to every descendant of this process. One that is being forked at that moment may be missed."""
    for pid in descendants(os.getpid()):
        _signal(pid, signal.SIGKILL)


def kill_and_reap_descendants() -> None:
    """Kills and reaps processes until this one has no children left.

    The caller must be a single-threaded subreaper, so that it adopts any descendant that one round misses.
    """
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD})
    try:
        while True:
            kill_descendants()
            if not reap_children():
                return
            if hasattr(signal, "sigtimedwait"):
                signal.sigtimedwait({signal.SIGCHLD}, KILL_RETRY_S)
            else:
                time.sleep(KILL_RETRY_S)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def reap_children() -> bool:
    """Reaps every child that has exited, and returns whether any children remain."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return False
    return True


def kill_orphans(*, keep: set[int]) -> list[int]:
    """Kills and reaps the children that this process has adopted, with their descendants.

    Args:
        keep: The ids of the children to leave alone, such as those that this process started itself.

    Returns:
        The ids of the adopted children that were still running.
    """
    running = []
    # Not `children_of`, which can skip a child while another thread reaps one of its siblings.
    for child in child_processes():
        if child.pid in keep:
            continue
        with contextlib.suppress(psutil.NoSuchProcess):
            if child.status() != psutil.STATUS_ZOMBIE:
                running.append(child.pid)
        kill_tree(child.pid)
        with contextlib.suppress(ChildProcessError):
            os.waitpid(child.pid, 0)
    return running


def _signal(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.kill(pid, number)
