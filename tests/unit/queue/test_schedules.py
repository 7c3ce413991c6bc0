"""`app.schedules` on the in-memory queue."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest

import rota
from rota.testing import in_memory

app = rota.App(settings=rota.Settings())
schedules = app.sync.schedules


@dataclass
class Order:
    number: int


@app.job
def ship(ctx, order: Order): ...


@app.task
def digest(user_id: int):
    return user_id


@app.task
def subscribe():
    schedules.set("own", digest.new(1), every_s=60)
    schedules.set("shared", digest.new(1), every_s=60, tenant=rota.NO_TENANT)
    return [one.name for one in schedules.list()]


@pytest.fixture(autouse=True)
def queue():
    with in_memory(app) as queue:
        yield queue


def test_drain_runs_schedules_as_time_passes(queue):
    schedules.set("s", digest.new(7), every_s=timedelta(hours=1))
    assert queue.sync.drain() == []
    assert [run.result for run in queue.sync.drain(for_s=7200)] == [7, 7]
    assert schedules.pause("s") and queue.sync.drain(for_s=7200) == []
    assert schedules.resume("s") and queue.sync.drain() == []
    assert schedules.run("s").created and len(queue.sync.drain()) == 1
    assert schedules.delete("s") and not schedules.delete("s")


def test_schedules_and_passes_continue_after_an_expired_run():
    other = rota.App(settings=rota.Settings())

    @other.cron("* * * * *", expires=10)
    @other.task
    def beat(): ...

    with in_memory(other, schedules=True) as queue:
        other.sync.schedules.set("s", beat, cron="* * * * *", expires=10)
        queue.clock.advance(90)
        assert len(queue.sync.drain(for_s=30)) == 2
        queue.assert_enqueued(beat, state=rota.State.EXPIRED, count=2)


def test_a_job_manages_the_schedules_of_its_tenant(queue):
    subscribe.using(tenant="acme").enqueue()
    assert queue.sync.drain(reraise=True)[0].result == ["own"]
    shared, own = schedules.list()
    assert (shared.tenant, own.tenant, schedules.list(after=shared)) == (None, "acme", [own])


def test_enqueue_middleware_sees_the_job_when_it_is_stored():
    other = rota.App(settings=rota.Settings())

    @other.enqueue_middleware
    def sign(job):
        job.metadata["by"] = "ann"
        yield

    with in_memory(other):
        assert other.sync.schedules.set("s", "work", every_s=1).metadata == {"by": "ann"}


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ({"name": "a\n"}, "Invalid schedule name"),
        ({"cron": None}, "either"),
        ({"every_s": 5}, "either"),
        ({"cron": None, "every_s": 0}, "1 second"),
        ({"cron": None, "every_s": 5, "tz": "UTC"}, "no time zone"),
        ({"cron": "0 0 30 2 *"}, "cron line"),
        ({"tz": "Europe"}, "time zone"),
        ({"paused": "no"}, "paused"),
        ({"tenant": 7}, "tenant"),
        ({"job": digest.using(expires=datetime(2100, 1, 1, tzinfo=UTC)).new(1)}, "expires as a time"),
        ({"job": "other", "expires": 0.5}, "1 second"),
        ({"job": "other", "metadata": {"schedule": 1}}, "Rename"),
        ({"delay_s": 5}, "delay_s"),
        ({"job": digest}, "user_id"),
        ({"job": digest, "payload": {"user_id": "x"}}, "user_id"),
        ({"job": ship}, "number"),
        ({"job": "other", "payload": "x" * 300_000}, "256 KiB"),
        ({"job": "rota.webhook"}, "Rota's own"),
        ({"job": digest.using(dedupe=rota.open_key("k")).new(1)}, "option dedupe"),
        ({"job": digest.using(tenant="a").new(1), "tenant": "b"}, "only one"),
    ],
)
def test_an_invalid_schedule_is_refused(given, words):
    with pytest.raises((rota.EnqueueError, rota.PayloadError), match=words):
        schedules.set(**{"name": "s", "job": digest.new(1), "cron": "@daily"} | given)
    assert schedules.list() == []
