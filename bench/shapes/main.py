"""Measures what a job costs in the shapes of load of a real application, each beside the same load in a plain shape."""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

import uvloop

from bench import machine, rounds
from bench.machine import BackgroundLoad
from bench.report import Line, Sample, Target
from bench.server import Server, private_server
from bench.shapes import drains, history, schedules, wake_fleet, wake_producers

PATIENCE_S: Final = 3.0

Measure = Callable[..., Awaitable[Mapping[str, float]]]
"""Takes the server and the keyword `quick`, and returns its values by name."""


@dataclass(frozen=True, slots=True)
class Workload:
    """The measurements of one shape by key, and the report's lines. A sample's key is `KEY.NAME`."""

    measures: Mapping[str, Measure]
    lines: Sequence[Line]


WORKLOADS: Final = {
    "snapshot": Workload(
        {
            "limited": partial(drains.drain, shape=drains.LIMITED),
            "limited.snapshot": partial(drains.drain, shape=replace(drains.LIMITED, snapshot=True)),
            "fair": partial(drains.drain, shape=drains.FAIR),
            "fair.snapshot": partial(drains.drain, shape=replace(drains.FAIR, snapshot=True)),
        },
        [
            *drains.lines("snapshot", "fleet_limit, old snapshot : none", "limited.snapshot", "limited"),
            *drains.lines("snapshot", "fair, old snapshot : none", "fair.snapshot", "fair"),
        ],
    ),
    "tenants": Workload(
        {
            "tenant": partial(drains.drain, shape=drains.ONE_TENANT),
            "tenants": partial(drains.drain, shape=replace(drains.ONE_TENANT, tomorrow=5000)),
        },
        drains.lines("tenants", "fair, 5,000 tenants due tomorrow : none", "tenants", "tenant"),
    ),
    "kinds": Workload(
        {
            "kind": partial(drains.drain, shape=drains.ONE_KIND),
            "kinds": partial(drains.drain, shape=drains.KINDS),
            "idle.kind": partial(drains.idle, shape=drains.ONE_KIND),
            "idle.kinds": partial(drains.idle, shape=drains.KINDS),
        },
        [
            *drains.lines("kinds", "200 kinds : one", "kinds", "kind"),
            Line(
                "kinds",
                "200 kinds : one, database CPU when idle",
                "idle.kinds.idle_ms",
                "idle.kind.idle_ms",
                "ms/s",
                digits=1,
                target=Target("idle kinds CPU", 2, below=True),
            ),
        ],
    ),
    "keys": Workload(
        {
            "plain": partial(drains.drain, shape=drains.ONE_KIND),
            "ordered": partial(drains.drain, shape=drains.Shape(order_keys=1000)),
            "blocked": partial(drains.drain, shape=drains.Shape(blocked=100_000)),
            "elsewhere": partial(drains.drain, shape=drains.Shape(elsewhere=100_000)),
        },
        [
            Line("keys", "1,000 order keys : none", "ordered.rate", "plain.rate", "/s", target=Target("ordered", 0.5)),
            Line(
                "keys",
                "the same, database CPU per job",
                "ordered.database_us",
                "plain.database_us",
                "µs",
                target=Target("ordered CPU", 3, below=True),
            ),
            *drains.lines("keys", "100,000 jobs behind one key : none", "blocked", "plain"),
            *drains.lines("keys", "100,000 jobs in another queue : none", "elsewhere", "plain"),
        ],
    ),
    "keys_snapshot": Workload(
        {
            "order": partial(drains.drain, shape=drains.ORDERED),
            "order.snapshot": partial(drains.drain, shape=replace(drains.ORDERED, snapshot=True)),
            "key_limit": partial(drains.drain, shape=drains.KEY_LIMITS),
            "key_limit.snapshot": partial(drains.drain, shape=replace(drains.KEY_LIMITS, snapshot=True)),
        },
        [
            *drains.lines("keys_snapshot", "order keys, old snapshot : none", "order.snapshot", "order"),
            *drains.lines("keys_snapshot", "key limits, old snapshot : none", "key_limit.snapshot", "key_limit"),
        ],
    ),
    "quota": Workload(
        {
            "no_quota": partial(drains.drain, shape=drains.ONE_LIMIT),
            "quota": partial(drains.drain, shape=replace(drains.ONE_LIMIT, quota=True)),
        },
        drains.lines("quota", "daily quota with 20,000 starts : none", "quota", "no_quota"),
    ),
    "paused": Workload(
        {
            "unpaused": partial(drains.drain, shape=drains.ONE_KIND),
            "paused.tenant": partial(drains.drain, shape=drains.Shape(paused=100_000)),
            "paused.queue": partial(drains.drain, shape=drains.Shape(paused=100_000, pause_scope="queue")),
        },
        [
            *drains.lines("paused", "100,000 jobs of a paused tenant : none", "paused.tenant", "unpaused"),
            *drains.lines("paused", "100,000 jobs of a paused queue : none", "paused.queue", "unpaused"),
        ],
    ),
    "schedules": Workload(
        {
            "schedules.none": partial(schedules.idle, schedules=0),
            "schedules.many": partial(schedules.idle, schedules=schedules.SCHEDULES),
        },
        schedules.LINES,
    ),
    "producers": Workload(
        {
            "producers.polling": partial(wake_producers.enqueue, listens=False),
            "producers.listening": partial(wake_producers.enqueue, listens=True),
        },
        wake_producers.LINES,
    ),
    "spare": Workload(
        {
            "spare.one": partial(wake_fleet.arrivals, workers=1),
            "spare.many": partial(wake_fleet.arrivals, workers=wake_fleet.WORKERS),
        },
        wake_fleet.LINES,
    ),
    "history": Workload(
        {
            "history.short": partial(history.list_jobs, jobs=history.JOBS),
            "history.long": partial(history.list_jobs, jobs=10 * history.JOBS),
        },
        history.LINES,
    ),
}


async def measure_round(server: Server, names: Sequence[str], results: rounds.Rounds, number: int, quick: bool) -> None:
    """Runs each measurement of these workloads once."""

    async def samples(key: str, measure: Measure) -> list[Sample]:
        since = results.load.reading()
        values = await measure(server, quick=quick)
        others = results.load.share(since)
        return [Sample(f"{key}.{name}", value, others) for name, value in values.items()]

    for name in names:
        for key, measure in WORKLOADS[name].measures.items():
            await results.run(number, partial(samples, key, measure))


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed, and 0 otherwise."""
    parser = rounds.make_parser("shapes", __doc__, list(WORKLOADS), rounds="number of rounds (default: 3)")
    parser.add_argument("--place", type=Path, metavar="FOLDER", help="where to put the database")
    options = rounds.parse_args(parser, args, list(WORKLOADS), 3)
    if sys.platform != "linux":
        print("not measured: this benchmark needs Linux", file=sys.stderr)
        return 1
    load = BackgroundLoad(rounds.BACKGROUND_LOAD_MAX, 0 if options.quick else PATIENCE_S)
    results = rounds.Rounds(options.rounds, load)
    lines = [line for name in options.workloads for line in WORKLOADS[name].lines]
    with private_server(options.place, max_connections="650") as server:
        for number in range(1, options.rounds + 1):
            with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
                runner.run(measure_round(server, options.workloads, results, number, options.quick))
        if options.json is not None:
            results.write(options.json, lines, machine=machine.facts(server.folder))
    results.print_report(lines)
    return 1 if results.failures else 0
