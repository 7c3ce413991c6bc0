"""A task that repeats forever stays one loop, however often it is enqueued during its runs."""

TASKS = """
    KEYS = {"replace": rota.replace_key, "debounce": lambda key: rota.debounce_key(key, wait_s=0.001)}

    def start(key, version, page):
        name = f"{key}:{page is None}"
        poll.using(dedupe=KEYS[key](name), order_key=name).enqueue(key, version, page)

    @app.task
    def poll(key: str, version: int, page: int | None):
        if version < 25:
            start(key, version + 1, page)
        if page is None:
            raise rota.Again(3600)
        raise rota.Again(3600, payload={"key": key, "version": version, "page": page + 1})
"""


def test_a_poller_with_a_replacing_key_stays_one_loop(site):
    site.write(TASKS)
    site.run("[start(key, 1, page) for key in KEYS for page in (None, 1)]")
    for _ in range(2):
        site.worker(ROTA_POLL_S="0.05")
    # A job that still waits for its order key is due in the year 9999.
    has_run = "run_after BETWEEN now() + '30 min' AND now() + '2 hours'"
    site.wait_until(f"count(*) = 4 FROM rota.jobs WHERE payload -> 'version' = '25' AND {has_run}")
    # The earlier versions wait for the outcome of the newest, and never run again.
    waits = "EXISTS (SELECT FROM rota.dependencies d WHERE d.job_id = j.id AND d.type = 'duplicate')"
    counts = site.sql(f"SELECT state, {waits}, count(*) FROM rota.jobs j GROUP BY 1, 2 ORDER BY 1, 2")
    assert counts == [("queued", False, 4), ("queued", True, 96)]
    site.run("[app.sync.cancel(app.sync.find(KEYS[key](f'{key}:{flag}'))) for key in KEYS for flag in (True, False)]")
    site.wait_until("count(*) = 100 FROM rota.jobs WHERE state = 'cancelled'")
