"""Transactions that take their unique keys in one `enqueue_many` do not deadlock, whatever their deadlines."""

import pytest

pytestmark = pytest.mark.soak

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


def stored_jobs(site, **environ):
    site.write(TASKS)
    site.run(PRODUCERS, **environ)
    return site.sql("SELECT count(*) FROM rota.jobs")[0][0]


def test_duplicates_change_deadlines_in_the_order_of_their_keys(site):
    assert stored_jobs(site) == 600


def test_producers_of_0_3_do_so_too(site, environ_of):
    assert stored_jobs(site, **environ_of("0.3.0")) == 600
