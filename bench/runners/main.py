"""Benchmarks the gateway and runners: runs the workloads in rounds, then prints a table and optionally writes JSON."""

import argparse
import asyncio
import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from bench import machine, rounds
from bench.machine import BackgroundLoad
from bench.queue.peers import NotInstalled
from bench.report import Line, Sample, Target
from bench.rounds import BACKGROUND_LOAD_MAX, Measurement, Rounds
from bench.runners import encoders, gate, peers, storm, workloads
from bench.server import Server, private_server
from rota.io.process.system.open_files import limit, raise_limit

WORKLOADS: Final = ("op", "assign", "gate", "encode", "crowd")
FILES_PER_RUNNER: Final = 2
LINES: Final = (
    Line(
        "op",
        "op round trip, p50 : bare HTTP and WebSocket echo",
        "op.rota",
        "op.echo",
        "ms",
        2,
        Target("op / bare HTTP and websocket echo", 4.0, below=True),
    ),
    Line("op", "the same : NATS, request and reply", "op.rota", "op.nats", "ms", 2),
    Line(
        "assign",
        "job creation to assignment, p50 : NOTIFY and a claim",
        "assign.rota",
        "assign.raw",
        "ms",
        2,
        Target("assign / NOTIFY and a claim", 5.0, below=True),
    ),
    Line(
        "gate",
        "CPU to check a command line : to start ffmpeg",
        "gate.rota",
        "gate.ffmpeg",
        "ms",
        3,
        Target("judging a command / starting ffmpeg", 0.1, below=True),
    ),
    *encoders.LINES,
    Line(
        "idle",
        "memory per idle runner : per bare WebSocket",
        "memory.rota",
        "memory.bare",
        "KiB",
        1,
        Target("memory of an idle runner / of a bare websocket", 3.0, below=True),
    ),
    Line(
        "idle",
        "heartbeats answered",
        "beats.answered",
        unit="of 1",
        digits=3,
        target=Target("heartbeats answered", 0.99, of_ratio=False),
    ),
    Line("idle", "slowest heartbeat reply", "beats.worst", unit="ms"),
    Line("idle", "gateway CPU", "beats.cpu", unit="ms/s", digits=1),
    Line(
        "cut",
        "leases lost when all connections drop",
        "cut.lost",
        unit="leases",
        target=Target("leases lost when all lines are cut (below)", 1.0, of_ratio=False, below=True),
    ),
    Line("cut", "time until all runners have reconnected", "cut.seconds", unit="s", digits=1),
    Line("cut", "connections refused by the rate limit", "cut.refused", unit="/runner", digits=2),
    Line("cut", "longest event loop lag of the gateway", "cut.lag", unit="ms"),
    Line(
        "kill",
        "leases lost when the gateway is killed",
        "kill.lost",
        unit="leases",
        target=Target("leases lost when the gateway is killed (below)", 1.0, of_ratio=False, below=True),
    ),
    Line("kill", "time until all runners have reached its replacement", "kill.seconds", unit="s", digits=1),
    Line("kill", "connections refused by the rate limit", "kill.refused", unit="/runner", digits=2),
    Line("kill", "longest event loop lag of the gateway", "kill.lag", unit="ms"),
)


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = rounds.make_parser(
        "runners",
        __doc__,
        WORKLOADS,
        rounds="number of rounds; crowd runs only once (default: 3)",
        peers="also run NATS, which is installed on first use",
    )
    parser.add_argument("--runners", type=int, metavar="N", help="runners in the crowd workload (default: 5,000)")
    parser.add_argument("--jobs", type=int, metavar="N", help="jobs that they hold (default: one per five runners)")
    options = rounds.parse_args(parser, args, WORKLOADS, 3)
    options.runners = options.runners or (50 if options.quick else 5000)
    options.jobs = min(options.runners, options.jobs or options.runners // 5)
    options.times = 30 if options.quick else 500
    options.frames = 3 if options.quick else 300
    options.idle_s = 3.0 if options.quick else storm.HEARTBEAT_INTERVAL_S
    return options


class Databases:
    """Creates a separate database for each measurement."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._count = 0

    async def fresh(self) -> str:
        """Creates an empty database and returns its connection string."""
        self._count += 1
        await self._server.run(f"CREATE DATABASE bench_{self._count}")
        return self._server.dsn(f"bench_{self._count}")


def plan(load: BackgroundLoad, databases: Databases, options: argparse.Namespace, *, first: bool) -> list[Measurement]:
    """Returns the measurements of one round, in order. The `crowd` workload runs in the first round only."""
    times: int = options.times

    async def with_load(work: Awaitable[list[Sample]]) -> list[Sample]:
        since = load.reading()
        samples = await work
        share = load.share(since)
        return [Sample(sample.key, sample.value, share) for sample in samples]

    async def check_argv() -> list[Sample]:
        return gate.measure(load, times)

    async def on_a_database(work: Callable[[str, int], Awaitable[list[Sample]]]) -> list[Sample]:
        return await with_load(work(await databases.fresh(), times))

    async def crowd() -> list[Sample]:
        dsn = await databases.fresh()
        return await storm.gateway(load, dsn, runners=options.runners, jobs=options.jobs, idle_s=options.idle_s)

    steps: dict[str, list[Measurement]] = {
        "op": [lambda: with_load(workloads.echoes(times)), lambda: on_a_database(workloads.ops)],
        "assign": [lambda: on_a_database(workloads.notifies), lambda: on_a_database(workloads.assigns)],
        "gate": [check_argv],
        "encode": [partial(encoders.measure, load, name, options.frames) for name in encoders.ENCODERS],
        "crowd": [lambda: storm.bare(load, runners=options.runners), crowd] if first else [],
    }
    if options.peers:
        steps["op"].append(lambda: peers.measure(load, times))
    return [step for name in WORKLOADS if name in options.workloads for step in steps[name]]


async def measure_all(server: Server, options: argparse.Namespace) -> Rounds:
    """Runs all rounds."""
    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=0.0 if options.quick else 10.0, patience_left_s=30.0)
    databases = Databases(server)
    results = Rounds(options.rounds, load)
    for number in range(1, options.rounds + 1):
        for measure in plan(load, databases, options, first=number == 1):
            await results.run(number, measure)
    return results


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    raise_limit()
    max_files = limit()
    if max_files is not None and "crowd" in options.workloads:
        options.runners = min(options.runners, max_files // FILES_PER_RUNNER)
        options.jobs = min(options.jobs, options.runners)
    try:
        if options.peers:
            peers.install()
    except NotInstalled as error:
        print(error, file=sys.stderr)
        return 1
    with private_server(None) as server:
        facts = machine.facts(server.folder)
        results = asyncio.run(measure_all(server, options))
    if options.json is not None:
        results.write(options.json, LINES, runners=options.runners, jobs=options.jobs, machine=facts)
    known = {sample.key for sample in results.samples}
    results.print_report([line for line in LINES if line.base is None or line.base in known])
    if "crowd" in options.workloads:
        print(f"Crowd: {options.runners:,} runners, of which {options.jobs:,} held a job during the reconnect storms.")
    return 1 if results.failures else 0
