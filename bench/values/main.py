"""Measures the CPU time of sending models, dataclasses, Structs and dicts as arguments, step results and results."""

import asyncio
import json
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from bench import processes, rounds
from bench.machine import BackgroundLoad
from bench.report import Line, NotMeasured, Sample, Target
from bench.rounds import BACKGROUND_LOAD_MAX, Rounds
from bench.server import Server, private_server

WORKLOADS: Final = ("new", "step", "result", "dicts", "lists")
KINDS: Final = {"model": "model", "validated": "model with a validator", "dataclass": "dataclass", "struct": "Struct"}
WAYS: Final = ("argument", "result")
SAME_COST: Final = 1.1
"""The ratio below which two costs count as the same, given the noise."""
QUICK_SCALE: Final = 0.1


def lines() -> Iterator[Line]:
    """Yields the lines of the report."""
    for kind, label in KINDS.items():
        key = f"new.{kind}"
        target = Target("new with a model / pydantic", 3, below=True) if kind == "model" else None
        yield Line("new", f"{label} : its library", key, f"{key}.library", unit="µs", target=target)
    for name in ("step", "result"):
        for kind, label in KINDS.items():
            key = f"{name}.{kind}"
            target = Target(f"{key} with an unused subclass / without", SAME_COST, below=True)
            yield Line(name, f"{label} : None", key, f"{name}.empty", unit="µs")
            yield Line(name, "  with an unused subclass : without", f"{key}.subclassed", key, unit="µs", target=target)
    for way in WAYS:
        key, target = f"dicts.{way}", Target(f"1 MB of dicts as the {way} / bare", 1.5, below=True)
        yield Line("dicts", f"1 MB as the {way} : bare", key, "dicts.bare", unit="ms", digits=1, target=target)
        yield Line("dicts", "  in PostgreSQL", f"{key}.server", "dicts.bare.server", unit="ms", digits=1)
    for kind, label in KINDS.items():
        for way in WAYS:
            yield Line("lists", f"{label}, 1 MB as the {way} : bare", f"lists.{kind}.{way}", "lists.bare", unit="ms")


LINES: Final = list(lines())


class Program:
    """Runs `program.py` on a server. `source` is a folder from which it imports Rota."""

    def __init__(self, server: Server, source: Path | None, scale: float) -> None:
        self._server, self._source, self._scale = server, source, scale

    async def _run(self, *args: str, dsn: str) -> str:
        log = self._server.folder / "program.log"
        settings = {"DSN": dsn, "SERVER_PID": str(self._server.pid), "SCALE": str(self._scale)}
        async with processes.running([sys.executable, "-m", *args], settings, log=log, source=self._source) as process:
            if await process.wait():
                raise NotMeasured(processes.tail(log))
        return log.read_text()

    async def _install(self, dsn: str) -> None:
        await self._run("rota", "migrate", "up", "--dsn", dsn, dsn=dsn)

    async def measure(self, names: Sequence[str], load: BackgroundLoad) -> list[Sample]:
        """Runs the workloads in a new process and a fresh database."""
        template = await self._server.template("installed", base="template0", fill=self._install)
        dsn = self._server.dsn(await self._server.fresh(template))
        since = load.reading()
        output = await self._run("bench.values.program", *names, dsn=dsn)
        others = load.share(since)
        return [Sample(key, value, others) for key, value in json.loads(output.splitlines()[-1]).items()]


async def measure_all(program: Program, names: Sequence[str], results: Rounds) -> None:
    """Runs all rounds."""
    for number in range(1, results.count + 1):
        await results.run(number, partial(program.measure, names, results.load))


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    parser = rounds.make_parser("values", __doc__, WORKLOADS, rounds="number of rounds (default: 5)")
    parser.add_argument("--source", type=Path, metavar="FOLDER", help="import Rota from this folder, such as a release")
    options = rounds.parse_args(parser, args, WORKLOADS, 5)
    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=0 if options.quick else 2, patience_left_s=4)
    results = Rounds(options.rounds, load)
    with private_server(None) as server:
        program = Program(server, options.source and options.source.absolute(), QUICK_SCALE if options.quick else 1)
        asyncio.run(measure_all(program, options.workloads, results))
    if options.json is not None:
        results.write(options.json, LINES)
    results.print_report(LINES)
    return 1 if results.failures else 0
