"""Finds out whether the threads of a handler are doing something, or only wait for its parked step calls."""

import sys
import threading
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from types import FrameType
from typing import Final

from rota.io import private_api
from rota.steps.idle import Work
from rota.steps.io.task_activity import is_internal

_WAITING: Final = frozenset({"threading", "queue", "concurrent.futures._base", "concurrent.futures.thread"})
"""A thread whose innermost frame is in one of these modules waits for another thread."""

private_api.require(ThreadPoolExecutor, "_threads")


def started_threads(handler: int) -> dict[int, Work]:
    """Returns the threads in the variables of a plain handler, each with what it counts as if it is working."""
    threads: dict[int, Work] = {}
    for frame in _own_frames(handler):
        for value in list(frame.f_locals.values()):
            if issubclass(type(value), ThreadPoolExecutor):
                threads |= {thread.ident or 0: Work.BUSY for thread in list(value._threads)}
            elif issubclass(type(value), threading.Thread) and value.is_alive():
                threads[value.ident or 0] = Work.BACKGROUND
    return threads


def thread_work(threads: dict[int, Work], *, ignored: Collection[int]) -> Work:
    """Returns what the busiest of these threads is doing."""
    frames = sys._current_frames()
    return max((min(threads[one], _work(frames.get(one))) for one in threads if one not in ignored), default=Work.NONE)


def _work(frame: FrameType | None) -> Work:
    if frame is None or _module(frame) not in _WAITING:
        return Work.NONE if frame is None else Work.BUSY
    while frame is not None and _module(frame) in _WAITING:
        frame = frame.f_back
    # Rota waits in this way for a query or a command, and in a test for the event loop of a race.
    if frame is None or frame.f_code.co_name == "run_on_new_loop":
        return Work.NONE
    return Work.BUSY if is_internal(_module(frame)) else Work.UNSURE


def _own_frames(thread: int) -> Iterator[FrameType]:
    """Yields the frames of a handler's own code, which are between those of its host and those of a step call."""
    frame: FrameType | None = sys._getframe() if thread == threading.get_ident() else sys._current_frames().get(thread)
    while frame is not None and frame.f_code.co_name != "with_steps_sync":
        if not (_module(frame).startswith("rota.") or _module(frame) in _WAITING):
            yield frame
        frame = frame.f_back


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__", ""))
