"""Tests of the chunk task on its own. They need no database, worker or model."""

from search.background import app
from search.embedding import embed


def states(jobs):
    return [app.sync.status(job).state for job in jobs]


def test_the_texts_of_one_organization_share_a_call(rota_queue, model):
    tea, coffee = (embed.using(tenant="acme").enqueue(text) for text in ("tea", "coffee"))
    embed.using(tenant="globex").enqueue("water")

    rota_queue.sync.drain()

    assert model.calls == [["tea", "coffee"], ["water"]]
    assert (app.sync.result(tea), app.sync.result(coffee)) == ([1, 0], [0, 1])


def test_a_text_without_words_fails_alone(rota_queue):
    jobs = [embed.enqueue(text) for text in ("tea", "* * *", "coffee")]

    rota_queue.sync.drain()

    assert states(jobs) == ["done", "failed", "done"]


def test_a_text_that_breaks_the_model_fails_alone(rota_queue):
    jobs = [embed.using(max_tries=1).enqueue(text) for text in ("tea", "poison", "coffee", "water")]

    rota_queue.sync.drain(for_s=60)

    assert states(jobs) == ["done", "failed", "done", "done"]
