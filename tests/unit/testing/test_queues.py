"""The test queue drains, pauses and finds jobs by their queue."""

import pytest

import rota
from rota.testing import in_memory

app = rota.App(settings=rota.Settings(roles={"media": ("encode",)}))


@app.task(queue="video")
def encode(name: str):
    return name


@app.task
def mail(name: str):
    return name


@pytest.fixture
def queue():
    with in_memory(app) as queue:
        encode.enqueue("film")
        mail.enqueue("news")
        encode.using(queue="urgent").enqueue("clip")
        mail.using(queue="video", delay_s=60).enqueue("ready")
        yield queue


def drained(queue, **options):
    return [run.result for run in queue.sync.drain(for_s=60, **options)]


@pytest.mark.parametrize(
    ("queues", "results"),
    [("urgent", ["clip"]), (["video"], ["film", "ready"]), (["media", "default"], ["film", "news"]), ([], [])],
)
def test_a_drain_runs_only_its_queues_and_leaves_the_rest(queue, queues, results):
    assert drained(queue, queues=queues) == results
    assert len(drained(queue)) == 4 - len(results)


def test_a_paused_queue_holds_the_tasks_of_its_role(queue):
    app.sync.pause(queue="video")
    assert drained(queue) == ["news", "clip"]
    assert drained(queue, queues=["media"]) == drained(queue) == []
    app.sync.resume(queue="video")
    assert drained(queue) == ["film", "ready"]


def test_a_job_is_in_the_queue_of_its_role_unless_it_names_one(queue):
    for name, payload in (("video", "film"), (None, "film"), ("urgent", "clip")):
        assert [job.payload["name"] for job in queue.assert_enqueued(encode, queue=name)] == [payload]
    queue.assert_not_enqueued(encode, queue="default")


def test_a_job_of_another_queue_does_not_hold_a_mutex(queue):
    for name in ("slow", "fast"):
        mail.using(queue=name, key_limit=rota.KeyLimit("k", concurrency=1)).enqueue(name)
    assert drained(queue, queues=["fast"]) == ["fast"]
