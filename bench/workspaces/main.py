"""Benchmarks workspaces on a gateway, a runner with Podman, and SeaweedFS, each beside the bare tool."""

import argparse
import sys
from collections.abc import Sequence
from functools import partial
from typing import Final

import uvloop

from bench import machine, rounds
from bench.machine import BackgroundLoad
from bench.report import Line, NotMeasured, Sample, Target
from bench.rounds import BACKGROUND_LOAD_MAX, Measurement, Rounds
from bench.server import Server, private_server
from bench.workspaces import memory, segments, workloads
from bench.workspaces.deployment import Deployment, deployed
from rota.errors import RotaError

WORKLOADS: Final = (
    "open",
    "exec",
    "build",
    "render",
    "write",
    "hydrate",
    "segments",
    "rebuilt",
    "kill",
    "lease",
    "memory",
)
FLAT: Final = 1.5
"""A cost counts as flat if it grows by less than this factor."""


def lines_of(options: argparse.Namespace) -> list[Line]:
    """Returns the lines of the report, which name the sizes of this run."""
    (few, many), mib = options.files, options.mib

    def line(workload: str, label: str, keys: tuple[str, str], bound: float | None = None, unit: str = "ms") -> Line:
        target = None if bound is None else Target(" / ".join(keys), bound, below=True)
        return Line(workload, label, *keys, unit, 1 if unit == "ms" else 2, target)

    return [
        line("open", "to the first answered op : podman run and exec", ("open.rota", "open.bare"), 2),
        line("exec", "a trivial script : podman exec", ("exec.rota", "exec.bare"), 1.2),
        line("build", "changing 200 files : podman exec and their upload", ("build.rota", "build.bare"), 2),
        line("render", f"{options.frames} frames, delivered : podman exec", ("render.rota", "render.bare"), 1.1),
        line("write", "with its journal entry : an op and two PUTs", ("write.rota", "write.bare"), 2),
        line("hydrate", f"{few:,} files : downloading them", ("few.rota", "few.bare"), 2),
        line("hydrate", f"{many:,} files : downloading them", ("many.rota", "many.bare"), 2),
        line("hydrate", f"per file of {many:,} : of {few:,}", ("many.per_file", "few.per_file"), FLAT, "ms/file"),
        line("hydrate", f"open from a journal of {few:,} : downloading", ("few.restore", "few.bare")),
        line("hydrate", f"open from a journal of {many:,} : downloading", ("many.restore", "many.bare")),
        line("segments", f"a set of {options.segments} : upload and copy", ("segments.rota", "segments.bare"), 3),
        *(
            line("rebuilt", f"open after {workloads.BUILDS} builds : after one, {label}", keys, FLAT)
            for name, label in (("large", "4 large files"), ("small", "2,000 small files"))
            for keys in [(f"{name}.builds.rota", f"{name}.builds.bare")]
        ),
        line("kill", "closed socket, between ops : the rebuild alone", ("idle.total", "idle.rebuild"), unit="s"),
        line("lease", "closed socket, during an op : the rebuild alone", ("busy.total", "busy.rebuild"), unit="s"),
        line("lease", "silent socket : the rebuild alone", ("silent.total", "silent.rebuild"), unit="s"),
        *(
            line("memory", f"{role}, {mib['large']:,} MiB : {mib[size]:,} MiB", keys, bound, "MiB")
            for role in ("runner", "engine")
            for size, bound in (("small", None), ("medium", FLAT))
            for keys in [(f"{role}.large", f"{role}.{size}")]
        ),
    ]


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = rounds.make_parser(
        "workspaces", __doc__, WORKLOADS, rounds="number of rounds; lease and memory run only once (default: 3)"
    )
    options = rounds.parse_args(parser, args, WORKLOADS, 3)
    options.times = 1 if options.quick else 10
    options.frames = 30 if options.quick else 1800
    options.build_bytes = 2_000_000 if options.quick else 40_000_000
    options.files = (20, 100) if options.quick else (200, 2000)
    options.segments = 20 if options.quick else 400
    options.mib = (
        {"small": 1, "medium": 64, "large": 128} if options.quick else {"small": 1, "medium": 128, "large": 1024}
    )
    return options


def plan(deployment: Deployment, options: argparse.Namespace, *, first: bool) -> list[Measurement]:
    """Returns the measurements of one round, in order."""
    steps: dict[str, list[Measurement]] = {
        "open": [partial(workloads.opening, deployment, options.times)],
        "exec": [partial(workloads.commands, deployment, 3 * options.times)],
        "build": [partial(workloads.builds, deployment, options.times)],
        "render": [partial(workloads.renders, deployment, options.frames)],
        "write": [partial(workloads.writes, deployment, 20 * options.times)],
        "hydrate": [
            partial(workloads.hydrates, deployment, *size) for size in zip(("few", "many"), options.files, strict=True)
        ],
        "segments": [partial(segments.measure, deployment, options.segments, 1 if options.quick else 3)],
        "rebuilt": [
            partial(workloads.reopening, deployment, name, files, options.build_bytes)
            for name, files in (("large", 4), ("small", 2000))
        ],
        "kill": [partial(workloads.recovery, deployment, "idle")],
    }
    if first:
        steps["lease"] = [partial(workloads.recovery, deployment, name) for name in ("busy", "silent")]
        steps["memory"] = [partial(memory.measure, deployment, *size) for size in options.mib.items()]
    return [step for name in WORKLOADS if name in options.workloads for step in steps.get(name, ())]


async def measure_all(server: Server, options: argparse.Namespace) -> Rounds:
    """Runs all rounds."""
    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=0.0 if options.quick else 10.0, patience_left_s=30.0)
    results = Rounds(options.rounds, load)

    async def with_load(measure: Measurement) -> list[Sample]:
        since = load.reading()
        try:
            samples = await measure()
        except RotaError as error:
            raise NotMeasured(str(error)) from error
        share = load.share(since)
        return [Sample(sample.key, sample.value, share) for sample in samples]

    async with deployed(server.dsn(), server.folder) as deployment:
        for number in range(1, options.rounds + 1):
            for measure in plan(deployment, options, first=number == 1):
                await results.run(number, partial(with_load, measure))
    return results


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    options = parse(args)
    try:
        with private_server(None) as server:
            facts = machine.facts(server.folder)
            results = uvloop.run(measure_all(server, options))
    except NotMeasured as error:
        print(error, file=sys.stderr)
        return 1
    if options.json is not None:
        results.write(options.json, lines_of(options), machine=facts)
    results.print_report(lines_of(options))
    return 1 if results.failures else 0
