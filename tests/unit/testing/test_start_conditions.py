"""The options `queue`, `expires`, `order_key` and `key_limit` in the test queue, and their validation."""

from datetime import datetime, timedelta
from enum import StrEnum

import pytest

import rota
from rota.testing import in_memory


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


def test_a_drain_follows_the_rate_of_a_key_and_expires_the_rest(app):
    send = app.task(lambda: None, name="send")
    limit = rota.KeyLimit("phone", rate=rota.Rate(2, timedelta(minutes=1)))
    with in_memory(app) as queue:
        for _ in range(5):
            send.using(key_limit=limit, expires=timedelta(seconds=90), queue=StrEnum("Queue", ["SMS"]).SMS).enqueue()
        assert [len(queue.sync.drain(for_s=seconds)) for seconds in (59, 2, 3600)] == [2, 2, 0]
        queue.assert_enqueued(send, queue="sms", state=rota.State.EXPIRED, count=1)


def test_a_step_cannot_move_its_job(app):
    def move():
        raise rota.Retry(queue="slow")

    app.job("work")(lambda ctx: ctx.step("move", move))
    with in_memory(app) as queue:
        app.sync.enqueue("work")
        queue.sync.drain()
        assert "A step cannot move its job" in queue.jobs[0].last_error


INVALID = {
    "queue": ["", "all", "a,b", "a\n", 7],
    "expires": [0, -1, True, float("nan"), "soon", datetime.fromisoformat("2030-01-01")],
    "order_key": ["", 7, "x" * 501, "a\0"],
    "key_limit": ["k", rota.KeyLimit("k"), rota.KeyLimit("k", concurrency=0), rota.KeyLimit("k", rate="5/m")],
}


@pytest.mark.parametrize("option", INVALID)
def test_an_invalid_option_is_refused_by_name(app, option):
    for value in INVALID[option]:
        with pytest.raises(rota.RotaError, match=option):
            app.new("work", **{option: value})


def test_a_drain_runs_every_cpu_bound_task(app):
    tasks = [app.task(lambda: None, name=name, limit="cpu") for name in "abc"]
    with in_memory(app) as queue:
        for task in tasks:
            task.enqueue()
        assert len(queue.sync.drain()) == 3
