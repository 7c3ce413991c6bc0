"""A migration gives the default price to the runner jobs that were stored without one."""

import itertools
from uuid import uuid4

import psycopg
from psycopg.types.json import Jsonb

from rota.runners.codes import JobType
from rota.runners.gateway.usage import Rates, usage_of
from rota.runners.records import DESKTOP, POOL
from tests.compat.deployment import source_of
from tests.integration.programs import run_rota

REQUESTS = [
    None,
    7,
    [{"durationSec": 60}],
    {"durationSec": 30},
    {"durationSec": 1.5, "width": 960, "height": 540},  # The price lies exactly between two amounts.
    {"durationSec": 100, "width": 1280.5, "height": 721},
    {"durationSec": 10**9, "width": 10**9, "height": 10**9},
    {"durationSec": "60", "width": -1, "height": True},
    {"durationSec": [60], "width": None},
]
ADD = """
    WITH job AS (
        INSERT INTO rota.open_jobs (id, kind, place, payload, tenant, execution_id, max_tries)
        VALUES (%s, %s, %s, %s, 'acme', 'e', 1) RETURNING id
    )
    INSERT INTO rota.runner_jobs
        (job_id, idempotency_key, execution_id, output_bytes_max, timeout_s, idle_s, one_shot, created_at)
    SELECT id, id, 'e', 1, 1, 1, false, now() FROM job
"""


def test_a_job_without_a_price_gets_that_of_the_default_rates(default_server, tmp_path):
    with default_server.database() as dsn, psycopg.connect(dsn, autocommit=True) as conn:

        def rota(*args, **environ):
            done = run_rota(args, folder=tmp_path, environ={"ROTA_DSN": dsn, **environ})
            assert done.status == 0, done.err

        previous = {"PYTHONPATH": str(source_of("0.7.0"))}
        rota("migrate", "up", **previous)
        expected = {}
        for job_type, target, requested in itertools.product([*JobType, "other"], [POOL, DESKTOP], REQUESTS):
            job_id, spec = uuid4(), {"requested": requested}
            conn.execute(ADD, [job_id, str(job_type), target, Jsonb(spec)])
            usage = usage_of(job_type, spec, target=target, rates=Rates())
            expected[job_id] = usage.credits, usage.units
        rota("jobs", "cancel", str(next(iter(expected))), **previous)  # An ended job is priced too.
        rota("migrate", "up")
        rows = conn.execute("SELECT job_id, price, units FROM rota.runner_jobs")
        assert {job_id: (price, units) for job_id, price, units in rows} == expected
