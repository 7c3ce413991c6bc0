"""Every process deletes by the periods in the database. tests/unit/retention/test_periods.py has the rules."""

from datetime import UTC, datetime, timedelta

import pytest

from rota.console.access import User
from rota.console.accounts.io.audit import AuditLog
from rota.io.postgres.database import Database, Target
from rota.retention.io.stored import StoredPeriods
from rota.retention.periods import CONFIRM_EVERY_S, GONE_S, wish
from rota.runners.gateway.io.retention import Retention
from rota.settings import Settings

DAY_S = 86_400


@pytest.fixture
async def database(migrated_dsn):
    database = Database(Target(migrated_dsn), size=1)
    await database.start()
    yield database
    await database.stop()


def process(database, days, **options):
    wishes = [wish("keep_days", days and days * DAY_S, kind="work", may_shorten=True)]
    return StoredPeriods(database, lambda: wishes, **options)


def test_a_burst_keeps_what_the_program_has_asked_to_keep(site):
    def burst(**environ):
        done = site.rota("worker", "shop:app", "--burst", "--alone", **environ)
        assert done.status == 0, done.err

    site.write("""
        @app.task(max_tries=1)
        def work(days):
            assert days % 2
    """)
    site.run("for days in (30, 31, 100, 101): work.enqueue(days)")
    burst(ROTA_KEEP_DAYS="90", ROTA_WEBHOOK_KEEP_DAYS="60")
    site.sql("UPDATE rota.ended_jobs SET finished_at = now() - (payload ->> 'days')::integer * interval '1 day'")
    for environ in ({}, {"ROTA_KEEP_DAYS": "1", "ROTA_WEBHOOK_KEEP_DAYS": "1"}):
        burst(**environ)
        kept = site.sql("SELECT payload ->> 'days', state FROM rota.ended_jobs ORDER BY 1")
        assert kept == [("30", "failed"), ("31", "done")]
    longest = "SELECT max(keep_s) FROM rota.retention_periods WHERE setting = 'webhook_keep_days'"
    assert site.sql(longest) == [(60 * DAY_S,)]


async def test_a_shorter_period_applies_once_the_longer_one_has_no_process(database):
    long, short, now = process(database, 90), process(database, 3), datetime.now(UTC)
    for live, days in (((long, short), 90), ((short,), 3)):
        for _ in range(int(GONE_S / CONFIRM_EVERY_S) + 1):
            now += timedelta(seconds=CONFIRM_EVERY_S)
            applied = [await one.sync(now=now) for one in live]
        assert applied[-1] == {("keep_days", "work"): days * DAY_S}


async def test_a_worker_stores_each_period_of_a_live_worker_of_the_previous_release(database):
    await database.fetch("""
        INSERT INTO rota.servers (holder, host, pid, version, role, kinds, running, passes, draining, started_at,
                                  seen_at, program, declared, settings)
        VALUES ('old', 'web', 1, '0.7.0', 'all', '{}', '{}', '{}', false, now(), now(), 80,
                '{"work": {"roles": [], "limits": {}}, "report": {"roles": [], "limits": {}}}',
                '{"keep_days": 90, "keep_failed_days": 365, "webhook_keep_days": 60}')
    """)
    await database.fetch("INSERT INTO rota.retention VALUES ('report', $1, $2)", 100 * DAY_S, 400 * DAY_S)
    applied = await StoredPeriods(database, list, is_worker=True).sync()
    assert {key: keep_s / DAY_S for key, keep_s in applied.items()} == {
        ("keep_days", ""): 90,
        ("keep_days", "work"): 90,
        ("keep_days", "report"): 100,
        ("keep_failed_days", ""): 365,
        ("keep_failed_days", "work"): 365,
        ("keep_failed_days", "report"): 400,
        ("webhook_keep_days", ""): 60,
    }


async def test_audit_entries_are_kept_for_the_stored_periods(database):
    async def record(keep_days):
        log = AuditLog(database, keep_days=keep_days)
        await log.record(User("ops", "admin", None), "act", details={}, outcome="ok", address=None)

    await record(1000.0)
    await Retention(database, keep_s=None, keep_failed_s=None, audit_s=1000 * DAY_S).remove()
    await database.fetch("UPDATE rota.console_audit SET at = now() - interval '500 days'")
    await database.fetch("INSERT INTO rota.runner_audit (at, event) VALUES (now() - interval '500 days', 'paired')")
    await record(Settings().console_audit_days)
    await Retention(database, keep_s=None, keep_failed_s=None, audit_s=None).remove()
    assert len(await database.fetch("SELECT FROM rota.console_audit")) == 2
    assert len(await database.fetch("SELECT FROM rota.runner_audit")) == 1


@pytest.mark.ci
def test_a_worker_refuses_to_start_without_the_period_in_an_env_file(site):
    site.write("@app.task\ndef work(): ...")
    (site.folder / ".env").write_text("ROTA_KEEP_DAYS=90")
    refused = site.rota("worker", "shop:app", "--burst")
    assert refused.status == 2 and "ROTA_KEEP_DAYS is in .env" in refused.err
    assert site.rota("--env-file", ".env", "worker", "shop:app", "--burst").status == 0
