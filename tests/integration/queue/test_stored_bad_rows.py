"""A job that release 0.7.0 has accepted from SQL ends properly, and stops no statement for the other jobs."""

from collections import Counter
from datetime import UTC, datetime, timedelta
from random import Random

import psycopg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from rota.queue.history.retention import Rule
from rota.queue.job import ClaimRequest, Finish, Outcome
from rota.queue.limits import Limits
from rota.queue.monitor.io.statistics import Statistics
from tests.integration.waiting import HOLDER, Jobs
from tests.old_schemas import install_release

NOISE = Random(1).randbytes(2000).hex()
"""Text that PostgreSQL does not compress."""
ARGUMENTS = [
    "tenant => 'healthy'",
    *[f"tenant => '{NOISE[:length]}'" for length in (201, 1800, 2600, 2650)],
    "priority => -2147483648",
    "run_after => '0001-01-01 00:00+00'",
    "payload => (repeat('[', 3000) || repeat(']', 3000))::jsonb",
    "payload => '[1e5000]'",
    "trace => E'\\n{'",
]
TENANT_COUNT = 5
ENDINGS = {"ok": "done", "bad": "failed", "try": "done", "lost": "failed", "off": "cancelled", "late": "expired"}
"""The state in which the jobs of each kind end."""
CONDITIONS = {"ok": "limit_key => 'key', key_concurrency => 99", "late": "expires_at => now()"}
ON_FAILURE = "a_kind_with_a_longer_name_" * 7


@pytest.fixture
async def jobs(dsn):
    install_release(dsn, "0.7.0")
    with psycopg.connect(dsn) as conn:
        conn.execute("SELECT rota.add_webhook_target('https://a.example', '{rota.*}')")
        for kind in ENDINGS:
            for arguments in ARGUMENTS:
                conditions = CONDITIONS.get(kind, "max_tries => 2" if kind == "try" else "max_tries => 1")
                conn.execute(f"SELECT rota.enqueue_with('{kind}', {arguments}, {conditions})")
        conn.execute(
            """INSERT INTO rota.batches (id, jobs, then_kind, then_payload, then_tenant)
               SELECT gen_random_uuid(), 0, %s, '{}', tenant FROM rota.jobs WHERE kind = 'ok'""",
            [f"then_{NOISE[:190]}"],
        )
        conn.execute("SELECT rota.enqueue('far', run_after => '9999-12-31 23:59+00')")
    await migrate.up(Target(dsn))
    made = Jobs(dsn)
    yield made
    await made.database.stop()


async def test_each_job_ends_and_is_counted_and_deleted(jobs):
    store, fetch = jobs.store, jobs.database.fetch

    async def claim(kind):
        request = ClaimRequest(kind, 99, 30.0, 3, limits=Limits(fair=True))
        claimed = await store.claim_turns([request], holder=HOLDER)
        assert len(claimed) == len(ARGUMENTS), kind
        return claimed

    async def end(kind, outcome):
        error = None if outcome is Outcome.DONE else "OSError: the bank is down"
        await store.finish([Finish(job.lease, outcome, error=error) for job in await claim(kind)])

    await fetch("SELECT rota.count_queued()")
    await store.poll([*ENDINGS, "far"], holder=HOLDER)
    await store.declare_on_failure(HOLDER, dict.fromkeys(ENDINGS, ON_FAILURE))
    await store.admit()
    await end("ok", Outcome.DONE)
    await end("bad", Outcome.FAILED)
    await end("try", Outcome.RETRY)
    await end("try", Outcome.DONE)
    await store.cancel([row["id"] for row in await fetch("SELECT id FROM rota.jobs WHERE kind = 'off'")])
    running = await claim("lost")
    assert NOISE[:2650] in {job.tenant for job in running}
    later = datetime.now(UTC) + timedelta(minutes=1)
    await store.sweep(strict=["lost"], now=later)
    assert len(await store.close_batches()) == len(ARGUMENTS)

    ended = await fetch("SELECT kind, state, tenant FROM rota.ended_jobs")
    assert Counter((row["kind"], row["state"]) for row in ended) == dict.fromkeys(ENDINGS.items(), len(ARGUMENTS))
    assert len({row["tenant"] for row in ended} - {None}) == TENANT_COUNT
    queued = dict(map(tuple, await fetch("SELECT kind, count(*) FROM rota.open_jobs GROUP BY kind")))
    assert queued[ON_FAILURE] == 2 * len(ARGUMENTS)
    assert queued["rota.webhook"] >= 2 * len(ARGUMENTS)

    await fetch("UPDATE rota.ended_jobs SET finished_at = now() - interval '1 hour'")
    await Statistics(jobs.database).roll_up()
    ((counted, failed),) = await fetch(
        """SELECT (SELECT sum(jobs) FROM rota.ended_counts WHERE scope <> 'all'),
                  (SELECT sum(failed) FROM rota.error_counts)"""
    )
    assert (counted, failed) == (len(ended), 2 * len(ARGUMENTS))
    await store.cancel([row["id"] for row in await fetch("SELECT id FROM rota.open_jobs")])
    for has_failed in (False, True, False):
        await store.prune(Rule(None, has_failed, 0.0), now=later)
    assert await fetch("SELECT kind FROM rota.jobs") == []


async def test_a_history_that_the_rollup_could_not_index_is_counted(migrated_dsn):
    jobs = Jobs(migrated_dsn)
    try:
        await jobs.database.fetch(
            """INSERT INTO rota.ended_changes (finished_at, jobs, charted, kind, state, tenant, retried)
               VALUES (now(), 0, true, 'work', 'queued', $1, 1)""",
            NOISE,
        )
        await Statistics(jobs.database).roll_up()
        assert await jobs.database.fetch("SELECT FROM rota.ended_changes") == []
    finally:
        await jobs.database.stop()
