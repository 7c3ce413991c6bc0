"""Times deepcopy, Django's ORM and its templates in a script, in a worker's thread and in a child process."""

import asyncio
import json
import os
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from psycopg.conninfo import conninfo_to_dict

from bench import processes, rounds
from bench.machine import BackgroundLoad
from bench.own_code.workloads import WORKLOADS
from bench.report import Line, NotMeasured, Sample, Target
from bench.rounds import BACKGROUND_LOAD_MAX, Rounds
from bench.server import Server, private_server

PLACES: Final = ("thread", "child")
WAIT_S: Final = 120
LINES: Final = [
    Line(
        name,
        f"in a {place}, beside a script",
        f"{name}.{place}",
        f"{name}.script",
        unit=" ms",
        digits=1,
        target=Target(f"{name} in a {place} / script", 1.05, below=True),
    )
    for name in WORKLOADS
    for place in PLACES
]


class Project:
    """Runs the Django project on a server. `source` is a folder from which it imports Rota."""

    def __init__(self, server: Server, source: Path | None) -> None:
        parts = conninfo_to_dict(server.dsn())
        self._server, self._log = server, server.folder / "project.log"
        self._database = json.dumps({"NAME": parts.pop("dbname"), "OPTIONS": parts})
        self._running = partial(processes.running, log=self._log, source=source)

    def _settings(self, *apps: str) -> dict[str, str]:
        return {"DATABASE": self._database, "APPS": json.dumps(apps)}

    async def run(self, *args: str, apps: Sequence[str] = ()) -> str:
        """Runs a module, and returns its output."""
        async with self._running([sys.executable, "-m", *args], self._settings(*apps)) as process:
            if await process.wait():
                raise NotMeasured(processes.tail(self._log))
        return self._log.read_text()

    async def measure(self, names: list[str], load: BackgroundLoad) -> list[Sample]:
        """Runs the script, and then each task in a new worker."""
        since = load.reading()
        results = {"script": await self.run("bench.own_code.workloads", *names)}
        worker = [sys.executable, "-m", "django", "rota", "worker", "bench.own_code.tasks:app"]
        async with self._running(worker, self._settings("rota.contrib.django")):
            for place in PLACES:
                results[place] = await self._result(place, names)
            others = load.share(since)
        return [
            Sample(f"{name}.{place}", value, others)
            for place, result in results.items()
            for name, value in json.loads(result).items()
        ]

    async def _result(self, task: str, names: list[str]) -> str:
        job = await self._server.fetchval("SELECT id FROM rota.enqueue($1, $2)", task, json.dumps({"names": names}))
        for _ in range(WAIT_S * 2):
            await asyncio.sleep(0.5)
            if result := await self._server.fetchval("SELECT result FROM rota.jobs WHERE id = $1", job):
                return str(result)
        raise NotMeasured(f"the {task} has no result: {processes.tail(self._log)}")


async def measure_all(project: Project, names: list[str], results: Rounds) -> None:
    """Creates the tables, and runs all rounds."""
    await project.run("django", "migrate", apps=["rota.contrib.django"])
    for number in range(1, results.count + 1):
        await results.run(number, partial(project.measure, names, results.load))
    # The speed of a shared CPU changes for seconds at a time, so only the fastest rounds can be compared.
    slowest_first = sorted(results.samples, key=lambda sample: -sample.value)
    results.samples = list({sample.key: sample for sample in slowest_first}.values())


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if a measurement failed and 0 otherwise, even if a target was missed."""
    parser = rounds.make_parser("own_code", __doc__, list(WORKLOADS), rounds="number of rounds (default: 5)")
    parser.add_argument("--source", type=Path, metavar="FOLDER", help="import Rota from this folder, such as a release")
    options = rounds.parse_args(parser, args, list(WORKLOADS), 5)
    os.environ["DJANGO_SETTINGS_MODULE"] = "bench.own_code.settings"
    load = BackgroundLoad(limit=BACKGROUND_LOAD_MAX, patience_s=0 if options.quick else 2, patience_left_s=10)
    results = Rounds(options.rounds, load)
    with private_server(None) as server:
        asyncio.run(
            measure_all(Project(server, options.source and options.source.absolute()), options.workloads, results)
        )
    if options.json is not None:
        results.write(options.json, LINES)
    results.print_report(LINES)
    return 1 if results.failures else 0
