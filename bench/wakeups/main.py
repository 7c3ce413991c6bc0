"""Compares PostgreSQL's CPU time for a job, and its start latency, between a small and a large fleet of workers."""

import argparse
import asyncio
import contextlib
import itertools
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from bench import machine, rounds
from bench.hosted.deployment import COMMANDS, CURRENT, ON_ROTA, Deployment, source_of
from bench.machine import BackgroundLoad
from bench.report import Line, NotMeasured, Sample, Target, quantile
from bench.server import private_server
from bench.wakeups.fleet import Fleet

CONCURRENCY: Final = 2
WARM_UP_JOBS: Final = 20
"""For each worker. They sleep, so that all workers take some and prepare their statements."""
WARM_UP_SLEEP_S: Final = 0.2
MEASURES: Final = {
    "job_ms": ("PostgreSQL's CPU per job", "ms"),
    "idle_ms": ("PostgreSQL's CPU per idle worker", "ms/s"),
    "start_p50": ("start, median", "ms"),
    "start_p99": ("start, p99 of all rounds", "ms"),
    "connections": ("connections per worker before any job", ""),
    "connections_after": ("connections at the end, with the sender's", ""),
}


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = rounds.make_parser("wakeups", __doc__, list(COMMANDS), rounds="number of rounds (default: 5)")
    add = parser.add_argument
    add("--workers", type=int, nargs=2, metavar="N", help="the sizes of the two fleets (default: 2 16)")
    add("--seconds", type=float, help="how long each fleet gets jobs in a round (default: 5)")
    add("--against", metavar="RELEASE", help="also measure this release (0.5.0 or later) or commit")
    options = rounds.parse_args(parser, args, list(COMMANDS), 5)
    options.workers = options.workers or ((1, 2) if options.quick else (2, 16))
    options.seconds = options.seconds or (1 if options.quick else 5)
    options.versions = [CURRENT, options.against] if options.against else [CURRENT]
    if not (0 < options.workers[0] < options.workers[1] and 1 <= options.seconds <= 60):
        parser.error("--workers needs two rising positive numbers, and --seconds must be between 1 and 60")
    return options


async def measure(
    command: str, sources: Mapping[str, Path], options: argparse.Namespace, results: rounds.Rounds
) -> None:
    """Starts the fleets of one worker command, which then take turns."""
    fleets: dict[str, Fleet] = {}

    async def one_round(key: str, number: int) -> list[Sample]:
        since = results.load.reading()
        values = await fleets[key].measure(options.seconds, seed=number)
        others = results.load.share(since)
        return [Sample(f"{key}.{name}", value, others) for name, value in values.items()]

    async with contextlib.AsyncExitStack() as stack:
        for size, version in itertools.product(options.workers, sources):
            key = f"{command}.{version}.{size}"
            print(f"Starting {key} …", file=sys.stderr)
            server = stack.enter_context(private_server(None, shared_buffers="128MB", max_connections=str(20 * size)))
            deployment = Deployment(server.folder, ON_ROTA, dsn=server.dsn(), source=sources[version])
            await stack.enter_async_context(deployment)
            await deployment.run("rota migrate up")
            await deployment.start(command, workers=size, concurrency=CONCURRENCY)
            fleets[key] = Fleet(server, deployment, size)
        await asyncio.sleep(options.seconds)
        for key, fleet in fleets.items():
            results.samples.append(Sample(f"{key}.connections", await fleet.connections() / fleet.workers))
            await fleet.deployment.call("burst", WARM_UP_JOBS * fleet.workers, WARM_UP_SLEEP_S)
        await asyncio.sleep(1)
        for fleet in fleets.values():
            fleet.begin_idle()
        await asyncio.sleep(options.seconds)
        for number, key in itertools.product(range(1, options.rounds + 1), fleets):
            await results.run(number, partial(one_round, key, number))
            if results.failures:
                return
        for key, fleet in fleets.items():
            results.samples.append(Sample(f"{key}.start_p99", quantile(fleet.latencies_ms, 0.99)))
            results.samples.append(Sample(f"{key}.connections_after", await fleet.connections()))


def lines(options: argparse.Namespace) -> Iterator[Line]:
    """Yields the lines of the report, which compare the large fleet with the small one."""
    small, large = options.workers
    for command, name, version in itertools.product(options.workloads, MEASURES, options.versions):
        label, unit = MEASURES[name]
        key, base = (f"{command}.{version}.{size}.{name}" for size in (large, small))
        target = Target(command, 1.5, below=True) if (name, version) == ("job_ms", CURRENT) else None
        yield Line(f"{command}, {version}", f"{label}, {large} : {small}", key, base, unit, 1, target)


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    if sys.platform != "linux":
        print("not measured: this benchmark needs Linux", file=sys.stderr)
        return 1
    results = rounds.Rounds(options.rounds, BackgroundLoad(rounds.BACKGROUND_LOAD_MAX, patience_s=0))
    with tempfile.TemporaryDirectory(prefix="rota-bench-") as folder:
        try:
            sources = {version: source_of(version, Path(folder)) for version in options.versions}
            for command in options.workloads:
                asyncio.run(measure(command, sources, options, results))
        except NotMeasured as error:
            results.failures.append(str(error))
        if options.json is not None:
            results.write(options.json, list(lines(options)), machine=machine.facts(Path(folder)))
    results.print_report(list(lines(options)))
    return 1 if results.failures else 0
