"""The pytest fixtures of `rota.testing`."""

import pytest

import rota
from rota.testing.fixtures import rota_clock, rota_dsn, rota_queue

__all__ = ["rota_clock", "rota_dsn", "rota_queue"]  # fixtures

app = rota.App(settings=rota.Settings())


@app.task
def greet(name: str) -> str:
    return f"Hello {name}"


@pytest.fixture
def rota_app() -> rota.App:
    return app


@pytest.mark.parametrize("name", ["Ada", "Bob"])
def test_each_test_has_its_own_queue_which_follows_the_clock(rota_queue, rota_clock, name):
    greet.using(delay_s=60).enqueue(name)
    rota_queue.assert_enqueued(greet, count=1)
    assert not rota_queue.sync.drain()
    rota_clock.advance(60)
    assert [run.result for run in rota_queue.sync.drain()] == [f"Hello {name}"]
