"""The rules for an *idle* run, whose step calls all wait while it stays in memory.

Such a run gives up its slot, and its timeout is paused. Rota cannot know whether the handler still works outside steps,
so a run that must leave the memory is *evicted*: it is suspended, and also replayed after a delay in case it was
working. Each replay without a new step may stay longer, so that such work ends, and comes later, so that it costs less.
"""

import math
from collections.abc import Callable
from enum import IntEnum, auto
from random import Random
from typing import Final

from msgspec import Struct

IDLE_AFTER_S: Final = 0.2
"""How long a run that may be working keeps its slot."""
TEST_PATIENCE_S: Final = 5.0
"""How long an idle run stays in a test, which waits for it. It is not replayed for that."""
HOLD_S: Final = 60.0
"""A run stays in memory for an `asyncio` timeout of up to this length."""
BRIEF_HOLD_S: Final = 2.0
"""The same at a join, whose jobs may need its share of a global limit, and in a test, which runs one job at a time."""
LINGER_CALLS: Final = 100
"""After this many outcomes, a replay costs more than the next turn of a conversation."""
LINGER_S: Final = 5.0
"""For how long such a run keeps waiting in memory, from its first wait. A pause of its tenant takes that long."""
_REPLAYS_MAX: Final = 8


class Work(IntEnum):
    """What a task or thread of a handler is doing outside steps. The highest value stands for the whole handler."""

    NONE = auto()
    """It certainly waits only for parked step calls."""
    UNSURE = auto()
    """It seems to wait for another branch, although something outside the handler could wake it."""
    BACKGROUND = auto()
    """It may be working, but nothing awaits it and it has called no step. An example is a heartbeat."""
    BESIDE_HANDLER = auto()
    """It may be working, in a `TaskGroup` whose block is parked at a step call."""
    BUSY = auto()
    """It may be working, and the handler needs it."""


QUIET_S: Final = {
    Work.NONE: 0.0,
    Work.UNSURE: 0.0,
    Work.BACKGROUND: 1.0,
    Work.BESIDE_HANDLER: 30.0,
    Work.BUSY: math.inf,
}
"""How long a suspension waits for such work."""


class Idle(Struct, frozen=True, tag=True):
    """A run's report that it is idle. The reply comes when it has something to do.

    Attributes:
        names: The steps at which it waits.
        replays: How many runs in a row, up to this one, have stored no step.
        patience_s: How long it may be idle before an eviction. It is 0 if it stays only to save a replay.
        has_timers: Whether the handler is inside an `asyncio` timeout, which an eviction would restart.
        has_threads: Whether a call blocks a thread.
        must_stay: Whether a suspension would fail the job.
    """

    names: tuple[str, ...]
    replays: int
    patience_s: float
    has_timers: bool = False
    has_threads: bool = False
    must_stay: bool = False


class Resume(Struct, frozen=True, tag=True):
    """An idle run's request for a slot. With `after_event`, its timeout starts again, as it does after a suspension."""

    after_event: bool


class Evict(Struct, frozen=True):
    """The reply that a run must be suspended, and replayed after `replay_in_s` even without an event."""

    replay_in_s: float | None


Reply = Callable[[Evict | None], None]


def patience_s(replays: int) -> float:
    """Returns the time that an idle run gets for its work outside steps, whatever else needs its place."""
    return 4.0 ** min(replays, _REPLAYS_MAX)


def quiet_needed_s(work: Work, replays: int) -> float:
    """Returns when a run is suspended. Unless it certainly does nothing, each replay gets more time."""
    return max(QUIET_S[work], patience_s(replays)) if work is not Work.NONE and replays else QUIET_S[work]


def patience_in_test_s(report: Idle) -> float:
    """Returns how long an idle run stays in a test."""
    return min(max(TEST_PATIENCE_S, report.patience_s), HOLD_S) if report.has_timers else TEST_PATIENCE_S


def replay_patience_s(longest_run_s: float) -> float:
    """Returns how long a replay that may be working gets to make a stored call, which new code may have removed."""
    return 30 + 2 * longest_run_s


def replay_in_s(replays: int, *, idle_s: float, random: Random) -> float:
    """Returns the delay after the eviction of a run that has been idle for `idle_s`."""
    return max(15 * 6.0 ** min(replays, _REPLAYS_MAX), 10 * idle_s) * random.uniform(0.5, 1.5)
