"""A delayed Celery task keeps the place of its send, as on Redis."""

import pytest

from rota.io.postgres.database import Database, Target
from rota.queue.io.store import Store
from tests.integration.celery_apps.rig import Shop
from tests.integration.programs import until

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
ADD = """INSERT INTO rota.open_jobs (id, kind, queue, payload, execution_id, created_at, run_after, priority)
         VALUES (gen_random_uuid(), $1, 'celery', '{}', nullif($1, 'own'), to_timestamp($2), to_timestamp($3), $4)"""
# Each job has a name, the times at which it is sent and due, and a priority. They are listed in the expected order.
QUEUES = {
    "a later backlog": [("delayed", 0, 50, 0), ("later", 10, 10, 0)],
    "an earlier backlog": [("earlier", 0, 0, 0), ("delayed", 5, 50, 0), ("later", 10, 10, 0)],
    "the order of due times": [("a", 3, 30, 0), ("b", 2, 40, 0), ("c", 1, 50, 0), ("later", 10, 10, 0)],
    "no backlog": [("a", 3, 30, 0), ("b", 2, 40, 0)],
    "priorities": [("urgent", 20, 20, 1), ("delayed", 0, 50, 0), ("later", 10, 10, 0)],
    "not due": [("later", 10, 10, 0), ("delayed", 0, 1e10, 0)],
    "a job of Rota": [("later", 10, 10, 0), ("own", 0, 50, 0)],
}


async def test_a_due_task_overtakes_only_the_jobs_that_were_sent_after_it(migrated_dsn):
    store = Store(database := Database(Target(migrated_dsn)))
    try:
        for limit in (1, 100):
            for name, jobs in QUEUES.items():
                await database.fetch("DELETE FROM rota.open_jobs")
                for job in jobs:
                    await database.fetch(ADD, *job)
                while (await store.poll([], holder="host:1:one"))._delayed:
                    assert await store._place_delayed(limit=limit)
                rows = await database.fetch("SELECT kind FROM rota.open_jobs ORDER BY priority DESC, run_after, id")
                assert [row["kind"] for row in rows] == [job[0] for job in jobs], name
    finally:
        await database.stop()


@pytest.mark.ci
def test_a_countdown_and_a_retry_start_between_the_earlier_and_the_later_tasks(tmp_path, migrated_dsn):
    code = 'ACTIONS["again"] = lambda task: (wait(task), task.retry(countdown=3600))'
    with Shop(tmp_path, migrated_dsn, code) as shop, shop.worker("--concurrency", "1", ROTA_POLL_S="0.1"):
        retried, blocker = shop.s("early", "again", "ok").delay(), shop.s("early", "wait").delay()
        earlier = shop.s("echo", 1).delay()
        shop.release(retried)
        shop.saw(blocker, "run")
        until(lambda: shop.jobs(retried)[0].state == "queued", "the retry")
        delayed, later = shop.s("late", "ok").apply_async(countdown=3600), shop.s("echo", 2).delay()
        shop.sql("UPDATE rota.open_jobs SET run_after = now() WHERE run_after > now() RETURNING id")
        until(lambda: len(shop.sql("SELECT FROM rota.open_jobs WHERE placed_epoch IS NOT NULL")) == 2, "the placement")
        shop.release(blocker)
        starts = [shop.ended(one).started_at for one in (earlier, retried, delayed, later)]
        assert starts == sorted(starts)
