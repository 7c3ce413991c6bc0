"""The statements, commands and services of the last release work on this schema."""

import asyncio
import json

import asyncpg
import httpx
import pytest

import rota
from bench.upgrade.deployment import LAST_RELEASE
from rota.io.net.loopback import free_port
from tests.compat import scenarios
from tests.compat.deployment import CURRENT, Deployment, restore, upgrade, use_release
from tests.compat.scenario import UPLOAD
from tests.compat.studio_scenario import stop

pytestmark = pytest.mark.ci

PRINT_STATEMENTS = """
    import json
    from rota.io.postgres.database import fill_in
    from rota.io.postgres.fragments import expand

    paths = pathlib.Path(rota.__file__).parent.glob("**/io/sql/**/*.sql")
    print(json.dumps({str(path): fill_in(expand(path.read_text()), schema="rota") for path in paths}))
"""


async def result_columns(dsn, statements):
    conn = await asyncpg.connect(dsn)
    try:
        return {
            path: [(column.name, column.type.name) for column in (await conn.prepare(text)).get_attributes()]
            for path, text in statements.items()
        }
    finally:
        await conn.close()


def test_every_statement_can_be_prepared_and_keeps_its_columns(site_of):
    upgraded, installed = site_of(LAST_RELEASE), site_of(CURRENT)
    upgraded.write("")
    statements = json.loads(upgraded.run(PRINT_STATEMENTS))
    assert statements and all(path.startswith(upgraded.environ["PYTHONPATH"]) for path in statements)
    before = asyncio.run(result_columns(upgraded.dsn, statements))
    upgrade(upgraded)
    assert asyncio.run(result_columns(upgraded.dsn, statements)) == before
    assert asyncio.run(result_columns(installed.dsn, statements)) == before


@pytest.mark.parametrize("release", [LAST_RELEASE, pytest.param(CURRENT, marks=pytest.mark.soak)])
def test_every_scenario_leaves_its_work_on_this_schema(migrated_dsn, tmp_path, release):
    """The case of this checkout is what `./dev release` records."""
    with Deployment(tmp_path / "shop", migrated_dsn) as site:
        use_release(site, release)
        scenarios.play(site, rota.__version__ if release == CURRENT else release)
        states = {state for (state,) in site.sql("SELECT state FROM rota.jobs")}
        # The job of the killed worker stays leased only until its lease ends, which a slow run outlasts.
        assert states - {"leased"} == {"queued", "done", "failed", "cancelled", "expired"}


def test_its_services_keep_running_through_the_upgrade_and_serve_a_new_worker(dsn, tmp_path):
    with restore(LAST_RELEASE, tmp_path / "shop", dsn) as site:
        use_release(site, LAST_RELEASE)
        site.start_exec_server()
        site.start_gateway(free_port())
        site.start_pool_runner((site.folder / "pool-credential").read_text())
        jobs_url = f"{site.start_console()}/api/jobs"
        token = {"Authorization": f"Bearer {(site.folder / 'api-token').read_text()}"}

        def use_each_service():
            added = "rota.enqueue('shout', '\"hello\"') AS a, rota.enqueue('fetch', '\"CloudPool\"') AS b"
            (ids,) = site.sql(f"SELECT a.id::text, b.id::text FROM {added}")
            site.wait_until(f"count(*) = 2 FROM rota.ended_jobs WHERE id IN {ids}")
            results = site.sql(f"SELECT result FROM rota.jobs WHERE id IN {ids} ORDER BY kind")
            assert results == [(UPLOAD[1].decode(),), ("HELLO",)]
            assert httpx.get(jobs_url, headers=token, trust_env=False, timeout=60).raise_for_status().json()["jobs"]

        old = site.start("old", "worker", "shop:app", ROTA_STOP_GRACE_S="0.1", ROTA_WEBHOOK_LIMIT="0")
        use_each_service()
        upgrade(site)
        use_each_service()
        stop(old)
        site.start("new", "worker", "shop:app", ROTA_WEBHOOK_LIMIT="0")
        use_each_service()
