"""Benchmarks Rota at its default settings: runs the workloads in rounds, then prints a table and can write JSON."""

import argparse
import asyncio
import contextlib
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from bench import machine, report, rounds
from bench.everyday.redis_server import private_redis
from bench.everyday.systems import PEERS, SYSTEMS, install_peers
from bench.everyday.workloads import CALLS, ENQUEUES, Drain, Workloads
from bench.machine import BackgroundLoad
from bench.queue.peers import NotInstalled
from bench.report import Line, NotMeasured, Sample, Target
from bench.rounds import BACKGROUND_LOAD_MAX, Rounds
from bench.server import private_server

QUICK_JOBS: Final = 200
DRAINS: Final = {
    "async": Drain("async"),
    "thread": Drain("thread", jobs_max=15_000),
    "process": Drain("process", jobs_max=5000),
    "remote": Drain("async", remote=True, jobs_max=12_000),
    "busy": Drain("async", sleep_s=0.01, jobs_max=1500),
    "busy_thread": Drain("thread", sleep_s=0.01, jobs_max=1500),
}
WORKLOADS: Final = {
    "async": ("rota_timeout", "rota", "rota_middleware", "pgqueuer", "procrastinate"),
    "thread": ("rota", "rota_middleware", "pgqueuer", "procrastinate", "dramatiq"),
    "process": ("rota", "rota_timeout", "celery"),
    "remote": ("rota", "pgqueuer", "procrastinate"),
    "busy": ("rota", "pgqueuer", "procrastinate"),
    "busy_thread": ("rota", "celery", "dramatiq"),
    "enqueue": (
        "rota", "bare_same", "bare_commit", "bare_minimal", "rota_psycopg", "rota_django", "procrastinate", "celery",
        "dramatiq",
    ),
    "tasks": ("switched", "celery_tasks", "celery_on_rota", "rota_tasks", "rota_tasks_pool"),
    "delay": ("switched", "celery_tasks", "celery_on_rota"),
    **dict.fromkeys(CALLS, ("switched", "celery_tasks", "celery_on_rota", "celery_on_rota_redis_results")),
}  # fmt: skip
"""The systems that take part in each workload."""
CELERY_ON_ROTA: Final = {
    "celery_on_rota": "Celery's worker on Rota",
    "celery_on_rota_redis_results": "Celery's worker on Rota, results in Redis",
}
UNUSED: Final = {"rota_timeout": "an unused timeout", "rota_middleware": "a pass-through middleware"}


def _with_peers(workload: str, line: Line) -> Iterator[Line]:
    """Yields a line, and one for each peer of the workload."""
    yield line
    for name in WORKLOADS[workload]:
        if name in PEERS:
            yield Line(workload, f"the same : {PEERS[name]}", line.key, f"{workload}.{name}", line.unit, line.digits)


def _drain(workload: str, label: str, bound: float) -> Iterator[Line]:
    target = Target(f"{workload} / best peer", bound)
    plain = f"{workload}.rota"
    yield from _with_peers(workload, Line(workload, f"{label} : best peer", plain, f"{workload}.best", target=target))
    for name, feature in UNUSED.items():
        if name in WORKLOADS[workload]:
            target = Target(f"{workload} with {feature} / without", 0.95)
            yield Line(workload, f"with {feature} : without", f"{workload}.{name}", plain, target=target)


def _busy(workload: str, label: str) -> Iterator[Line]:
    target = Target(f"{workload}: busy slots in percent", 90, of_ratio=False)
    return _with_peers(workload, Line(workload, label, f"{workload}.rota", unit="%", digits=1, target=target))


def _enqueue(label: str, name: str, base: str, target: Target | None = None) -> Line:
    return Line("enqueue", label, f"enqueue.{name}", f"enqueue.{base}", target=target)


def _switched(workload: str, label: str, bound: float) -> Line:
    key, base = f"{workload}.switched", f"{workload}.celery_tasks"
    return Line(workload, f"{label} : Celery on Redis", key, base, target=Target(f"{workload} / Celery", bound))


def _celery_on_rota(workload: str, bound: float | None = None) -> Iterator[Line]:
    for name, label in CELERY_ON_ROTA.items():
        if name in WORKLOADS[workload]:
            key, base = f"{workload}.{name}", f"{workload}.celery_tasks"
            target = None if bound is None else Target(f"{workload}, {label} / Celery", bound)
            yield Line(workload, f"{label} : Celery on Redis", key, base, target=target)


def _tasks_cpu(name: str, target: Target | None = None) -> Iterator[Line]:
    yield Line("tasks", "… worker's CPU : Celery on Redis", f"tasks_cpu.{name}", "tasks_cpu.celery_tasks", "ms/job", 2)
    yield Line("tasks", "… PostgreSQL's CPU", f"tasks_database_cpu.{name}", None, "ms/job", 2, target)


LINES: Final = (
    *_drain("async", "coroutines", 3.5),
    *_drain("thread", "plain functions in threads", 2),
    *_drain("process", "two child processes", 3.5),
    *_drain("remote", "coroutines, database 1 ms away", 3),
    *_busy("busy", "busy slots, coroutines that sleep 10 ms"),
    *_busy("busy_thread", "busy slots, plain functions that sleep 10 ms"),
    *_with_peers(
        "enqueue",
        _enqueue(
            "app.sync.enqueue : INSERT into Rota's table, autocommit",
            "rota",
            "bare_same",
            Target("enqueue / INSERT into the same table", 0.8),
        ),
    ),
    _enqueue("the same : INSERT into a minimal table, then COMMIT", "rota", "bare_commit"),
    _enqueue("the same : INSERT into a minimal table, autocommit", "rota", "bare_minimal"),
    _enqueue("with conn=, psycopg : INSERT into Rota's table", "rota_psycopg", "bare_same"),
    _enqueue("with conn=, Django : INSERT into Rota's table", "rota_django", "bare_same"),
    Line("enqueue", "caller's CPU : INSERT into Rota's table", "enqueue_cpu.rota", "enqueue_cpu.bare_same", "µs/job"),
    _switched("tasks", "40 Celery tasks", 1),
    *_tasks_cpu("switched", Target("tasks: PostgreSQL's CPU in ms", 0.8, of_ratio=False, below=True)),
    *_celery_on_rota("tasks", 0.85),
    *_tasks_cpu("celery_on_rota"),
    Line("tasks", "40 Rota tasks, threads : Celery on Redis", "tasks.rota_tasks", "tasks.celery_tasks"),
    *_tasks_cpu("rota_tasks"),
    Line("tasks", "40 Rota tasks, --pool process : Celery on Redis", "tasks.rota_tasks_pool", "tasks.celery_tasks"),
    *_tasks_cpu("rota_tasks_pool"),
    _switched("delay", "delay() in a loop", 0.55),
    Line("delay", "… caller's CPU : Celery on Redis", "delay_cpu.switched", "delay_cpu.celery_tasks", "µs/job"),
    *_celery_on_rota("delay", 0.55),
    _switched("get", "delay().get() in a loop", 0.55),
    *_celery_on_rota("get", 0.55),
    _switched("chain", "tasks of a chain", 0.55),
    *_celery_on_rota("chain", 0.55),
    _switched("chord", "tasks of a chord", 0.8),
    *_celery_on_rota("chord"),
)


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = rounds.make_parser(
        "everyday",
        __doc__,
        list(WORKLOADS),
        rounds="number of rounds (default: 3)",
        peers=f"also run {', '.join(PEERS)} (the default, except with --quick or --systems)",
    )
    parser.add_argument(
        "--systems", nargs="+", choices=SYSTEMS, metavar="NAME", help=f"run only some of {' '.join(SYSTEMS)}"
    )
    parser.add_argument("--jobs", type=int, metavar="N", help="jobs in each measurement (default: by system)")
    parser.add_argument("--source", type=Path, metavar="FOLDER", help="measure the Rota in another checkout's src")
    options = rounds.parse_args(parser, args, list(WORKLOADS), 3)
    if options.source is not None:
        options.source = options.source.absolute()
        if not (options.source / "rota" / "__init__.py").is_file():
            parser.error(f"--source {options.source} has no package rota: give the src folder of a checkout")
    if options.jobs is not None and options.jobs < 2:
        parser.error("--jobs must be at least 2")
    options.jobs = options.jobs or (QUICK_JOBS if options.quick else None)
    peers = {*PEERS, "celery_tasks", "celery_on_rota_redis_results"}
    chosen = set(options.systems or SYSTEMS.keys() - peers)
    if options.peers or not (options.quick or options.systems):
        chosen |= peers
    # These workloads take less time than a worker's start, so the step of the first one runs them all.
    options.calls = [workload for workload in CALLS if workload in options.workloads]
    separate = [workload for workload in options.workloads if workload not in options.calls[1:]]
    options.steps = [(workload, name) for workload in separate for name in WORKLOADS[workload] if name in chosen]
    if not options.steps:
        parser.error("none of these systems takes part in these workloads")
    return options


async def measure(workloads: Workloads, workload: str, name: str, calls: Sequence[str]) -> list[Sample]:
    """Measures one system in one workload, or in all of `calls` if it is one of them."""
    try:
        if workload in DRAINS:
            return await workloads.drain(workload, name, DRAINS[workload])
        if workload in ENQUEUES:
            return await workloads.enqueue(workload, name)
        if workload in calls:
            return await workloads.call(calls, name)
        return await workloads.drain_tasks(name)
    except NotMeasured as error:
        label = ", ".join(calls) if workload in calls else workload
        raise NotMeasured(f"{label}: {name}: {error}") from None


async def measure_all(workloads: Workloads, options: argparse.Namespace) -> Rounds:
    """Runs all rounds, every other one in reverse order, and adds the best peer's result for each workload."""
    results = Rounds(options.rounds, workloads.load)
    for number in range(1, options.rounds + 1):
        for workload, name in options.steps if number % 2 else reversed(options.steps):
            await results.run(number, partial(measure, workloads, workload, name, options.calls))
    for workload in DRAINS:
        results.samples += report.best(
            results.samples, [f"{workload}.{peer}" for peer in PEERS], name=f"{workload}.best"
        )
    return results


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    systems = [SYSTEMS[name] for _, name in options.steps]
    has_peers = any(system.is_peer for system in systems)
    patience_s = 10.0 if has_peers and not options.quick else 0.0
    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=patience_s, patience_left_s=30.0)
    with contextlib.ExitStack() as stack:
        try:
            if has_peers:
                install_peers()
            server = stack.enter_context(private_server(None))
            needs_redis = any(system.needs_redis for system in systems)
            redis = stack.enter_context(private_redis(server.folder)) if needs_redis else None
        except NotInstalled as error:
            print(error, file=sys.stderr)
            return 1
        facts = machine.facts(server.folder)
        results = asyncio.run(measure_all(Workloads(server, redis, load, options.jobs, options.source), options))
    if options.json is not None:
        results.write(options.json, LINES, machine=facts)
    known = {sample.key for sample in results.samples}
    results.print_report([line for line in LINES if line.base in known or not line.label.startswith("the same")])
    return 1 if results.failures else 0
