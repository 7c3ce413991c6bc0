"""A task of an exchange moves only in a form in which it and its retries run."""

import pytest
from kombu import Exchange, Queue
from kombu.common import Broadcast

from tests.integration.celery_apps.transfer.deployment import Deployment

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
QUEUES = "SELECT queue FROM rota.open_jobs"


@pytest.mark.ci
def test_a_workers_own_broadcast_queue_stays_and_one_with_a_fixed_name_moves(tmp_path, new_broker):
    with (
        Deployment(tmp_path / "old", new_broker("rota")) as old,
        Deployment(tmp_path / "new", new_broker("rota")) as new,
        old.app.connection() as connection,
    ):
        own, shared = Broadcast("each")(connection), Broadcast("all", queue="shared")(connection)
        for queue in (own, shared):
            queue.declare()
            old.app.send_task("work", exchange=queue.exchange, routing_key="any", countdown=600)
        done = old.transfer(new.url, "--app", "shop:app")
        assert (done.status, old.sql(QUEUES), new.sql(QUEUES)) == (1, [own.name], ["shared"])
    assert "Send it again to the destination" in done.err


@pytest.mark.parametrize("broker", ["rota", pytest.param("redis", marks=pytest.mark.ci)])
def test_a_moved_task_retries_whoever_has_bound_its_queue(tmp_path, new_broker, broker):
    with (
        Deployment(tmp_path / "old", new_broker("rota"), topics=True) as old,
        Deployment(tmp_path / "new", new_broker(broker), topics=True) as new,
    ):
        # The app binds HighPri to order.#, and only this sender binds it to vip.
        for key in ("order.new", "vip"):
            queue = Queue("HighPri", Exchange("topics", "topic"), key)
            with old.app.connection() as connection:
                queue(connection).declare()
            old.app.send_task("work", kwargs={"retry_now": True}, task_id=key, queue=queue)
        new.send([])  # It binds the app's queues, as their workers would.
        done = old.transfer(new.url, "--app", "shop:app")
        assert done.status == 0 and "without their routing keys" in done.err
        with new.worker("celery"):
            events = new.serve("HighPri")
    runs = sorted((event[1], event[3]) for event in events if event[0] == "run" and not event[1].startswith("last-"))
    assert runs == [("order.new", 0), ("order.new", 1), ("vip", 0), ("vip", 1)]
    assert (("route", "order.new", "topics", "order.new") in events) == (broker == "rota")
