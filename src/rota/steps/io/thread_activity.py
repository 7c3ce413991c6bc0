"""Finds out whether the threads of a handler are doing something, or only wait for its parked step calls."""

import math
import sys
import threading
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from types import FrameType
from typing import Final

from rota.io import private_api
from rota.steps.io.task_activity import BACKGROUND_S, UNCERTAIN_S, is_internal

_WAITING: Final = frozenset({"threading", "queue", "concurrent.futures._base", "concurrent.futures.thread"})
"""A thread whose innermost frame is in one of these modules waits for another thread."""

private_api.require(ThreadPoolExecutor, "_threads")


def started_threads(handler: int) -> dict[int, float]:
    """Returns the threads in the variables of a plain handler, each with how long a suspension waits for its work."""
    threads: dict[int, float] = {}
    for frame in _own_frames(handler):
        for value in list(frame.f_locals.values()):
            if issubclass(type(value), ThreadPoolExecutor):
                threads |= {thread.ident or 0: math.inf for thread in list(value._threads)}
            elif issubclass(type(value), threading.Thread) and value.is_alive():
                threads[value.ident or 0] = BACKGROUND_S
    return threads


def thread_patience_s(threads: dict[int, float], *, ignored: Collection[int]) -> float:
    """Returns how long to wait for those of these threads that are working."""
    frames = sys._current_frames()
    return max((min(threads[one], _patience_s(frames.get(one))) for one in threads if one not in ignored), default=0.0)


def _patience_s(frame: FrameType | None) -> float:
    if frame is None or _module(frame) not in _WAITING:
        return 0.0 if frame is None else math.inf
    while frame is not None and _module(frame) in _WAITING:
        frame = frame.f_back
    # Rota waits in this way for a query or a command, and in a test for the event loop of a race.
    if frame is None or frame.f_code.co_name == "run_on_new_loop":
        return 0.0
    return math.inf if is_internal(_module(frame)) else UNCERTAIN_S


def _own_frames(thread: int) -> Iterator[FrameType]:
    """Yields the frames of a handler's own code, which are between those of its host and those of a step call."""
    frame: FrameType | None = sys._getframe() if thread == threading.get_ident() else sys._current_frames().get(thread)
    while frame is not None and frame.f_code.co_name != "with_steps_sync":
        if not (_module(frame).startswith("rota.") or _module(frame) in _WAITING):
            yield frame
        frame = frame.f_back


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__", ""))
