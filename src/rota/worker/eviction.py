"""Decides when a worker suspends an idle run. `rota.steps.idle` explains the terms."""

from random import Random
from typing import Final

from msgspec import Struct

from rota.steps import idle
from rota.steps.idle import Evict, Idle

COROUTINES_MAX: Final = 1000
"""The most idle coroutines without a slot in one worker."""
THREADS_MAX: Final = 20
"""The same for the runs that keep a thread or a child process."""
SLOT_WAIT_S: Final = 5.0
"""How long a run waits for a slot before it returns to the queue. It may hold a lock that the running jobs need."""
ROOM_WAIT_S: Final = 0.5
"""How long a run beyond those numbers keeps the last slot. The runs that have had their time make room meanwhile."""
STOPPING_S: Final = 2.0
"""How long a run may be idle in a worker that takes no new work."""


class Situation(Struct, kw_only=True):
    """What the worker knows about an idle run.

    Attributes:
        is_overdue: Whether it would have stalled or timed out by now. Healthy work outside steps has ended then.
        is_in_the_way: Whether another job needs something that it holds.
        lacks_room: Whether it keeps its slot, because too many runs are without one.
        is_stopping: Whether the worker takes no new work.
        is_suspect: Whether it has one of the few places for the jobs of a crashed worker.
        in_test: Whether a test waits for it.
    """

    idle_s: float
    is_overdue: bool = False
    is_in_the_way: bool = False
    lacks_room: bool = False
    is_stopping: bool = False
    is_suspect: bool = False
    in_test: bool = False


def eviction_of(report: Idle, run: Situation, random: Random) -> Evict | None:
    """Returns the eviction of an idle run, or None if it may stay."""
    if report.must_stay:
        return None
    if not report.patience_s:
        return Evict(None) if run.is_in_the_way or run.is_stopping or run.is_suspect or run.in_test else None
    if run.in_test:
        return Evict(None) if run.idle_s >= idle.patience_in_test_s(report) else None
    if run.is_suspect or (run.is_stopping and run.idle_s >= STOPPING_S):
        return Evict(0.0)
    patience_s = ROOM_WAIT_S if run.lacks_room and not report.has_timers else report.patience_s
    if run.idle_s >= patience_s and (run.is_in_the_way or (run.is_overdue and not report.has_timers)):
        return Evict(idle.replay_in_s(report.replays, idle_s=run.idle_s, random=random))
    return None


def slot_wait_s(report: Idle) -> float:
    """Returns how long a run waits for a slot. One that must stay then exceeds the limit."""
    return max(idle.HOLD_S if report.must_stay else SLOT_WAIT_S, report.patience_s)
