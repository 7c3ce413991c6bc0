"""Runs a Celery program on Redis, Rota and PGMQ, with the servers 1 ms away and a flush that takes 2 ms."""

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
from bench.hosted import servers, systems
from bench.hosted.deployment import COMMANDS, CURRENT, Deployment, source_of
from bench.machine import BackgroundLoad
from bench.queue.peers import NotInstalled
from bench.report import Line, NotMeasured, Sample, Target

JOBS: Final = {"backlog": 1000, "sleeping": 250, "get": 60, "chain": 60}
WITH_RESULTS: Final = frozenset({"get", "chain"})
SLEEP_S: Final = 0.02
FEW_JOBS: Final = 30
"""The size of a warm-up, and of each workload with --quick."""
MEASURES: Final = {
    "batch": ("sending a group in a batch", 0.8),
    "get": ("delay().get()", 0.5),
    "chain": ("a chain", 0.5),
    "backlog": ("a backlog of empty tasks", None),
    "sleeping": ("a backlog of 20 ms tasks", None),
}


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid. `names` has the system and the version of each deployment."""
    parser = rounds.make_parser("hosted", __doc__, list(JOBS), rounds="number of rounds (default: 5)")
    add = parser.add_argument
    add("--systems", nargs="+", choices=systems.SYSTEMS, help="default: all, or celery_worker with --quick")
    add("--results", action="store_true", help="use a result backend in all workloads")
    add("--against", metavar="RELEASE", help="also measure this release (0.5.0 or later) or commit")
    options = rounds.parse_args(parser, args, list(JOBS), 5)
    options.names = {}
    for system in options.systems or (["celery_worker"] if options.quick else systems.SYSTEMS):
        options.names[system] = system, CURRENT
        if options.against and system in COMMANDS:
            options.names[f"{system}@{options.against}"] = system, options.against
    return options


async def rates(deployment: Deployment, workload: str, jobs: int) -> Mapping[str, float]:
    """Runs a workload once, and returns the tasks per second of its measures."""
    if workload in WITH_RESULTS:
        # An idle process closes connections, and these calls reopen them.
        await deployment.call(workload, FEW_JOBS)
        return {workload: await deployment.call(workload, jobs)}
    sent, drained = await deployment.call("drain", jobs, SLEEP_S if workload == "sleeping" else 0)
    return {"batch": sent, workload: drained} if workload == "backlog" else {workload: drained}


async def measure_all(folder: Path, options: argparse.Namespace, results: rounds.Rounds) -> None:
    """Runs all rounds without a result backend, and then all with one. Every other round is in reverse order."""
    sources = {version: source_of(version, folder) for version in {CURRENT, options.against or CURRENT}}
    deployments: dict[str, Deployment] = {}

    async def measure(name: str, workload: str) -> list[Sample]:
        since = results.load.reading()
        values = await rates(deployments[name], workload, FEW_JOBS if options.quick else JOBS[workload])
        others = results.load.share(since)
        return [Sample(f"{key}.{name}", value, others) for key, value in values.items()]

    for has_results in (False, True):
        workloads = [one for one in options.workloads if (options.results or one in WITH_RESULTS) == has_results]
        if not workloads:
            continue
        async with contextlib.AsyncExitStack() as stack:
            for name, (system, version) in options.names.items():
                print(f"Starting {name} …", file=sys.stderr)
                deployments[name] = await systems.start(
                    stack, system, folder=folder, source=sources[version], has_results=has_results
                )
                await deployments[name].call("burst", FEW_JOBS, SLEEP_S)
            for number, workload in itertools.product(range(1, options.rounds + 1), workloads):
                for name in options.names if number % 2 else reversed(options.names):
                    await results.run(number, partial(measure, name, workload))


def lines(names: Sequence[str]) -> Iterator[Line]:
    """Yields the lines of the report, which compare each system with Redis."""
    for (key, (label, bound)), name in itertools.product(MEASURES.items(), names):
        if name != "redis":
            target = Target(f"{key}.{name}", bound) if bound and name in COMMANDS else None
            yield Line(label, f"{name} : redis", f"{key}.{name}", f"{key}.redis", target=target)


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    results = rounds.Rounds(options.rounds, BackgroundLoad(rounds.BACKGROUND_LOAD_MAX, patience_s=0))
    report, latencies = list(lines(options.names)), {}
    with tempfile.TemporaryDirectory(prefix="rota-bench-") as name:
        folder = Path(name)
        folder.chmod(0o711)  # The server may run as another user.
        try:
            with servers.postgres(folder) as dsn:
                latencies = servers.latencies_ms(dsn)
            print(f"A read takes {latencies['read']:.1f} ms, and a commit {latencies['commit']:.1f} ms.")
            asyncio.run(measure_all(folder, options, results))
        except (NotInstalled, NotMeasured) as error:
            results.failures.append(str(error))
        if options.json is not None:
            results.write(options.json, report, machine=machine.facts(folder), latencies_ms=latencies)
    results.print_report(report)
    return 1 if results.failures else 0
