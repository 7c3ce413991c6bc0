"""Transactions that enqueue duplicates neither deadlock nor fail to serialize."""

import pytest

pytestmark = pytest.mark.ci


TASKS = """
    @app.task
    def plain(): ...
"""
PRODUCERS = """
    import random, threading, psycopg
    from concurrent.futures import ThreadPoolExecutor

    together = threading.Barrier(4, timeout=30)

    def keys(number):
        return [key(f"{number}:{n}") for key in (rota.open_key, rota.queued_key, rota.forever_key) for n in range(20)]

    def produce(seed):
        rng = random.Random(seed)
        with psycopg.connect(os.environ["ROTA_DSN"]) as conn:
            for number in range(10):
                jobs = [plain.using(dedupe=key, expires=rng.choice([None, 900])).new() for key in keys(number)]
                rng.shuffle(jobs)
                together.wait()
                app.sync.enqueue_many(jobs, conn=conn)
                conn.commit()

    app.sync.enqueue_many([plain.using(dedupe=key, expires=600).new() for n in range(10) for key in keys(n)])
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(produce, range(4)))
"""


@pytest.mark.soak
def test_duplicates_change_deadlines_in_the_order_of_their_keys(site):
    site.write(TASKS)
    site.run(PRODUCERS)
    assert site.sql("SELECT count(*) FROM rota.jobs") == [(600,)]


def test_a_long_transaction_enqueues_a_duplicate_of_a_job_that_reports_progress(site):
    site.write("""
        @app.task
        async def export():
            for rows in range(100_000):
                rota.current().progress(rows=rows)
                await asyncio.sleep(0.05)
    """)
    site.run("export.using(dedupe=rota.open_key('export')).enqueue()")
    site.worker()
    site.wait_until("state = 'leased' FROM rota.jobs")
    created = site.run("""
        import psycopg

        connections = [psycopg.connect(os.environ["ROTA_DSN"]) for _ in range(2)]
        for conn, level in zip(connections, ("REPEATABLE READ", "SERIALIZABLE")):
            conn.execute(f"SET TRANSACTION ISOLATION LEVEL {level}")
            conn.execute("SELECT 1")
        time.sleep(1.5)
        for conn in connections:
            print(export.using(dedupe=rota.open_key("export"), conn=conn).enqueue().created)
            conn.commit()
    """)
    assert created.split() == ["False", "False"]
