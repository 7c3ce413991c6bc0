"""The Celery tasks, typed steps, queue pauses and held keys that release 0.4.0 stored continue after an upgrade."""

import json

import psycopg
import pytest

from tests.compat.deployment import environ_of, on_both_releases, restore
from tests.compat.depot_scenario import start_workers


@pytest.fixture
def site(tmp_path, dsn):
    with restore("0.4.0", tmp_path / "depot", dsn) as deployment:
        deployment.json("migrate", "up")
        yield deployment


@on_both_releases
def test_open_work_continues(site, worker):
    for job in site.job_ids("kind IN ('ship', 'count_stock')"):
        site.json("jobs", "signal", job, "pickup")
    start_workers(site, "orders,later", **environ_of(worker))

    assert json.loads(site.call("orders.py", "print_results")) == {
        "finished": ["finished", "recorded"],
        "waiting": ["datetime.date(2026, 3, 1)", "new"],
        "chord": [[[1, "recorded"], [2, "new"]], "new"],
        "chain": [[["first", "recorded"], "new"], "new"],
        "revoked": "REVOKED",
    }

    site.wait_until("count(*) = 0 FROM rota.open_jobs WHERE kind IN ('ship', 'count_stock')")
    assert site.sql("SELECT result FROM rota.jobs WHERE kind IN ('ship', 'count_stock') ORDER BY kind") == [
        (["recorded", "new"],),
        (["FragileParcel", {"origin": "recorded", "padding": 3}, "recorded", "new"],),
    ]

    paused = "FROM rota.jobs WHERE kind = 'label' AND queue = 'returns'"
    assert site.sql(f"SELECT state {paused}") == [("queued",)]
    site.json("resume", "--queue", "returns")
    site.wait_until(f"""result = '["paused", "new"]' {paused}""")
    with psycopg.connect(site.dsn) as conn:  # The hold had an hour left when it was recorded.
        conn.execute("UPDATE rota.key_holds SET until = least(until, now()) WHERE key = 'carrier'")
    site.wait_until("""result = '["held", "new"]' AND key_concurrency = 2 FROM rota.jobs WHERE limit_key = 'carrier'""")
    assert site.sql("SELECT order_key FROM rota.schedules WHERE name = 'inventory'") == [("shelf:1",)]
