"""Benchmarks the console and the operators' commands on a long history, their cost to the drain, and webhooks."""

import argparse
import asyncio
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from bench import machine
from bench.console import commands, pages, webhooks
from bench.console.drains import CONSOLES, Drain
from bench.machine import BackgroundLoad
from bench.report import Line, NotMeasured, Sample, Target
from bench.rounds import BACKGROUND_LOAD_MAX, Rounds, parse_args
from bench.server import Server, private_server
from rota.io.postgres import database, migrate

WORKLOADS: Final = ("pages", "drain", "consoles", "webhooks")
ENDED: Final = 5_000_000
JOBS: Final = 100_000
QUICK_SCALE: Final = 0.02
DRAINS: Final = (
    ("drain", "rota", 1, "drain"),
    ("tenants", "rota_fair", 0.4, "fair drain over 1,000 tenants"),
    ("alone", "rota_alone", 0.2, "drain with one commit per job"),
)
"""For each drain: its key, its adapter in the queue benchmark, its share of `--jobs`, and its label."""


def _growth(name: str, label: str, *, target: bool = True) -> Line:
    bound = Target(f"{name} / at a tenth of the size", 2, below=True) if target else None
    return Line("pages", f"{label} : a tenth", f"{name}.full", f"{name}.tenth", unit="ms", digits=1, target=bound)


LINES: Final = (
    *(_growth(name, name) for name in (*(pages.page_name(*page) for page in pages.PAGES), *commands.NAMES)),
    _growth("queue count", "renewing the shared count of the queue", target=False),
    _growth("first rollup", "the first rollup, once after an upgrade", target=False),
    *(
        Line(
            "drain",
            f"{label} : without statistics",
            key,
            f"{key}_without",
            target=Target(f"{label} / without statistics", 0.9),
        )
        for key, _, _, label in DRAINS
    ),
    Line(
        "consoles",
        f"drain beside {CONSOLES} consoles : none",
        "consoles",
        "drain",
        target=Target("drain beside consoles / alone", 0.95),
    ),
)


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = argparse.ArgumentParser(prog="python -m bench console", description=__doc__)
    add = parser.add_argument
    add("workloads", nargs="*", metavar="WORKLOAD", help=f"any of {' '.join(WORKLOADS)} (default: all)")
    add("--quick", action="store_true", help="run one round with small sizes, as a smoke test")
    add("--rounds", type=int, help="number of rounds of the drains (default: 3)")
    add("--ended", type=int, metavar="N", help=f"ended jobs; a fifth as many are queued (default: {ENDED:,})")
    add("--jobs", type=int, metavar="N", help=f"jobs in a drain (default: {JOBS:,})")
    add("--json", type=Path, metavar="FILE", help="write targets, medians and samples to this file")
    add("--place", type=Path, metavar="FOLDER", help="where to put the database (default: the temporary directory)")
    options = parse_args(parser, args, WORKLOADS, rounds=3)
    options.scale = QUICK_SCALE if options.quick else 1.0
    options.ended = int(ENDED * options.scale) if options.ended is None else options.ended
    options.jobs = int(JOBS * options.scale) if options.jobs is None else options.jobs
    if options.ended < 10_000 or options.jobs < 100:
        parser.error("--ended must be at least 10000, and --jobs at least 100")
    return options


async def _measure_drains(server: Server, results: Rounds, options: argparse.Namespace) -> None:
    steps = []
    if "consoles" in options.workloads:
        beside = Drain(server, results.load, jobs=options.jobs, consoles=CONSOLES)
        steps.append(partial(beside.measure, "rota", "consoles"))
    for key, adapter, share, _ in DRAINS:
        drain = partial(Drain, server, results.load, jobs=int(options.jobs * share))
        if "drain" in options.workloads or (key == "drain" and "consoles" in options.workloads):
            steps.append(partial(drain().measure, adapter, key))
        if "drain" in options.workloads:
            steps.append(partial(drain(statistics=False).measure, adapter, f"{key}_without"))
    for number in range(1, options.rounds + 1):
        for step in steps if number % 2 else reversed(steps):
            await results.run(number, step)


async def _measure_webhooks(server: Server, results: Rounds, scale: float) -> list[Line]:
    since, lines = results.load.reading(), []
    for label, value, unit, baseline, target in await webhooks.measure(server, scale=scale):
        bound = Target(label, float(target.split()[-1]), below=target.startswith("<")) if target else None
        lines.append(Line("webhooks", label, label, f"{label}.baseline", unit=unit, digits=1, target=bound))
        results.samples.append(Sample(label, value, results.load.share(since)))
        if baseline is not None:
            results.samples.append(Sample(f"{label}.baseline", baseline, results.load.share(since)))
    return lines


async def measure_all(server: Server, options: argparse.Namespace) -> tuple[Rounds, list[Line]]:
    """Runs the chosen workloads. Returns the results and the lines of the report."""

    async def set_up(dsn: str) -> None:
        await migrate.up(database.Target(dsn))

    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=0.0 if options.quick else 5.0)
    results, lines = Rounds(options.rounds, load), list(LINES)
    await server.template("migrated", base="template1", fill=set_up)
    await _measure_drains(server, results, options)
    if "webhooks" in options.workloads:
        print("measuring webhooks", file=sys.stderr)
        try:
            lines += await _measure_webhooks(server, results, options.scale)
        except NotMeasured as error:
            results.failures.append(f"webhooks: {error}")
    if "pages" in options.workloads:
        for size, ended in (("tenth", options.ended // 10), ("full", options.ended)):
            try:
                results.samples += await pages.measure(server, load, size, ended=ended, queued=ended // 5)
            except NotMeasured as error:
                results.failures.append(f"pages with {ended:,} ended jobs: {error}")
    return results, lines


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    with private_server(options.place) as server:
        results, lines = asyncio.run(measure_all(server, options))
        facts = machine.facts(server.folder)
    if options.json is not None:
        sizes = {"ended": options.ended, "jobs": options.jobs, "rounds": options.rounds}
        results.write(options.json, lines, sizes=sizes, machine=facts)
    results.print_report(lines)
    return 1 if results.failures else 0
