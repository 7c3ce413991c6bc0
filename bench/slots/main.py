"""Benchmarks the exec server: runs the workloads in rounds, then prints a table and optionally writes JSON."""

import argparse
import sys
import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import uvloop

from bench import machine, rounds
from bench.machine import BackgroundLoad
from bench.queue.peers import NotInstalled
from bench.report import Line, Target
from bench.rounds import BACKGROUND_LOAD_MAX, Measurement, Rounds
from bench.slots import book, fairness, grants, peers, workloads

WORKLOADS: Final = ("book", "grants", "commands", "turns", "idle", "pipes")
LINES: Final = (
    Line(
        "book",
        "queue and grant, 1,000 wants : heapq",
        "book.small",
        "heapq.small",
        target=Target("book / heapq, 1,000", 0.333),
    ),
    Line(
        "book",
        "queue and grant, 100,000 wants : heapq",
        "book.large",
        "heapq.large",
        target=Target("book / heapq, 100,000", 0.333),
    ),
    Line(
        "book",
        "cost with 100,000 wants : with 1,000",
        "book.large_us",
        "book.small_us",
        unit="µs",
        digits=2,
        target=Target("cost of a pair at 100,000 / at 1,000 (below)", 1.5, below=True),
    ),
    Line(
        "grants",
        "WANT to DONE cycles : echo round trips",
        "grants.cycles",
        "grants.echo",
        target=Target("cycles / echo round trips", 0.3),
    ),
    Line(
        "grants",
        "p50 with 10,000 parked : with none",
        "grants.p50_parked",
        "grants.p50",
        unit="ms",
        digits=2,
        target=Target("p50 with 10,000 parked / with none (below)", 1.5, below=True),
    ),
    Line("grants", "cycles with 10,000 parked : with none", "grants.cycles_parked", "grants.cycles_line"),
    Line(
        "commands",
        "/bin/true in 2 slots, WANT to DONE : bare spawn loop",
        "cycles.rota",
        "commands.bare1",
        target=Target("commands / bare spawn loop", 0.6),
    ),
    Line("commands", "the same : bare spawn loop, 2 at a time", "cycles.rota", "commands.bare2"),
    Line("commands", "the same without the WebSocket : bare spawn loop", "commands.rota", "commands.bare1"),
    Line(
        "commands",
        "/bin/true in 2 slots : HyperQueue's LocalCluster",
        "cycles.rota",
        "rate.hyperqueue",
        target=Target("commands / HyperQueue", 2.0),
    ),
    Line(
        "commands",
        "/bin/true in 2 slots : Dask's LocalCluster",
        "cycles.rota",
        "rate.dask",
        target=Target("commands / Dask", 3.0),
    ),
    Line(
        "turns",
        "grants before a second client's request",
        "fair.rota",
        unit="grants",
        target=Target("grants before B's one (below)", 2.0, of_ratio=False, below=True),
    ),
    Line("turns", "the same : HyperQueue", "fair.rota", "fair.hyperqueue", unit="grants"),
    Line("turns", "the same : Dask", "fair.rota", "fair.dask", unit="grants"),
    Line(
        "turns",
        "grants before a higher-priority request",
        "urgent.rota",
        unit="grants",
        target=Target("grants before an urgent one (below)", 1.0, of_ratio=False, below=True),
    ),
    Line("turns", "the same : HyperQueue", "urgent.rota", "urgent.hyperqueue", unit="grants"),
    Line("turns", "the same : Dask", "urgent.rota", "urgent.dask", unit="grants"),
    Line(
        "idle",
        "frames received by an idle client",
        "frames.rota",
        unit="frames",
        target=Target("frames while idle (below)", 1.0, of_ratio=False, below=True),
    ),
    Line("idle", "CPU while idle", "idle.rota", unit="ms/s", digits=1),
    Line("idle", "the same : HyperQueue", "idle.rota", "idle.hyperqueue", unit="ms/s", digits=1),
    Line("idle", "the same : Dask", "idle.rota", "idle.dask", unit="ms/s", digits=1),
    Line(
        "pipes",
        "stdin → cat → stdout : curl through nginx",
        "pipes.rota",
        "pipes.curl",
        unit="MiB/s",
        target=Target("pipes / curl through nginx", 0.5),
    ),
)


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = rounds.make_parser(
        "slots",
        __doc__,
        WORKLOADS,
        rounds="number of rounds (default: 5)",
        peers="also run HyperQueue and Dask, which are installed on first use",
    )
    parser.add_argument("--commands", type=int, metavar="N", help="commands to run per measurement (default: 2,000)")
    parser.add_argument("--mib", type=int, metavar="N", help="MiB to stream through the pipes (default: 1,024)")
    options = rounds.parse_args(parser, args, WORKLOADS, 5)
    options.commands = options.commands or (50 if options.quick else 2000)
    options.mib = options.mib or (32 if options.quick else 1024)
    return options


def plan(load: BackgroundLoad, options: argparse.Namespace, folder: Path) -> dict[str, list[Measurement]]:
    """Returns the measurements of one round, by workload."""
    size = options.mib * 2**20
    pairs, repeats = (2000, 1) if options.quick else (50_000, book.REPEATS)
    steps: dict[str, list[Measurement]] = {
        "book": [lambda: book.measure(load, pairs, repeats=repeats)],
        "grants": [lambda: grants.measure(load, 0.3 if options.quick else 3.0)],
        "commands": [
            lambda: workloads.cycles(load, options.commands, folder),
            lambda: workloads.commands(load, options.commands, folder / "scratch"),
            lambda: workloads.spawns(load, options.commands, 1),
            lambda: workloads.spawns(load, options.commands, 2),
        ],
        "turns": [lambda: fairness.measure(load, 100 if options.quick else 10_000, folder)],
        "idle": [lambda: fairness.idle(load, 0.5 if options.quick else 20.0, folder)],
        "pipes": [
            lambda: workloads.pipes(load, size, folder / "scratch"),
            lambda: workloads.curl(load, size, folder),
        ],
    }
    if options.peers:
        peer_sizes: dict[str, dict[str, Any]] = {
            "commands": {},
            "turns": {"backlog": 200 if options.quick else 10_000},
            "idle": {"idle_s": 0.5 if options.quick else 20.0},
        }
        # Measure the peers right next to Rota, because the machine's speed drifts within minutes.
        for workload, sizes in peer_sizes.items():
            measure = partial(peers.measure, load, count=options.commands, **sizes)
            steps[workload][:0] = [partial(measure, peer) for peer in peers.PEERS]
    return {name: steps[name] for name in WORKLOADS if name in options.workloads}


async def measure_all(options: argparse.Namespace, folder: Path) -> Rounds:
    """Runs all rounds."""
    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=0.0 if options.quick else 20.0)
    results = Rounds(options.rounds, load)
    for number in range(1, options.rounds + 1):
        for steps in plan(load, options, folder).values():
            # Reverse the order in every other round, so that no system benefits from running first.
            for measure in steps if number % 2 else reversed(steps):
                await results.run(number, measure)
    return results


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    if options.peers:
        try:
            peers.install()
        except NotInstalled as error:
            print(error, file=sys.stderr)
            return 1
    lines = [line for line in LINES if options.peers or not (line.base or "").endswith(peers.PEERS)]
    with tempfile.TemporaryDirectory() as folder:
        results = uvloop.run(measure_all(options, Path(folder)))
        facts = machine.facts(Path(folder))
    if options.json is not None:
        sizes = {"commands": options.commands, "mib": options.mib, "rounds": options.rounds}
        results.write(options.json, lines, sizes=sizes, machine=facts)
    results.print_report(lines)
    return 1 if results.failures else 0
