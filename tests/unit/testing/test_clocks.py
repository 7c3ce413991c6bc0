"""The in-memory queue with times that a test computes from its own clock, which may be frozen."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest
from freezegun import freeze_time

import rota
from rota.testing import in_memory


@pytest.fixture
def app():
    app = rota.App(settings=rota.Settings(dsn="postgresql://localhost/none"))

    @app.task
    async def remind() -> None:
        await asyncio.sleep(0.001)

    return app


def check_run_after(app, queue):
    app.sync.enqueue("remind")
    later = datetime.now(UTC) + timedelta(hours=1)
    app.sync.enqueue("remind", run_after=later)
    app.sync.enqueue("remind", run_after=datetime.now(UTC))
    assert queue.jobs[1].run_after == later
    assert [len(queue.sync.drain(for_s=for_s)) for for_s in (None, 3000, 600)] == [2, 0, 1]


def test_a_time_from_the_applications_clock_is_due_then(app):
    with in_memory(app) as queue:
        check_run_after(app, queue)


@pytest.mark.slow
def test_freezegun_sets_the_start_and_does_not_stop_a_handlers_timers(app):
    with in_memory(app) as queue, freeze_time("2020-02-03"):
        check_run_after(app, queue)
    assert queue.clock.now == datetime(2020, 2, 3, 1, tzinfo=UTC)


def test_periodic_tasks_keep_their_fixed_start_and_a_time_before_it_is_reported(app):
    with in_memory(app, schedules=True) as queue, freeze_time("2020-02-03"):
        assert queue.clock.now == datetime(2030, 1, 1, 12, tzinfo=UTC)
        with pytest.warns(UserWarning, match="due at once"):
            app.sync.enqueue("remind", run_after=datetime.now(UTC) + timedelta(hours=1))
