"""The behaviour of simulated handlers. It depends only on the job's id and epoch, so that a history is repeatable."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from random import Random
from typing import Final, Literal

import rota
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, NewJob
from rota.queue.periodic import Declared
from rota.queue.retry import Fixed
from rota.worker.handlers.handler import Handler

Style = Literal["coroutine", "thread", "blocking"]
"""How a handler can be stopped: a coroutine at its next step, a thread when it checks, and a blocking one not
at all.
"""

KINDS: Final = {
    kind.name: kind
    for kind in (
        KindSettings("quick", limit=4, lease_s=10, heartbeat_s=2, retry=Fixed(1)),
        KindSettings("long", limit=3, lease_s=20, heartbeat_s=5, retry=Fixed(3)),
        KindSettings("thread", limit=2, lease_s=12, heartbeat_s=3, retry=Fixed(1), max_tries=5),
        KindSettings("short", limit=2, lease_s=2, heartbeat_s=0.5, retry=Fixed(0.5), max_tries=6),
    )
}

STALL_S: Final = 120.0
"""Longer than any lease plus all network delays."""


@dataclass(frozen=True, slots=True)
class Script:
    """One run of a handler.

    Attributes:
        style: How it can be stopped.
        pauses_s: The time before each of its steps.
        reports_progress: Whether each step reports progress to the worker.
        returned: Its return value.
        raises: Whether it raises instead of returning.
        follow_ups: The jobs that it enqueues on success.
    """

    style: Style
    pauses_s: tuple[float, ...]
    reports_progress: bool
    returned: object
    raises: bool
    follow_ups: tuple[NewJob, ...] = ()


@dataclass(frozen=True, slots=True)
class Program:
    """The application that the simulated workers run.

    Attributes:
        kinds: The kinds, by name.
        script_of: Returns the handler's behaviour for a claim.
        passes: The passes, by the name of their kind.
        handlers: Real handlers, for a worker that runs them instead of scripts.
    """

    kinds: Mapping[str, KindSettings]
    script_of: Callable[[ClaimedJob], Script]
    passes: Mapping[str, Declared] = field(default_factory=dict)
    handlers: Mapping[str, Handler] = field(default_factory=dict)


def script_of(job: ClaimedJob) -> Script:
    """Returns the handler's behaviour for this claim."""
    random = Random(f"{job.id} {job.lease.epoch}")
    kind = KINDS[job.kind]
    style: Style = "thread" if job.kind == "thread" else "coroutine"
    if style == "coroutine" and random.random() < 0.04:
        return Script(
            "blocking", (random.uniform(0.1, 2.5 * kind.lease_s),), reports_progress=False, returned=None, raises=False
        )
    if random.random() < 0.06:
        return Script(style, (STALL_S,), reports_progress=False, returned=None, raises=False)
    steps = random.choice((1, 1, 2, 5, 20))
    longest_s = min(kind.heartbeat_s, 8.0 if steps < 20 else 3.0)
    pauses_s = tuple(random.uniform(0, longest_s) for _ in range(steps))
    reports_progress = steps > 2 or random.random() < 0.5
    returned = random.choice(
        (
            None,
            {"n": 1},
            {"n": 2},
            None,
            rota.Retry(after_s=1.0),
            rota.Snooze(after_s=2.0),
            rota.Yield(),
            rota.GiveBack(),
            rota.Fail("no use"),
            rota.Cancelled(),
        )
    )
    return Script(style, pauses_s, reports_progress=reports_progress, returned=returned, raises=random.random() < 0.1)


PLAIN: Final = Program(KINDS, script_of)
