"""Reaps the orphans that a child subreaper adopts, which would otherwise stay in the process table as zombies (Linux).

To wait for any child would take the exit status from `subprocess` or asyncio, so children that the process may have
started itself are left alone.
"""

import asyncio
import contextlib
import os
import sys
from collections.abc import Callable, Collection
from typing import Final

from rota.io.process.tree import children_of

REAP_EVERY_S: Final = 0.5
"""SIGCHLD belongs to the event loop, so a subreaper polls."""


async def reap_adopted(*, started: Callable[[], Collection[int]]) -> None:
    """Reaps orphans until cancelled, in a subreaper whose children have sessions of their own.

    Args:
        started: returns the children that this process has started, and waits for itself.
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
                # A child of this process is in its session or leads a new one. A daemon leads one too, so a leader is
                # reaped if nobody has waited for it since the last round.
                if session != os.getsid(0) and (session != pid or pid in seen):
                    os.waitpid(pid, os.WNOHANG)  # noqa: ASYNC222 - does not block
        seen = ended


def _ended_children() -> set[int]:
    if not _has_ended(os.P_ALL, 0):
        return set()
    return {pid for pid in children_of(os.getpid()) if _has_ended(os.P_PID, pid)}


def _has_ended(id_type: int, pid: int) -> bool:
    """Whether a child has ended; its exit status stays where it is."""
    try:
        return os.waitid(id_type, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
    except ChildProcessError:
        return False
