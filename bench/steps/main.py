"""Benchmarks durable steps beside DBOS and Absurd: runs the workloads in rounds, then prints a table."""

import argparse
import asyncio
import sys
from collections.abc import Sequence
from dataclasses import asdict
from functools import partial
from typing import Final

from bench import machine, report, rounds
from bench.machine import BackgroundLoad
from bench.queue.peers import NotInstalled
from bench.report import NotMeasured, Sample
from bench.rounds import BACKGROUND_LOAD_MAX, Rounds
from bench.server import private_server
from bench.steps import plan
from bench.steps.plan import WORKLOADS, Case
from bench.steps.systems import PEERS, ROTA, install_peers
from bench.upgrade.deployment import RELEASES, extract_release

BEFORE_STEPS: Final = "2d4f5672c7ad724005766c4cd7e66a98a918b4ff"
"""The last commit without steps."""
LATENCIES: Final = ("signal", "message", "stream")


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = rounds.make_parser(
        "steps",
        __doc__,
        WORKLOADS,
        rounds="number of rounds (default: 3)",
        peers="also run DBOS and Absurd (the default, except with --quick or --systems)",
    )
    names = (ROTA.program, *PEERS)
    add = parser.add_argument
    add("--only", nargs="+", choices=WORKLOADS, metavar="WORKLOAD", help="run only these workloads")
    add("--systems", nargs="+", choices=names, metavar="NAME", help=f"run only some of {' '.join(names)}")
    add("--older", default=BEFORE_STEPS, metavar="COMMIT", help="the baseline of `plain` (default: before steps)")
    options = rounds.parse_args(parser, args, WORKLOADS, 3)
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    options.workloads = options.only or options.workloads
    has_peers = options.peers or not (options.quick or options.systems)
    options.systems = {*(options.systems or [ROTA.program]), *(PEERS if has_peers else ())}
    return options


async def measure(case: Case, load: BackgroundLoad) -> list[Sample]:
    """Runs one measurement and returns its samples."""
    since, key = load.reading(), f"{case.workload}.{case.name}"
    try:
        figures = await case.measure()
    except NotMeasured as error:
        raise NotMeasured(f"{key}: {error}") from None
    others = load.share(since)
    return [Sample(f"{key}.{name}", value, others) for name, value in figures.items()]


async def measure_all(cases: Sequence[Case], count: int, load: BackgroundLoad) -> Rounds:
    """Runs all rounds, every other one in reverse order, and adds the best results of the peers."""
    results = Rounds(count, load)
    for number in range(1, count + 1):
        for case in cases if number % 2 else reversed(cases):
            if number == 1 or not case.once:
                await results.run(number, partial(measure, case, load))
    for workload, figure, lowest in (("throughput", "rate", False), *((name, "p50", True) for name in LATENCIES)):
        keys = [f"{workload}.{case.name}.{figure}" for case in cases if case.system != ROTA]
        results.samples += report.best(results.samples, keys, name=f"{workload}.best.{figure}", lowest=lowest)
    return results


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    sizes = plan.QUICK if options.quick else plan.Sizes()
    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=0.0 if options.quick else 10.0, patience_left_s=60.0)
    with private_server(None) as server:
        older, release = server.folder / "older", server.folder / "release"
        cases = [
            case
            for case in plan.cases(server, sizes, older / "src", release / "src")
            if case.workload in options.workloads and case.system.program in options.systems
        ]
        try:
            if not cases:
                raise NotMeasured("None of these systems takes part in these workloads.")
            if any(case.system != ROTA for case in cases):
                install_peers()
            if any(case.workload == "plain" for case in cases):
                extract_release(older, options.older)
            if any(case.workload == "release" for case in cases):
                extract_release(release, RELEASES["0.2.0"])
        except (NotInstalled, NotMeasured) as error:
            print(error, file=sys.stderr)
            return 1
        facts = machine.facts(server.folder)
        results = asyncio.run(measure_all(cases, options.rounds, load))
    known = {sample.key for sample in results.samples}
    lines = [line for line in plan.lines(sizes) if line.base in known or ".best." in (line.base or "")]
    if options.json is not None:
        results.write(options.json, lines, sizes=asdict(sizes), machine=facts)
    results.print_report(lines)
    return 1 if results.failures else 0
