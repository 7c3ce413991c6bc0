"""A revoked privilege stays revoked, whichever process starts."""

import pytest

from tests.compat.releases import as_on
from tests.integration.io.test_recorded_history import PRIVILEGES, as_role
from tests.integration.project.roles import drop_roles, released_grants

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


@pytest.mark.ci
@as_on("0.4.0")
def test_neither_a_start_nor_a_migration_changes_a_privilege(site):
    create_roles(site, "0.4.0")
    start(site, "worker")
    site.sql("REVOKE ALL ON rota.messages, rota.key_holds FROM past_worker, past_reader")
    site.sql("CREATE ROLE past_late; GRANT SELECT ON rota.starts, rota.job_logs TO past_late")
    before = table_privileges(site)
    start(site, "worker")
    start(site, "reader")
    assert site.rota("migrate", "up").status == 0
    assert table_privileges(site) == before


@pytest.mark.ci
@pytest.mark.parametrize("release", ["0.5.0"], indirect=True)
@pytest.mark.parametrize("grants", ["0.4.0", "0.5.0"])
def test_nor_does_an_upgrade_or_a_process_of_the_previous_release(site, grants):
    create_roles(site, grants)
    site.worker(ROTA_DSN=as_role(site.dsn, "worker")).says("worker started")
    site.wait_until("count(*) = 1 FROM rota.servers")
    tables = "rota.messages, rota.key_holds, rota.celery_messages, rota.celery_subscriptions"
    site.sql(f"REVOKE ALL ON {tables} FROM past_worker, past_reader, past_enqueuer")
    before = table_privileges(site)
    old_tables = {name for (name,) in site.sql("SELECT relname FROM pg_class")}
    assert "applied" in site.rota("migrate", "up", PYTHONPATH="").out
    start(site, "worker")
    start(site, "console", PYTHONPATH="")
    assert site.rota("migrate", "up").status == 0
    assert {line for line in table_privileges(site) if line.split()[2] in old_tables} == before
