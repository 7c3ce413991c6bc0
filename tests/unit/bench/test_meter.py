"""The meter files in which benchmark workers count job starts."""

import time
from pathlib import Path

from bench.queue.meter import Meter, started, waits


def test_starts_are_summed_over_all_files_with_the_earliest_start_time(tmp_path: Path) -> None:
    one, two = Meter(tmp_path / "1"), Meter(tmp_path / "2")
    (tmp_path / "3").touch()  # A file that is still being created.
    assert started(tmp_path.iterdir()) == (0, float("inf"))
    before = time.monotonic()
    one.started()
    between = time.monotonic()
    for _ in range(3):
        two.started()
        one.started()
    count, first = started(tmp_path.iterdir())
    assert count == 7
    assert before <= first <= between


def test_waiting_times_of_warm_up_jobs_are_ignored(tmp_path: Path) -> None:
    meter = Meter(tmp_path / "1", waits=3)
    for number, seconds in ((-1, 9.0), (0, 0.5), (2, 0.25), (3, 9.0)):
        meter.waited(number, seconds)
    assert waits(tmp_path / "1") == [0.5, 0.25]
