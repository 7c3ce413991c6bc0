"""Reaps the orphans that a subreaper adopts, which would otherwise stay in the process table as zombies (Linux).

Waiting for any child would steal exit statuses from `subprocess` and asyncio, so children that the process may have
started itself are left alone.
"""

import asyncio
import contextlib
import os
import sys
from collections.abc import Callable, Collection
from typing import Final

from rota.io.process.trees.tree import children_of

REAP_EVERY_S: Final = 0.5
"""The polling interval. SIGCHLD cannot be used, because it belongs to the event loop."""


async def reap_adopted(*, started: Callable[[], Collection[int]]) -> None:
    """Reaps orphans until cancelled. The subreaper's own children must run in sessions of their own.

    Args:
        started: Returns the children that this process started and waits for itself.
    """
    if sys.platform != "linux":
        return
    seen: set[int] = set()
    while True:
        await asyncio.sleep(REAP_EVERY_S)
        ended = _ended_children().difference(started())
        for pid in ended:
            with contextlib.suppress(ChildProcessError, ProcessLookupError):
                session = os.getsid(pid)
                # A child started by this process is in its session or leads a new one. An orphaned daemon leads one
                # too, so a session leader is reaped only if it is still a zombie in the next round.
                if session != os.getsid(0) and (session != pid or pid in seen):
                    os.waitpid(pid, os.WNOHANG)  # noqa: ASYNC222 - does not block
        seen = ended


def _ended_children() -> set[int]:
    if not _has_ended(os.P_ALL, 0):
        return set()
    return {pid for pid in children_of(os.getpid()) if _has_ended(os.P_PID, pid)}


def _has_ended(id_type: int, pid: int) -> bool:
    """Returns whether a child has exited, without reaping it."""
    try:
        return os.waitid(id_type, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
    except ChildProcessError:
        return False
