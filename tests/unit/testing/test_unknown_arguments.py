"""Which invalid payloads wait for a newer worker, and what such a job keeps meanwhile."""

import pydantic
import pytest

import rota
from rota.testing import in_memory


class Strict(pydantic.BaseModel, extra="forbid"):
    width: int


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


@pytest.mark.parametrize(
    ("name", "payload", "unknown"),
    [
        ("task", '{"size": {"width": 1}, "newer": 1}', "'newer'"),
        ("task", '{"renamed": {"width": 1}}', "'renamed'"),
        ("task", '{"size": "invalid", "newer": 1}', "$.newer"),
        ("task", '{"size": {"width": 1, "height": 1}}', "height"),
        ("job", '{"width": 1, "height": 1}', "height"),
        ("task", '{"size": {"width": "wide"}}', None),
        ("task", '{"batch": {}}', None),
        ("job", '{"due_at": 1}', None),
    ],
)
def test_a_payload_waits_ten_minutes_only_if_it_has_an_unknown_name(app, name, payload, unknown):
    @app.task
    def task(size: Strict): ...

    @app.job
    def job(ctx, size: Strict): ...

    with in_memory(app) as queue:
        added = app.sync.enqueue(rota.NewJob(name, payload))
        queue.sync.drain()
        if unknown is not None:
            queue.clock.advance(599)
            queue.sync.drain()
            assert (queue.job(added.id).state, queue.job(added.id).tries) == ("queued", 0)
            queue.sync.drain(for_s=2)
        assert queue.job(added.id).state == "failed"
        assert (unknown or "") in queue.job(added.id).last_error


def test_a_waiting_job_keeps_its_turn_and_uses_neither_its_only_start_nor_the_rate(app):
    ran = []
    newer = rota.App(settings=rota.Settings()).task(lambda number, newer: None, name="work")
    options = {"name": "work", "at_most_once": True, "rate": rota.Rate(2, per_s=3600)}

    @app.task(**options)
    def work(number):
        ran.append(number)

    with in_memory(app) as queue:
        app.sync.enqueue(newer.using(order_key="key").new(1, newer=1))
        app.sync.enqueue("work", {"number": 2}, order_key="key")
        assert len(queue.sync.drain(for_s=10)) > 2
        assert not ran
        assert [(job.state, job.tries) for job in queue.jobs] == [("queued", 0)] * 2
