"""Error groups on each version of PostgreSQL: their counts, their tenants, their retention and their alerts."""

import asyncio
import json
from random import Random

import pytest
import pytest_asyncio

from rota.queue.failures import Failure, fingerprint
from rota.queue.io.rows import finish_parameters
from rota.queue.io.statements import queue_statements
from rota.queue.job import Finish, NewJob, Outcome, State
from rota.queue.monitor.error_groups import ErrorFilter, ErrorOrder
from rota.queue.monitor.io.error_groups import ErrorGroups
from rota.queue.monitor.io.statistics import Statistics
from rota.queue.monitor.overview import EVERYTHING, Viewer
from tests.conformance.queues import HOLDER

FULL, DENIED = Failure("OSError", "full", "Traceback: full"), Failure("PermissionError", "denied")
RECORD_ALERTS = "CREATE TABLE rota.alerts (name text, tenant text, data jsonb);" + "".join(
    f"""CREATE OR REPLACE FUNCTION rota.alert_{name}(tenant text, kind text, data jsonb, at timestamptz) RETURNS void
        LANGUAGE sql AS $$ INSERT INTO rota.alerts VALUES ('{name}', tenant, data) $$;"""
    for name in ("job_failed", "new_error_group")
)


@pytest.fixture
def target(stored):
    """Leaves out the in-memory store, which has no error groups."""
    return stored


@pytest_asyncio.fixture(loop_scope="module")
async def alerts(queue):
    """Records the calls of the two alert functions, and restores the functions afterwards."""
    database = queue.inner.database
    saved = await database.fetch(
        "SELECT pg_get_functiondef(oid) FROM pg_proc WHERE proname IN ('alert_job_failed', 'alert_new_error_group')"
    )
    async with database.acquire() as conn:
        await conn.execute(RECORD_ALERTS)

    async def recorded(name):
        rows = await database.fetch("SELECT tenant, data FROM rota.alerts WHERE name = $1 ORDER BY tenant", name)
        return [(tenant, json.loads(data)) for tenant, data in rows]

    yield recorded
    async with database.acquire() as conn:
        await conn.execute(";".join([*(row[0] for row in saved), "DROP TABLE rota.alerts"]))


async def fail(queue, *failures, final=True, error="no", **job):
    """Adds a job whose tries fail in these ways. Unless `final`, it then succeeds."""
    job_id = await queue.add(**job)
    for number, failure in enumerate(failures, 1):
        outcome = Outcome.FAILED if final and number == len(failures) else Outcome.RETRY
        queue.advance(1)
        await queue.finish_one(await queue.claim_one(job_id), outcome, error=error, failure=failure)
    if not final:
        await queue.finish_one(await queue.claim_one(job_id))
    return job_id


async def groups(queue, viewer=EVERYTHING, order=ErrorOrder.LAST_SEEN, **wanted):
    return await ErrorGroups(queue.inner.database, viewer).page(ErrorFilter(**wanted), order=order, now=queue.now)


async def counts(queue, viewer=EVERYTHING, **wanted):
    return [(one.error_class, one.failed_tries, one.failed_jobs) for one in await groups(queue, viewer, **wanted)]


async def write(queue, conn, leases, failures):
    finishes = [
        Finish(lease, Outcome.FAILED, error="no", failure=one) for lease, one in zip(leases, failures, strict=True)
    ]
    statements = queue_statements(queue.inner.database)
    await statements.fetch("finish.sql", **finish_parameters(finishes, holder=HOLDER), conn=conn)


async def test_tries_count_for_their_own_cause_and_a_failed_job_for_its_last(queue):
    await fail(queue, FULL, final=False, error="first")
    first_seen_at = queue.now
    job_id = await fail(queue, FULL, FULL, DENIED, error="Second")
    assert await counts(queue) == [("PermissionError", 1, 1), ("OSError", 3, 0)]
    (full,) = await groups(queue, fingerprint=fingerprint("work", FULL))
    assert (full.kind, full.error, full.first_seen_at, full.last_seen_at) == (
        "work",
        "Second",
        first_seen_at,
        queue.at(-1),
    )

    assert await counts(queue, failed_only=True) == await counts(queue, within_s=0.5) == [("PermissionError", 1, 1)]
    assert await counts(queue, text="oserr") == [("OSError", 3, 0)]
    assert await counts(queue, text="%") == await counts(queue, kind="other") == []
    assert [one.error_class for one in await groups(queue, order=ErrorOrder.TRIES)] == ["OSError", "PermissionError"]

    details = await ErrorGroups(queue.inner.database, EVERYTHING).details(full.fingerprint)
    assert [(job.state, job.failed_tries) for job in details.jobs] == [(State.FAILED, 2), (State.DONE, 1)]
    assert (details.traceback, details.traceback_job_id) == (FULL.traceback, job_id)


async def test_a_retry_lowers_the_failed_jobs_and_retention_deletes_the_group(queue):
    old = await fail(queue, FULL)
    queue.advance(100)
    first, second = await fail(queue, FULL), await fail(queue, DENIED, FULL)
    await queue.retry(first)
    assert await counts(queue) == [("OSError", 3, 2), ("PermissionError", 1, 0)]
    await queue.finish_one(await queue.claim_one(first))
    await queue.retry_many(second)
    await queue.cancel(second)
    assert await queue.prune(keep_s=50) == 1 and await queue.show(old) == []
    assert await counts(queue) == [("OSError", 2, 0), ("PermissionError", 1, 0)]
    queue.advance(100)
    await queue.prune(keep_s=50)
    assert (
        await queue.inner.database.fetch("SELECT 1 FROM rota.error_counts UNION ALL SELECT 1 FROM rota.job_errors")
        == []
    )


async def test_a_tenant_sees_nothing_of_other_tenants(queue):
    await fail(queue, FULL, tenant="other", error="other's first")
    own = await fail(queue, FULL, tenant="acme", error="acme's")
    seen_at = queue.now
    await fail(queue, FULL, tenant="other", error="other's last")
    await fail(queue, DENIED, tenant="other")
    acme = Viewer.of_tenant("acme")
    (group,) = await groups(queue, acme)
    assert (group.error, group.failed_jobs, group.first_seen_at, group.last_seen_at) == ("acme's", 1, seen_at, seen_at)
    assert await groups(queue, acme, tenant="other") == await groups(queue, acme, text="other") == []
    assert await groups(queue, acme, within_s=1.5) == []
    assert await groups(queue, tenant="acme") == [group]

    await fail(queue, FULL)
    reader = ErrorGroups(queue.inner.database, acme)
    assert [job.id for job in (await reader.details(group.fingerprint)).jobs] == [own]
    assert await reader.details(fingerprint("work", DENIED)) is None


async def test_the_totals_over_tenants_follow_failures_retries_and_deletions(queue):
    database = queue.inner.database

    async def shown():
        before = await groups(queue)
        await Statistics(database).roll_up()
        assert await database.fetch("SELECT FROM rota.error_counts WHERE NOT totalled") == []
        assert len(await database.fetch("SELECT FROM rota.error_totals")) == len(before)
        assert await groups(queue) == before
        return [(one.failed_tries, one.failed_jobs, one.error) for one in before]

    first = await fail(queue, FULL, tenant="acme", error="acme's")
    last = await fail(queue, FULL, FULL, tenant="beta", error="beta's")
    assert await shown() == [(3, 2, "beta's")]
    assert await counts(queue, text="ACME", kind="work") == [("OSError", 3, 2)]
    assert await counts(queue, tenant="acme") == [("OSError", 1, 1)]
    await queue.retry(first)
    assert await shown() == [(3, 1, "beta's")]
    queue.advance(1)
    await queue.finish_one(await queue.claim_one(first), Outcome.FAILED, error="acme's again", failure=FULL)
    assert await shown() == [(4, 2, "acme's again")]
    await database.fetch("DELETE FROM rota.ended_jobs WHERE id = $1", first)
    assert await shown() == [(2, 1, "beta's")]
    await database.fetch("DELETE FROM rota.ended_jobs WHERE id = $1", last)
    assert await shown() == []


async def test_alerts_are_raised_for_each_failed_job_and_once_for_each_tenant_of_a_group(queue, alerts):
    await fail(queue, FULL, tenant="acme", final=False)
    job_id = await fail(queue, FULL, FULL, tenant="acme", payload='{"secret": 1}')
    await queue.retry(await fail(queue, FULL, tenant="beta"))
    await queue.finish_one((await queue.claim())[0].lease, Outcome.FAILED, error="no", failure=FULL)
    assert [tenant for tenant, _ in await alerts("new_error_group")] == ["acme", "beta"]
    failed = await alerts("job_failed")
    assert [tenant for tenant, _ in failed] == ["acme", "beta", "beta"]
    assert failed[0][1].items() >= {"job_id": str(job_id), "tries": 2, "error_class": "OSError"}.items()
    assert "payload" not in failed[0][1]


async def test_open_transactions_that_fail_jobs_of_the_same_groups_do_not_wait_for_each_other(queue, alerts):
    await queue.enqueue_many([NewJob("work")] * 8)
    leases = [job.lease for job in await queue.claim(free=8)]
    database = queue.inner.database
    for start in (0, 4):  # First the groups are new, and then they have rows of an earlier second.
        await database.fetch("UPDATE rota.error_counts SET written_s = 0")
        a, b, c, d = leases[start : start + 4]
        async with database.transaction() as one, database.transaction() as other:
            await write(queue, one, [a], [FULL])
            await write(queue, other, [b], [DENIED])
            await write(queue, one, [c], [DENIED])
            await write(queue, other, [d], [FULL])
    assert sorted(await counts(queue)) == [("OSError", 4, 4), ("PermissionError", 4, 4)]
    assert len(await alerts("new_error_group")) == 2


async def test_a_role_without_grants_on_the_groups_can_fail_and_delete_jobs(queue):
    lease = await queue.claim_one(await queue.add())
    async with queue.inner.database.acquire() as conn:
        await conn.execute(
            "BEGIN; CREATE ROLE only_jobs; GRANT USAGE ON SCHEMA rota TO only_jobs;"
            "GRANT ALL ON rota.open_jobs, rota.ended_jobs, rota.tries TO only_jobs; SET LOCAL ROLE only_jobs"
        )
        await write(queue, conn, [lease], [FULL])
        await conn.execute("RESET ROLE")
        before = await conn.fetchval("SELECT sum(failed) FROM rota.error_counts")
        await conn.execute("SET LOCAL ROLE only_jobs; DELETE FROM rota.ended_jobs; RESET ROLE")
        after = await conn.fetchval("SELECT count(*) FROM rota.error_counts")
        await conn.execute("ROLLBACK")
    assert (before, after) == (1, 0)


async def test_a_rolled_back_failure_leaves_no_group_alert_or_job(queue, alerts):
    await queue.call("declare_on_failure", HOLDER, {"work": "report"})
    lease = await queue.claim_one(await queue.add())
    async with queue.inner.database.acquire() as conn:
        await conn.execute("BEGIN")
        await write(queue, conn, [lease], [FULL])
        assert await conn.fetchval("SELECT count(*) FROM rota.open_jobs WHERE kind = 'report'") == 1
        await conn.execute("ROLLBACK")
    assert (await groups(queue), await alerts("job_failed"), len(await queue.rows())) == ([], [], 1)


async def test_counts_stay_exact_while_jobs_fail_and_are_retried_and_pruned_at_once(queue):
    await queue.enqueue_many([NewJob("work", tenant=f"t{number % 3}", max_tries=1000) for number in range(300)])
    random, database = Random(1), queue.inner.database

    async def work():
        for _ in range(15):
            outcomes = [Outcome.FAILED, Outcome.RETRY, Outcome.DONE]
            await queue.finish(
                *(
                    Finish(job.lease, outcome, error="no", failure=random.choice([FULL, DENIED]))
                    if (outcome := random.choice(outcomes)) is not Outcome.DONE
                    else Finish(job.lease, outcome)
                    for job in await queue.claim(free=8)
                )
            )

    async def tidy():
        for _ in range(15):
            await queue.retry_many(*(job.id for job in await queue.page(states=[State.FAILED], limit=3)))
            await queue.prune(keep_s=-1, limit=2)
            await database.fetch("SELECT rota.roll_up(20)")

    await asyncio.gather(work(), work(), work(), tidy(), tidy())
    expected = await database.fetch(
        "SELECT t.error_class, count(*), count(*) FILTER (WHERE j.state = 'failed' AND j.lease_epoch = t.epoch) "
        "FROM rota.tries AS t JOIN rota.jobs AS j ON j.id = t.job_id WHERE t.fingerprint IS NOT NULL "
        "GROUP BY 1 ORDER BY 1"
    )
    assert len(expected) == 2 and sorted(await counts(queue)) == [tuple(row) for row in expected]


@pytest.mark.parametrize(
    ("one", "other", "error_class"),
    [
        ("KeyError: 'a b' (shop.py:4)", "KeyError: 'c' (shop.py:51)", "KeyError"),
        ("upload 17, 18 of /tmp/a failed", "upload 4711 of /var/b failed", None),
        ("The lease ran out on the last try", "The lease ran out: web:1 wrote nothing", "LeaseExpired"),
    ],
)
async def test_a_failure_with_only_a_text_is_classified_by_its_fixed_parts(queue, one, other, error_class):
    rows = await queue.inner.database.fetch(
        "SELECT c.* FROM unnest($1::text[]) AS error, rota.classify_error('work', error) AS c",
        [one, other, "else", None],
    )
    assert rows[0] == rows[1] and rows[0]["error_class"] == error_class
    assert len({row["fingerprint"] for row in rows}) == 3
