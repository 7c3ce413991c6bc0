"""A revoked privilege stays revoked, through an upgrade and whichever process starts."""

import signal

import pytest

from bench.upgrade.deployment import LAST_RELEASE
from tests.compat.deployment import CURRENT, environ_of, upgrade
from tests.integration.io.test_recorded_history import PRIVILEGES, as_role
from tests.integration.project.roles import drop_roles, released_grants

pytestmark = pytest.mark.ci

START = """
    async def main():
        async with app:
            pass
    asyncio.run(main())
"""


def create_roles(site, version):
    site.write("@app.task\ndef plain(): ...")
    site.sql(released_grants(version, "past"))
    site.callback(site.sql, drop_roles("past"))


def start(site, role, **environ):
    site.run(START, ROTA_DSN=as_role(site.dsn, role), **environ)


def table_privileges(site):
    return {line for (line,) in site.sql(PRIVILEGES) if " EXECUTE " not in line}


def test_neither_a_start_nor_a_migration_changes_a_privilege(site_of):
    site = site_of(CURRENT)
    create_roles(site, "0.4.0")
    start(site, "worker")
    site.sql("REVOKE ALL ON rota.messages, rota.key_holds FROM past_worker, past_reader")
    site.sql("CREATE ROLE past_late; GRANT SELECT ON rota.starts, rota.job_logs TO past_late")
    before = table_privileges(site)
    start(site, "worker")
    start(site, "reader")
    assert site.rota("migrate", "up").status == 0
    assert table_privileges(site) == before


@pytest.mark.parametrize(("release", "grants"), [("0.5.0", "0.4.0"), ("0.5.0", "0.5.0"), (LAST_RELEASE, LAST_RELEASE)])
def test_nor_does_an_upgrade_or_a_process_of_the_last_release(site_of, release, grants):
    site = site_of(release)
    create_roles(site, grants)
    worker = site.worker(ROTA_DSN=as_role(site.dsn, "worker"))
    worker.says("worker started")
    site.wait_until("count(*) = 1 FROM rota.servers")
    if release != LAST_RELEASE:
        worker.signal(signal.SIGTERM)
        assert worker.status() == 0
    tables = "rota.messages, rota.key_holds, rota.celery_messages, rota.celery_subscriptions"
    site.sql(f"REVOKE ALL ON {tables} FROM past_worker, past_reader, past_enqueuer")
    before = table_privileges(site)
    old_tables = {name for (name,) in site.sql("SELECT relname FROM pg_class")}

    upgrade(site)
    start(site, "worker", **environ_of(LAST_RELEASE))
    start(site, "console")
    assert site.rota("migrate", "up", **environ_of(LAST_RELEASE)).status == 0
    assert {line for line in table_privileges(site) if line.split()[2] in old_tables} == before


def test_a_worker_of_the_last_release_keeps_a_rejected_value_without_a_grant(site_of):
    site = site_of(LAST_RELEASE)
    create_roles(site, LAST_RELEASE)
    site.write("@app.job\nasync def order(ctx):\n    return await ctx.wait('paid', type=int)")
    site.worker(ROTA_DSN=as_role(site.dsn, "worker")).says("worker started")
    ((job,),) = site.sql("SELECT id FROM rota.enqueue('order')")
    upgrade(site)
    site.sql("REVOKE ALL ON rota.rejected_values FROM past_worker")
    site.sql("SELECT rota.signal(%s, 'paid', '[19.99]')", job)
    site.wait_until("count(*) = 1 FROM rota.rejected_values")
    site.sql("SELECT rota.signal(%s, 'paid', '20')", job)
    site.wait_until("state = 'done' FROM rota.jobs")

    def why():
        done = site.rota("jobs", "why", str(job), ROTA_DSN=as_role(site.dsn, "reader"), **environ_of(CURRENT))
        assert done.status == 0, done.err
        return done.out

    assert "[19.99]" in why()
    site.sql("REVOKE ALL ON rota.rejected_values FROM past_reader")
    assert "[19.99]" not in why()
