"""A Celery worker whose queues and tasks change while it runs."""

import pytest

from tests.integration.celery_apps.rig import Shop, outcome
from tests.integration.programs import WAIT_S, until

pytestmark = [pytest.mark.filterwarnings("ignore::DeprecationWarning"), pytest.mark.ci]
REPLIED = {"reply": True, "timeout": WAIT_S, "limit": 1}
MORE = """
from celery.worker.control import control_command

@control_command()
def learn(state):
    app.task(name="learned", **OPTIONS)(act)
    state.consumer.update_strategies()

@control_command()
def restart_step(state):
    (step,) = [one for one in state.consumer.steps if one.alias == "Rota"]
    step.stop(state.consumer)
    step.start(state.consumer)
    step.register_with_event_loop(state.consumer, state.consumer.hub)
"""


@pytest.fixture
def shop(default_server, tmp_path):
    with default_server.database(template=default_server.template()) as dsn, Shop(tmp_path, dsn, MORE) as shop:
        yield shop


def held(shop):
    return {job.execution_id for job in shop.sql("SELECT execution_id FROM rota.open_jobs WHERE state = 'leased'")}


@pytest.mark.matrix
@pytest.mark.parametrize("pool", ["gevent", "prefork", "threads"])
def test_queues_share_one_window_and_a_cancelled_one_gets_no_further_task(shop, pool):
    control = shop.app.control
    running = shop.s("late", "wait").apply_async(queue="video")
    with shop.celery_worker("-P", pool, "-c", "1", "--prefetch-multiplier", "3", "-Q", "celery,video"):
        shop.saw(running, "run")
        prefetched, kept = (shop.s("late", "ok").apply_async(queue=queue) for queue in ("video", "celery"))
        until(lambda: len(held(shop)) == 3, "the prefetch")
        added = [shop.s("late", "ok").apply_async(queue=f"q{number}") for number in range(3)]
        for number in range(3):
            assert control.add_consumer(f"q{number}", **REPLIED)
        until(lambda: shop.sql("SELECT FROM rota.role_capacities WHERE 'q2' = ANY (roles)"), "the registration")
        until(lambda: shop.sql("SELECT FROM rota.celery_subscriptions WHERE 'q2' = ANY (queues)"), "the subscription")
        assert held(shop) == {running.id, prefetched.id, kept.id}
        assert len(shop.sql("TABLE rota.servers")) == 1

        assert control.cancel_consumer("video", **REPLIED)
        dropped = shop.s("late", "ok").apply_async(queue="video")
        shop.release(running)
        assert {(job.state, job.lease_epoch) for job in map(shop.ended, [running, prefetched, kept, *added])} == {
            ("done", 1)
        }
        until(lambda: not held(shop), "the return")
        assert [(job.state, job.tries) for job in shop.jobs(dropped)] == [("queued", 0)]
        assert control.add_consumer("video", **REPLIED)
        assert (shop.ended(dropped).state, shop.events(dropped).count("run")) == ("done", 1)


def test_a_new_task_shares_the_window_and_a_restarted_consumer_resumes(shop):
    results = [shop.s("learned", "wait").delay() for _ in range(3)]
    with shop.celery_worker("-P", "threads", "-c", "1", "--prefetch-multiplier", "2"):
        assert shop.app.control.broadcast("learn", **REPLIED)
        shop.saw(results[0], "run")
        until(
            lambda: shop.sql(
                "SELECT FROM rota.declared_kinds WHERE kind = 'learned' AND signature ->> 'layout' = 'celery'"
            ),
            "the registration",
        )
        until(lambda: len(held(shop)) == 2, "the prefetch")
        assert shop.app.control.broadcast("restart_step", **REPLIED)
        for result in results:
            shop.release(result)
        assert [(outcome(one), shop.events(one).count("run")) for one in results] == [(0, 1)] * 3
