"""Ten times as much other work at most doubles the buffers of a worker's job, and of its poll.

`-s` prints the counts. The shapes are in catalogue.py.
"""

import json
import os
import subprocess
import sys

import pytest

from tests.budgets.counting import quiet_server
from tests.budgets.shapes.catalogue import SHAPES, SIZES
from tests.pages import ROOT
from tests.postgres_servers import ALL_SERVERS

STATISTICS = ("fresh", "empty")
"""Whether the job tables are analyzed after each load, or only while they are empty."""
FIRST_CASES = {("another queue of the task", "own limit", "fresh"), ("another queue of the task", "celery", "empty")}
"""The cases of `./dev test`."""


def marks_of(case: tuple[str, str, str]):
    """The workers share most of their SQL, so CI leaves one of them to the soak for each state of the statistics."""
    _, worker, statistics = case
    if case in FIRST_CASES:
        return ()
    if (worker, statistics) in {("own limit", "empty"), ("shared slots", "fresh")}:
        return pytest.mark.soak
    return pytest.mark.ci


def cases():
    for name, shape in SHAPES.items():
        for worker in shape.workers:
            for statistics in STATISTICS:
                case = (name, worker, statistics)
                yield pytest.param(*case, marks=marks_of(case))


@pytest.fixture(scope="module", params=ALL_SERVERS)
def quiet(request, fast_place):
    place = fast_place / "shapes"
    place.mkdir(exist_ok=True)
    with quiet_server(request.param, place) as server:
        yield server


class Program:
    """One process for all cases, because its imports take longer than a case."""

    def __init__(self, folder) -> None:
        self._folder, self._process = folder, None

    def costs(self, *case: str):
        if self._process is None:
            inherited = {name: text for name, text in os.environ.items() if not name.startswith("ROTA_")}
            self._process = subprocess.Popen(
                [sys.executable, "-m", "tests.budgets.shapes.program"],
                cwd=self._folder,
                env={**inherited, "PYTHONHASHSEED": "0", "PYTHONPATH": str(ROOT)},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
        try:
            print(json.dumps(case), file=self._process.stdin, flush=True)
            return json.loads(self._process.stdout.readline())
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        if self._process is not None:
            with self._process as process:
                process.kill()
            self._process = None


@pytest.fixture(scope="module")
def program(fast_place):
    program = Program(fast_place)
    yield program
    program.stop()


@pytest.mark.parametrize(("shape", "worker", "statistics"), list(cases()))
def test_ten_times_the_other_work_at_most_doubles_the_cost(quiet, program, shape, worker, statistics):
    with quiet.database(template=quiet.template()) as dsn:
        small, large = program.costs(dsn, shape, worker, statistics)
    allowed = SHAPES[shape].limits.get(worker, 0) * SIZES[1] / 1000
    grown = []
    for unit in ("job", "poll"):
        before, after = sum(small[unit].values()), sum(large[unit].values())
        print(f"{quiet.name}, {shape}, {worker}, {statistics}: a {unit} reads {before:.0f} and {after:.0f} buffers")
        if after > max(2 * before, before + allowed):
            grown.append(f"The buffers of a {unit} grew from {small[unit]} to {large[unit]}.")
    assert not grown, "\n".join(grown)
