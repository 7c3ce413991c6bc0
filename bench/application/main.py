"""Runs one Django application with 100 tasks on Rota, Celery and Procrastinate, and prints a Markdown table."""

import argparse
import asyncio
import contextlib
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from bench import machine, report, rounds
from bench.application import imports, measures, plan
from bench.application.deployment import Deployment
from bench.application.systems import SYSTEMS, install
from bench.application.table import table
from bench.everyday.redis_server import private_redis
from bench.machine import BackgroundLoad
from bench.queue.peers import NotInstalled
from bench.report import NotMeasured, Sample
from bench.rounds import BACKGROUND_LOAD_MAX, Rounds
from bench.server import private_server

MEASURES: Final = {
    "backlog": measures.backlog,
    "crash": measures.crash,
    "timeouts": measures.timeouts,
    "idle": measures.idle,
}
WORKLOADS: Final = (*MEASURES, "import")
JOBS: Final = 4000
"""The drain takes about a minute on two cores, which is 15 times as long as the slowest job."""
IMPORTS: Final = 15
QUICK_JOBS: Final = 200
JOBS_PER_URGENT: Final = 30
IDLE_S: Final = 2.0
POSTGRES_DEFAULTS: Final = {"shared_buffers": "128MB", "max_wal_size": "1GB", "max_connections": "100"}


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = rounds.make_parser("application", __doc__, WORKLOADS, rounds="number of rounds (default: 3)")
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, help="default: all, or rota with --quick")
    parser.add_argument("--jobs", type=int, metavar="N", help=f"jobs in the backlog (default: {JOBS})")
    parser.add_argument("--seed", type=int, default=1, help="seed of the first round's jobs (default: 1)")
    parser.add_argument("--logs", type=Path, metavar="FOLDER", help="keep the workers' logs in this folder")
    options = rounds.parse_args(parser, args, WORKLOADS, 3)
    if options.jobs is not None and options.jobs < len(plan.TASKS):
        parser.error(f"--jobs must be at least {len(plan.TASKS)}")
    options.jobs = options.jobs or (QUICK_JOBS if options.quick else JOBS)
    options.systems = options.systems or (["rota"] if options.quick else list(SYSTEMS))
    if not any(workload in SYSTEMS[name].workloads for workload in options.workloads for name in options.systems):
        parser.error("none of these systems takes part in these workloads")
    return options


async def measure(deployment: Deployment, workload: str, name: str, *, count: int, seed: int) -> list[Sample]:
    """Measures one system in one workload."""
    if workload == "import":
        since = deployment.load.reading()
        values = imports.measure(deployment.python, name, starts=IMPORTS)
        return [Sample(f"{key}.{name}", value, deployment.load.share(since)) for key, value in values.items()]
    jobs = {
        "backlog": plan.backlog(count, seed) + plan.urgent(count // JOBS_PER_URGENT, seed),
        "crash": plan.with_crash(seed),
        "timeouts": plan.with_timeouts(seed),
        "idle": plan.single(seed),
    }[workload]
    print(f"Running {workload} on {name} …", file=sys.stderr)
    try:
        observed = await deployment.run(name, jobs, label=workload, linger_s=IDLE_S if workload == "idle" else 0)
        values = MEASURES[workload](observed)
    except NotMeasured as error:
        raise NotMeasured(f"{workload}: {name}: {error}") from None
    return [Sample(f"{key}.{name}", value, observed.others) for key, value in values.items()]


async def measure_all(deployment: Deployment, options: argparse.Namespace) -> Rounds:
    """Runs all rounds, every other one with the systems in reverse order."""
    results = Rounds(options.rounds, deployment.load)
    for number in range(1, options.rounds + 1):
        seed = options.seed + number - 1
        for workload in options.workloads:
            for name in options.systems if number % 2 else reversed(options.systems):
                if workload in SYSTEMS[name].workloads:
                    await results.run(
                        number, partial(measure, deployment, workload, name, count=options.jobs, seed=seed)
                    )
    return results


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    installs = not options.quick or any(SYSTEMS[name].queue != "rota" for name in options.systems)
    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=0 if options.quick else 2, patience_left_s=10)
    with contextlib.ExitStack() as stack:
        try:
            print("Preparing the environment and the servers …", file=sys.stderr)
            python = install() if installs else Path(sys.executable)
            server = stack.enter_context(private_server(None, **POSTGRES_DEFAULTS))
            needs_redis = any(SYSTEMS[name].queue == "celery" for name in options.systems)
            redis = stack.enter_context(private_redis(server.folder)) if needs_redis else None
        except NotInstalled as error:
            print(error, file=sys.stderr)
            return 1
        logs = (options.logs or server.folder).absolute()
        logs.mkdir(parents=True, exist_ok=True)
        facts = machine.facts(server.folder)
        deployment = Deployment(server, redis, load, python, with_pandas=installs, logs=logs)
        results = asyncio.run(measure_all(deployment, options))
    if options.json is not None:
        results.write(options.json, (), machine=facts)
    if results.samples:
        print(table(results.samples), report.disturbance(results.samples, limit=BACKGROUND_LOAD_MAX), sep="\n\n")
    for failure in results.failures:
        print(failure)
    return 1 if results.failures else 0
