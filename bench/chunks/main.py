"""Benchmarks a chunk task against one job for each call, celery-batches on Redis, and a hand-written loop."""

import argparse
import asyncio
import contextlib
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from bench import machine, rounds
from bench.chunks.systems import PEER, SYSTEMS, install_peer
from bench.chunks.workloads import Workloads
from bench.everyday.job import SLOTS
from bench.everyday.redis_server import private_redis
from bench.machine import BackgroundLoad
from bench.queue.peers import NotInstalled
from bench.report import Line, Target
from bench.rounds import BACKGROUND_LOAD_MAX, Rounds
from bench.server import private_server

QUICK_ITEMS: Final = 1000
WORKLOADS: Final = {
    "upsert": {"rota_single": None, PEER: 2, "loop": 0.8},
    "service": {"rota_single": 20, PEER: 2, "loop": 0.8},
}
"""The baselines of each workload, and the target for the chunk task's rate divided by theirs."""


def _lines(workload: str) -> Iterator[Line]:
    for name, bound in WORKLOADS[workload].items():
        label = SYSTEMS[name].label
        target = None if bound is None else Target(f"{workload} / {label}", bound)
        yield Line(workload, f"items : {label}", f"{workload}.rota_chunks", f"{workload}.{name}", target=target)
    for key, label, name, unit in (
        ("size", "items in a call", PEER, "items"),
        ("cpu", "worker's CPU", "loop", "µs/item"),
        ("database_cpu", "PostgreSQL's CPU", "loop", "µs/item"),
    ):
        measured = f"{workload}_{key}"
        yield Line(
            workload, f"… {label} : {SYSTEMS[name].label}", f"{measured}.rota_chunks", f"{measured}.{name}", unit
        )


LINES: Final = [line for workload in WORKLOADS for line in _lines(workload)]


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = rounds.make_parser(
        "chunks",
        __doc__,
        list(WORKLOADS),
        rounds="number of rounds (default: 5)",
        peers="also run celery-batches (the default, except with --quick or --systems)",
    )
    parser.add_argument(
        "--systems", nargs="+", choices=SYSTEMS, metavar="NAME", help=f"run only some of {' '.join(SYSTEMS)}"
    )
    parser.add_argument("--calls", type=int, default=SLOTS, metavar="N", help=f"calls at once (default: {SLOTS})")
    parser.add_argument("--items", type=int, metavar="N", help="items in each backlog (default: by system)")
    options = rounds.parse_args(parser, args, list(WORKLOADS), 5)
    if options.calls < 1:
        parser.error("--calls must be at least 1")
    if options.items is not None and options.items < QUICK_ITEMS:
        parser.error(f"--items must be at least {QUICK_ITEMS}")
    options.items = options.items or (QUICK_ITEMS if options.quick else None)
    chosen = set(options.systems or SYSTEMS.keys() - {PEER})
    if options.peers or not (options.quick or options.systems):
        chosen.add(PEER)
    options.systems = [name for name in SYSTEMS if name in chosen]
    return options


async def measure_all(workloads: Workloads, options: argparse.Namespace) -> Rounds:
    """Runs all rounds, every other one in reverse order."""
    steps = [(workload, SYSTEMS[name]) for workload in options.workloads for name in options.systems]
    results = Rounds(options.rounds, workloads.load)
    for number in range(1, options.rounds + 1):
        for workload, system in steps if number % 2 else reversed(steps):
            await results.run(number, partial(workloads.drain, workload, system))
    return results


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    has_peer = PEER in options.systems
    patience_s = 10.0 if has_peer and not options.quick else 0.0
    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=patience_s, patience_left_s=30.0)
    with contextlib.ExitStack() as stack:
        try:
            if has_peer:
                install_peer()
            server = stack.enter_context(private_server(None))
            redis = stack.enter_context(private_redis(server.folder)) if has_peer else None
        except NotInstalled as error:
            print(error, file=sys.stderr)
            return 1
        facts = machine.facts(server.folder)
        results = asyncio.run(measure_all(Workloads(server, redis, load, options.calls, options.items), options))
    if options.json is not None:
        results.write(options.json, LINES, machine=facts, calls=options.calls)
    known = {sample.key for sample in results.samples}
    results.print_report([line for line in LINES if line.base in known or line.unit != "/s"])
    return 1 if results.failures else 0
