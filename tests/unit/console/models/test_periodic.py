"""The schedules in the code and their runs, as the console shows them."""

from uuid import UUID

import pytest

from rota.console.models.periodic import periodic_task
from rota.queue.periodic import PeriodicRow
from tests.unit.console.models.rows import NOW, ago, job_row


def task(*runs, state="queued", orphan=False):
    row = PeriodicRow("sweep", "every 60 s", 0, ago(-60), False, None, None, UUID(int=1), state, ago(-5), 0, False, NOW)
    return periodic_task(row, runs, orphan=orphan)


@pytest.mark.parametrize(("state", "running"), [("leased", True), ("queued", False), (None, False)])
def test_a_schedule_is_running_while_its_job_is(state, running):
    assert task(state=state).running is running


def test_a_schedule_has_the_time_of_its_open_job_and_a_remark_without_a_worker():
    assert (task().next_run_at, task().remarks) == (ago(-5), [])
    assert task(orphan=True).remarks == ["no live worker runs it"]


@pytest.mark.parametrize(
    ("started_at", "finished_at", "duration_s"), [(ago(2.5), NOW, 2.5), (None, NOW, None), (NOW, None, None)]
)
def test_a_run_has_a_duration_if_it_started_and_ended(started_at, finished_at, duration_s):
    (run,) = task(job_row("cancelled", started_at=started_at, finished_at=finished_at)).runs
    assert run.duration_s == duration_s


def test_a_run_that_succeeded_in_the_end_shows_no_error():
    runs = task(
        job_row("done", last_error="first try"), job_row("failed", last_error="e" * 501), job_row("expired")
    ).runs
    assert [run.error for run in runs] == [None, "e" * 500, None]
