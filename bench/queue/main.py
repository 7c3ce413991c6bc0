"""Benchmarks the job queue: runs the workloads in rounds, then prints a table and optionally writes JSON."""

import argparse
import asyncio
import json
import sys
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, Final

import asyncpg

from bench import machine, report
from bench.machine import BackgroundLoad
from bench.queue import peers
from bench.queue.peers import PEERS, PYTHON_PEERS
from bench.queue.workloads import Sizes, Workloads
from bench.report import Line, NotMeasured, Sample, Target
from bench.server import SETTINGS, Server, private_server

FULL: Final = Sizes(jobs=20_000, singles=2000, wakeups=300, finished=500_000, future=500_000, behind=80_000)
QUICK: Final = Sizes(jobs=5000, singles=300, wakeups=60, finished=50_000, future=10_000, behind=5000)
WORKLOADS: Final = ("enqueue", "bulk", "drain", "two_workers", "wake", "history", "single_commits", "limits")
ALIASES: Final = {f"W{number}": name for number, name in enumerate(WORKLOADS, 1)}
"""`--only` also accepts the workloads by their number."""

LINES: Final = (
    Line("enqueue", "enqueue one at a time : raw INSERT", "one.rota", "one.raw"),
    Line(
        "bulk",
        "bulk enqueue : COPY into the same table",
        "bulk.rota.described",
        "bulk.raw.rota",
        target=Target("bulk enqueue / COPY into the same table", 0.5),
    ),
    Line("bulk", "bulk enqueue of prebuilt jobs : COPY into the same table", "bulk.rota.prepared", "bulk.raw.rota"),
    Line("bulk", "bulk enqueue : COPY into a minimal table", "bulk.rota.described", "bulk.raw.own"),
    Line("drain", "drain, one process : raw loop", "drain.rota", "drain.raw", target=Target("drain / raw loop", 0.4)),
    Line("drain", "drain, default limit=10 : limit=2000", "drain.rota_default", "drain.rota"),
    Line("drain", "worker CPU : raw loop", "drain_cpu.rota", "drain_cpu.raw", unit="µs/job", digits=1),
    Line("drain", "WAL written : raw loop", "drain_wal.rota", "drain_wal.raw", unit="bytes/job"),
    Line("drain", "commits : raw loop", "drain_commits.rota", "drain_commits.raw", unit="/job", digits=4),
    Line("two_workers", "drain, two processes : raw loops", "drain_two.rota", "drain_two.raw"),
    Line(
        "wake",
        "idle wake-up p50 : NOTIFY",
        "wake_p50.rota",
        "wake_p50.notify",
        unit="ms",
        digits=2,
        target=Target("idle wake-up p50 in ms (below)", 5, of_ratio=False, below=True),
    ),
    Line("wake", "idle wake-up p99 : NOTIFY", "wake_p99.rota", "wake_p99.notify", unit="ms", digits=2),
    Line(
        "history",
        "drain with finished jobs : plain drain",
        "drain_finished.rota",
        "drain.rota",
        target=Target("drain beside finished jobs / of an empty table", 0.95),
    ),
    Line(
        "history",
        "drain with future jobs : plain drain",
        "drain_future.rota",
        "drain.rota",
        target=Target("drain beside future jobs / of an empty table", 0.9),
    ),
    Line("history", "drain with finished and future jobs : plain drain", "drain_history.rota", "drain.rota"),
    Line("history", "drain under an old snapshot : plain drain", "drain_snapshot.rota", "drain.rota"),
    Line("single_commits", "drain, one commit per job : raw loop", "drain_alone.rota_alone", "drain_alone.raw_alone"),
    Line("limits", "drain with a fleet limit and a rate limit : plain drain", "drain.rota_fleet", "drain.rota"),
    Line(
        "limits",
        "drain, fair among 1,000 tenants : plain drain",
        "drain.rota_fair",
        "drain.rota",
        target=Target("fair drain / plain drain", 0.6),
    ),
)

PEER_LINES: Final = (
    Line(
        "enqueue",
        "enqueue one at a time : best peer",
        "one.rota",
        "one.best",
        target=Target("enqueue one by one / best peer", 1),
    ),
    Line(
        "bulk",
        "bulk enqueue : best peer",
        "bulk.rota.described",
        "bulk.best.described",
        target=Target("bulk enqueue / best peer", 2),
    ),
    Line("drain", "drain : best peer", "drain.rota", "drain.best", target=Target("drain / best peer", 1.5)),
    Line(
        "drain",
        "drain : best Python peer",
        "drain.rota",
        "drain.best_python",
        target=Target("drain / best Python peer", 3),
    ),
    Line(
        "two_workers",
        "drain, two processes : best peer",
        "drain_two.rota",
        "drain_two.best",
        target=Target("by two / best peer", 1.1),
    ),
    Line(
        "wake",
        "idle wake-up p50 : best peer",
        "wake_p50.rota",
        "wake_p50.best",
        unit="ms",
        digits=2,
        target=Target("wake-up p50 / best peer", 1, below=True),
    ),
    Line(
        "wake",
        "idle wake-up p99 : best peer",
        "wake_p99.rota",
        "wake_p99.best",
        unit="ms",
        digits=2,
        target=Target("wake-up p99 / best peer", 2, below=True),
    ),
    Line(
        "single_commits",
        "drain, one commit per job : best peer",
        "drain_alone.rota_alone",
        "drain_alone.best",
        target=Target("drain with each end a commit / best peer", 1.5),
    ),
)
"""Comparisons with the best peer, overall or among the Python peers. Each peer runs with its fastest settings."""

COMMIT_PER_JOB_PEERS: Final = ("graphile_worker_alone", "procrastinate", "chancy", "oban")
"""The peer configurations that commit each completion separately, and so take part in `single_commits`."""
W7_ONLY_PEER: Final = "graphile_worker_alone"
"""A configuration that takes part in `single_commits` only."""

SIZE_HELP: Final = {
    "jobs": "jobs in each bulk enqueue and each drain",
    "singles": "jobs enqueued one at a time in `enqueue`",
    "wakeups": "wake-ups in `wake`",
    "finished": "finished jobs in the database in `history`",
    "future": "jobs scheduled for the next day in `history`",
    "behind": "jobs completed under the old snapshot before timing starts in `history`",
}

Measurement = Callable[[], Awaitable[list[Sample]]]


@dataclass(frozen=True, slots=True)
class Options:
    """The parsed command line."""

    sizes: Sizes
    rounds: int
    only: tuple[str, ...]
    tries: int
    timeout_s: float
    load: BackgroundLoad
    json: Path | None
    place: Path | None
    peers: tuple[str, ...] = ()


def parse(args: Sequence[str]) -> Options:
    """Parses the command line and exits if it is invalid."""
    parser = argparse.ArgumentParser(prog="python -m bench queue", description=__doc__)
    add = parser.add_argument
    add("--quick", action="store_true", help="run one round with small sizes, as a smoke test")
    add("--rounds", type=int, help="number of rounds (default: 5)")
    add("--json", type=Path, metavar="FILE", help="write targets, medians and samples to this file")
    add(
        "--only",
        nargs="+",
        type=lambda name: ALIASES.get(name, name),
        choices=WORKLOADS,
        default=WORKLOADS,
        metavar="NAME",
        help=f"run only some of {' '.join(WORKLOADS)}",
    )
    add("--peers", nargs="*", choices=PEERS, metavar="NAME", help=f"also run other queues: all, or {' '.join(PEERS)}")
    add("--place", type=Path, metavar="FOLDER", help="where to put the database (default: the temporary directory)")
    add("--quiet", type=float, default=0.1, metavar="SHARE", help="CPU share allowed to other processes (default: 0.1)")
    add("--patience", type=float, metavar="S", help="seconds to wait for a quiet machine each time (default: 20)")
    add("--tries", type=int, help="maximum attempts at a measurement that other processes disturb (default: 3)")
    add("--timeout", type=float, default=300, metavar="S", help="seconds allowed for each measurement (default: 300)")
    for name, size in asdict(FULL).items():
        add(f"--{name}", type=int, metavar="N", help=f"{SIZE_HELP[name]} (default: {size:,})")
    parsed = parser.parse_args(args)
    sizes = QUICK if parsed.quick else FULL
    default_patience = 1.0 if parsed.quick else 20.0
    return Options(
        sizes=replace(sizes, **{name: value for name in asdict(sizes) if (value := getattr(parsed, name)) is not None}),
        rounds=parsed.rounds or (1 if parsed.quick else 5),
        only=tuple(parsed.only),
        tries=parsed.tries or (1 if parsed.quick else 3),
        timeout_s=parsed.timeout,
        load=BackgroundLoad(parsed.quiet, default_patience if parsed.patience is None else parsed.patience),
        json=parsed.json,
        place=parsed.place,
        peers=() if parsed.peers is None else tuple(parsed.peers or PEERS),
    )


def plan(
    workloads: Workloads, only: Sequence[str], peers: Sequence[str] = ()
) -> dict[str, list[tuple[str, Measurement]]]:
    """Returns the named measurements of one round, by workload.

    `history` and `limits` are compared with the plain drain of the same round, which is added if it is not selected.
    """

    def history(key: str, *categories: str) -> tuple[str, Measurement]:
        return key, lambda: workloads.drain("rota", f"drain_{key}", history=categories)

    def limited(name: str) -> tuple[str, Measurement]:
        return name, lambda: workloads.drain(f"rota_{name}", "drain")

    steps: dict[str, list[tuple[str, Measurement]]] = {
        "enqueue": [("rota", lambda: workloads.one_at_a_time("rota")), ("raw", lambda: workloads.one_at_a_time("raw"))],
        "bulk": [
            ("rota", lambda: workloads.bulk("rota", "described")),
            ("rota prepared", lambda: workloads.bulk("rota", "prepared")),
            ("copy", lambda: workloads.bulk("raw", "rota")),
            ("copy own", lambda: workloads.bulk("raw", "own")),
        ],
        "drain": [
            ("rota", lambda: workloads.drain("rota", "drain")),
            ("raw", lambda: workloads.drain("raw", "drain")),
            ("rota default", lambda: workloads.drain("rota_default", "drain")),
        ],
        "two_workers": [
            ("rota", lambda: workloads.drain("rota", "drain_two", workers=2)),
            ("raw", lambda: workloads.drain("raw", "drain_two", workers=2)),
        ],
        "wake": [("rota", lambda: workloads.wake("rota")), ("notify", lambda: workloads.wake("notify"))],
        "history": [
            history("finished", "finished"),
            history("future", "future"),
            history("history", "finished", "future"),
            ("snapshot", lambda: workloads.drain("rota", "drain_snapshot", under_snapshot=True)),
        ],
        "single_commits": [
            ("rota", lambda: workloads.drain("rota_alone", "drain_alone")),
            ("raw", lambda: workloads.drain("raw_alone", "drain_alone")),
        ],
        "limits": [limited("fleet"), limited("fair")],
    }
    need_drain = [name for name in ("history", "limits") if name in only]
    if need_drain and "drain" not in only:
        steps[need_drain[0]] = [steps["drain"][0], *steps[need_drain[0]]]

    def add_peer(peer: str) -> None:
        if peer != W7_ONLY_PEER:
            steps["enqueue"].append((peer, lambda: workloads.one_at_a_time(peer)))
            steps["bulk"].append((peer, lambda: workloads.bulk(peer, "described")))
            steps["drain"].append((peer, lambda: workloads.drain(peer, "drain")))
            steps["two_workers"].append((peer, lambda: workloads.drain(peer, "drain_two", workers=2)))
            steps["wake"].append((peer, lambda: workloads.wake(peer)))
        if peer in COMMIT_PER_JOB_PEERS:
            steps["single_commits"].append((peer, lambda: workloads.drain(peer, "drain_alone")))

    for peer in peers:
        add_peer(peer)
    return {name: steps[name] for name in WORKLOADS if name in only}


async def measure_with_timeout(measure: Measurement, timeout_s: float) -> list[Sample]:
    """Runs a measurement, including its setup.

    Raises:
        NotMeasured: The measurement timed out. It has been cancelled, which stops its processes.
    """
    try:
        async with asyncio.timeout(timeout_s):
            return await measure()
    except TimeoutError:
        raise NotMeasured(f"timed out after {timeout_s:g} s. If it is only slow, raise --timeout.") from None


async def measure_undisturbed(measure: Measurement, options: Options) -> list[Sample]:
    """Repeats a disturbed measurement up to `options.tries` times and returns the least disturbed result.

    Stops early at an undisturbed result, or when the waiting time for the whole run is used up.
    """
    best: list[Sample] = []
    for number in range(1, options.tries + 1):
        measured = await measure_with_timeout(measure, options.timeout_s)
        samples = [replace(sample, tries=number) for sample in measured]
        if not best or samples[0].others < best[0].others:
            best = samples
        if best[0].others < options.load.limit or options.load.patience_left_s <= 0:
            break
    return best


async def measure_all(server: Server, options: Options) -> tuple[list[Sample], list[str]]:
    """Runs all rounds. Returns the samples and a message for each measurement that failed."""
    workloads = Workloads(server, options.load, options.sizes)
    samples: list[Sample] = []
    failures: list[str] = []
    for number in range(options.rounds):
        for workload, steps in plan(workloads, options.only, options.peers).items():
            # Reverse the order in every other round, so that no system benefits from running first.
            for name, measure in steps if number % 2 == 0 else reversed(steps):
                prefix = f"round {number + 1}/{options.rounds}  {workload} {name:14}"
                try:
                    measured = await measure_undisturbed(measure, options)
                except (NotMeasured, asyncpg.exceptions.PostgresError) as error:
                    failures.append(f"{prefix}: {error}")
                    _print_progress(f"{prefix} FAILED: {error}")
                    continue
                samples += measured
                values = "  ".join(f"{sample.key} {sample.value:,.4g}" for sample in measured)
                _print_progress(f"{prefix} {values}  (other CPU {measured[0].others:.0%}, attempt {measured[0].tries})")
    return samples, failures


def with_best(samples: list[Sample]) -> list[Sample]:
    """Returns the samples, plus one sample with the best peer's median for each quantity."""
    extended = list(samples)
    for key in ("one", "drain", "drain_two", "drain_alone", "wake_p50", "wake_p99"):
        lowest = key.startswith("wake")
        extended += report.best(samples, [f"{key}.{peer}" for peer in PEERS], name=f"{key}.best", lowest=lowest)
    extended += report.best(samples, [f"drain.{peer}" for peer in PYTHON_PEERS], name="drain.best_python")
    extended += report.best(samples, [f"bulk.{peer}.described" for peer in PEERS], name="bulk.best.described")
    return extended


def peer_table(samples: Sequence[Sample], peers: Sequence[str]) -> str:
    """Formats the medians with one row per system and one column per workload."""
    median_by_key = report.medians(samples)
    keys = {
        "enqueue /s": "one.{}",
        "bulk /s": "bulk.{}.described",
        "drain /s": "drain.{}",
        "two_workers /s": "drain_two.{}",
        "wake p50 ms": "wake_p50.{}",
        "wake p99 ms": "wake_p99.{}",
        "single_commits /s": "drain_alone.{}",
    }
    rows = [["", *keys]]
    for name in ("rota", "rota_alone", "raw", "raw_alone", "notify", *peers):
        values = [median_by_key.get(key.format(name)) for key in keys.values()]
        if any(value is not None for value in values):
            rows.append([name, *map(_cell, values)])
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows)


def _cell(value: float | None) -> str:
    if value is None:
        return ""
    return f"{value:,.2f}" if value < 100 else f"{value:,.0f}"


def _print_progress(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def results(samples: list[Sample], failures: list[str], options: Options, facts: dict[str, Any]) -> dict[str, Any]:
    """Returns the content of the JSON file."""
    return {
        "bars": report.check_targets((*LINES, *PEER_LINES), samples),
        "medians": report.medians(samples),
        "disturbance": report.disturbance(samples, limit=options.load.limit) if samples else "",
        "failures": failures,
        "sizes": {**asdict(options.sizes), "rounds": options.rounds},
        "machine": facts,
        "postgres_settings": dict(SETTINGS),
        "samples": [asdict(sample) for sample in samples],
    }


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    try:
        peers.install(list(options.peers))
    except peers.NotInstalled as error:
        _print_progress(str(error))
        return 1
    with private_server(options.place) as server:
        facts = machine.facts(server.folder)
        facts["postgres"] = asyncio.run(server.fetchval("SHOW server_version"))
        _print_progress("  ".join(f"{name} {fact}" for name, fact in facts.items()))
        samples, failures = asyncio.run(measure_all(server, options))
        samples = with_best(samples)
    document = results(samples, failures, options, facts)
    if options.json is not None:
        options.json.write_text(json.dumps(document, indent=1) + "\n", encoding="utf-8")
    print(report.table((*LINES, *PEER_LINES), samples))
    if options.peers:
        print(peer_table(samples, options.peers))
    print(document["disturbance"])
    for failure in failures:
        print(failure)
    return 1 if failures else 0
