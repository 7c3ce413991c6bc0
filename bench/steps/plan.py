"""What is measured with which settings, and the lines and targets of the report."""

from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from bench.report import Line, Target
from bench.server import Server
from bench.steps import workloads
from bench.steps.systems import ABSURD, DBOS, ROTA, Setup, System

WORKLOADS: Final = (
    "throughput",
    "signal",
    "message",
    "stream",
    "length",
    "children",
    "semaphore",
    "loop",
    "sleeping",
    "plain",
    "release",
)
FLAT: Final = 1.25
"""A cost counts as flat if it grows by less than this factor at ten times the size."""


@dataclass(frozen=True, slots=True)
class Sizes:
    """The sizes of a run.

    Attributes:
        share: The share of its jobs that a drain gets.
        signals: How many signals, messages or stream items are timed.
        steps: The steps of a short job, and the turns of a short loop. A long one has ten times as many.
        children: The children of a small parent. A large one has ten times as many.
        bounded: The children of a small parent with a semaphore. A large one has three times as many.
        idle_s: How long an idle worker is measured. A worker has tasks that run once a minute.
    """

    share: float = 1.0
    signals: int = 120
    steps: int = 100
    children: int = 1000
    bounded: int = 200
    sleepers: int = 100_000
    idle_s: float = 60.0


QUICK: Final = Sizes(share=0.02, signals=10, steps=10, children=10, bounded=10, sleepers=100, idle_s=1.0)

DRAINS: Final = {
    "rota": (Setup(ROTA, workers=2, concurrency=100), 6000),
    "rota_default": (Setup(ROTA), 1000),
    "rota_thread": (Setup(ROTA, "thread"), 600),
    "rota_as_dbos": (Setup(ROTA, "thread", workers=2, concurrency=10), 800),
    "rota_as_absurd": (Setup(ROTA, workers=2, concurrency=20), 1500),
    "dbos": (Setup(DBOS, "thread", workers=2, concurrency=10, poll_s=0.05), 400),
    "dbos_wide": (Setup(DBOS, "thread", workers=2, concurrency=20, poll_s=0.1), 400),
    "absurd": (Setup(ABSURD, workers=2, concurrency=20, poll_s=0.01), 400),
    "absurd_thread": (Setup(ABSURD, "thread", workers=4, concurrency=1, poll_s=0.01), 400),
}
"""The setups that drain ten-step jobs, each with the number of jobs that gives it a few seconds of work.

`rota_as_dbos` and `rota_as_absurd` have that peer's processes, concurrency and type of function.
"""
WAITERS: Final = {
    "rota": Setup(ROTA),
    "dbos": Setup(DBOS, concurrency=1000),
    "absurd": Setup(ABSURD, "thread", concurrency=1, poll_s=0.001),
    "absurd_default": Setup(ABSURD, "thread", concurrency=1, poll_s=0.25),
}
"""A workflow that waits in DBOS keeps its place in the queue's concurrency. Absurd finds an event only by polling."""
STREAMERS: Final = {
    "rota": Setup(ROTA),
    "dbos": Setup(DBOS, "thread", notify_s=0.001),
    "dbos_default": Setup(DBOS, "thread"),
}
"""DBOS collects the notifications of streams for 10 ms, or for as little as 1 ms."""
SERIAL: Final = (
    Setup(ROTA, concurrency=1),
    Setup(DBOS, "thread", concurrency=1, poll_s=0.05),
    Setup(ABSURD, "thread", concurrency=1),
)
PLAIN: Final = {"plain": ("limit=2000", 2000, 50_000), "plain_alone": ("a commit per job", 100, 8000)}
"""For each kind without steps: its label, its limit, and its number of jobs."""


@dataclass(frozen=True, slots=True)
class Case:
    """One measurement. Its samples have the keys `WORKLOAD.NAME.FIGURE`. `once` limits it to the first round."""

    workload: str
    name: str
    system: System
    measure: Callable[[], Awaitable[workloads.Figures]]
    once: bool = False


def cases(server: Server, sizes: Sizes, older: Path, release: Path) -> Iterator[Case]:
    """Yields all measurements. `older` and `release` are the sources of the baselines of `plain` and `release`."""
    for name, (setup, jobs) in DRAINS.items():
        measure = partial(workloads.throughput, server, setup, round(jobs * sizes.share))
        yield Case("throughput", name, setup.system, measure)
    for name, setup in WAITERS.items():
        measure = partial(workloads.signal, server, setup, sizes.signals, min(1.0, sizes.idle_s))
        yield Case("signal", name, setup.system, measure, once=name == "absurd_default")
    for name in ("rota", "dbos"):
        yield Case(
            "message", name, WAITERS[name].system, partial(workloads.message, server, WAITERS[name], sizes.signals)
        )
    for name, setup in STREAMERS.items():
        yield Case("stream", name, setup.system, partial(workloads.stream, server, setup, sizes.signals))
    for setup in SERIAL:
        for size, jobs, steps in (("short", 10, sizes.steps), ("long", 1, 10 * sizes.steps)):
            measure = partial(workloads.length, server, setup, jobs, steps)
            yield Case("length", f"{setup.system.program}_{size}", setup.system, measure, once=setup.system != ROTA)
    wide = Setup(ROTA, concurrency=1000)
    for size, count in (("few", sizes.children), ("many", 10 * sizes.children)):
        yield Case("children", size, ROTA, partial(workloads.children, server, wide, count))
    for size, count in (("few", sizes.bounded), ("many", 3 * sizes.bounded)):
        yield Case("semaphore", size, ROTA, partial(workloads.semaphore, server, wide, count))
    for size, count in (("short", sizes.steps), ("long", 10 * sizes.steps)):
        yield Case("loop", size, ROTA, partial(workloads.loop, server, Setup(ROTA), count))
    for kind, (_, limit, jobs) in PLAIN.items():
        setup = Setup(ROTA, concurrency=limit)
        for name, each in ((kind, setup), (f"{kind}_older", replace(setup, source=older))):
            yield Case("plain", name, ROTA, partial(workloads.plain, server, each, kind, round(jobs * sizes.share)))
    yield from _release_cases(server, sizes, release)
    yield Case("sleeping", "rota", ROTA, partial(workloads.sleeping, wide, sizes.sleepers, sizes.idle_s), once=True)


def _release_cases(server: Server, sizes: Sizes, release: Path) -> Iterator[Case]:
    drains = {name: drain for name, drain in DRAINS.items() if name in ("rota", "rota_default", "rota_thread")}
    compared = {
        **{name: (workloads.throughput, setup, [round(jobs * sizes.share)]) for name, (setup, jobs) in drains.items()},
        "signal": (workloads.signal, WAITERS["rota"], [sizes.signals, 0.1]),
        "length": (workloads.length, SERIAL[0], [3, 10 * sizes.steps]),
        "children": (workloads.children, Setup(ROTA, concurrency=1000), [sizes.children]),
    }
    for name, (workload, setup, args) in compared.items():
        for suffix, source in (("", None), ("_before", release)):
            yield Case("release", name + suffix, ROTA, partial(workload, server, replace(setup, source=source), *args))


def _release_lines() -> Iterator[Line]:
    for name, label, figure, unit in (
        ("rota", "steps, 2 × 100 coroutines", "rate", "/s"),
        ("rota_default", "steps, 1 × 10 coroutines", "rate", "/s"),
        ("rota_thread", "steps, 1 × 10 plain functions", "rate", "/s"),
        ("signal", "signal to handler, p50", "p50", "ms"),
        ("length", "a step of a long job", "cost", "µs"),
        ("children", "a child", "cost", "µs"),
    ):
        keys = f"release.{name}.{figure}", f"release.{name}_before.{figure}"
        target = Target(f"{label} / 0.2.0", 1, below=figure != "rate")
        yield Line("release", f"{label} : 0.2.0", *keys, unit, 2 if unit == "ms" else 0, target)


def lines(sizes: Sizes) -> Iterator[Line]:
    """Yields the lines of the report. The keys with `best` stand for the best setup of any peer."""
    yield from _throughput_lines()
    yield from _release_lines()
    yield from _signal_lines()
    yield from _message_and_stream_lines()
    for setup in SERIAL:
        key, title = f"length.{setup.system.program}", setup.system.title
        label = f"{title}: a step of {10 * sizes.steps:,} : of {sizes.steps:,}"
        target = Target("cost per step, long / short job", FLAT, below=True) if setup.system == ROTA else None
        yield Line("length", label, f"{key}_long.cost", f"{key}_short.cost", "µs", target=target)
    label = f"a child of {10 * sizes.children:,} : of {sizes.children:,}"
    target = Target("cost per child, many / few", FLAT, below=True)
    yield Line("children", label, "children.many.cost", "children.few.cost", "µs", target=target)
    label = f"a child of {3 * sizes.bounded:,} : of {sizes.bounded:,}"
    target = Target("transactions per child behind a semaphore, many / few", FLAT, below=True)
    many, few = "semaphore.many", "semaphore.few"
    yield Line("semaphore", f"transactions for {label}", f"{many}.transactions", f"{few}.transactions", "", 1, target)
    yield Line("semaphore", f"time for {label}", f"{many}.cost", f"{few}.cost", "ms", 1)
    label = f"a turn of {10 * sizes.steps:,} : of {sizes.steps:,}"
    target = Target("cost per turn, long / short loop", 2, below=True)
    yield Line("loop", label, "loop.long.cost", "loop.short.cost", "ms", 1, target)
    for part in ("worker", "database"):
        label = f"{part}'s CPU with {sizes.sleepers:,} sleeping jobs : with one"
        target = Target(f"idle {part}'s CPU, many sleeping jobs / one", FLAT, below=True)
        yield Line("sleeping", label, f"sleeping.rota.{part}", f"sleeping.rota.base_{part}", "ms/s", 2, target)
    for kind, (label, _, _) in PLAIN.items():
        target = Target(f"jobs without steps, {label} / older Rota", 0.95)
        yield Line(
            "plain", f"no steps, {label} : older Rota", f"plain.{kind}.rate", f"plain.{kind}_older.rate", target=target
        )


def _throughput_lines() -> Iterator[Line]:
    for name, (setup, _) in DRAINS.items():
        style = "coroutines" if setup.style == "async" else "plain functions"
        settings, key = f"{setup.workers} × {setup.concurrency} {style}", f"throughput.{name}.rate"
        if setup.system == ROTA:
            target = Target("steps per second / best peer", 3) if name == "rota" else None
            yield Line("throughput", f"steps, {settings} : best peer", key, "throughput.best.rate", target=target)
        else:
            yield Line("throughput", f"the first : {setup.system.title}, {settings}", "throughput.rota.rate", key)
    for peer in ("dbos", "absurd"):
        label = f"steps : {DRAINS[peer][0].system.title}, with the same setup"
        yield Line("throughput", label, f"throughput.rota_as_{peer}.rate", f"throughput.{peer}.rate")


def _message_and_stream_lines() -> Iterator[Line]:
    for workload, what in (("message", "message to handler"), ("stream", "item to reader")):
        target = Target(f"{what}, p50 / DBOS", 1, below=True)
        yield Line(workload, f"{what}, p50 : DBOS", f"{workload}.rota.p50", f"{workload}.best.p50", "ms", 2, target)
        yield Line(workload, "p99 : DBOS", f"{workload}.rota.p99", f"{workload}.dbos.p99", "ms", 2)
    yield Line("stream", "p50 : DBOS with its defaults", "stream.rota.p50", "stream.dbos_default.p50", "ms", 2)


def _signal_lines() -> Iterator[Line]:
    target = Target("signal to handler, p50 / best peer", 1, below=True)
    yield Line("signal", "signal to handler, p50 : best peer", "signal.rota.p50", "signal.best.p50", "ms", 2, target)
    for figure, label, unit in (("p50", "p50", "ms"), ("p99", "p99", "ms"), ("idle", "CPU while jobs wait", "ms/s")):
        for name, setup in WAITERS.items():
            if setup.system != ROTA:
                peer = f"Absurd, polling every {1000 * setup.poll_s:g} ms" if setup.system == ABSURD else "DBOS"
                yield Line("signal", f"{label} : {peer}", f"signal.rota.{figure}", f"signal.{name}.{figure}", unit, 2)
