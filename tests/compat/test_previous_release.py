"""The statements and processes of 0.4.0 and later work on this schema, and so do the running producers of 0.3.0."""

import json

import asyncpg
import pytest

pytestmark = pytest.mark.soak

TASKS = """
    @app.task
    def plain(): ...

    @app.task(fleet_limit=20, at_most_once=True)
    def limited(): ...

    @app.task
    def busy():
        while not os.path.exists("go"):
            time.sleep(0.05)
"""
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


@pytest.mark.parametrize("version", ["0.4.0", "0.5.0", "0.6.0"])
async def test_every_statement_can_be_prepared_and_keeps_its_columns(site, environ_of, dsn, version):
    site.write("")
    statements = json.loads(site.run(PRINT_STATEMENTS, **environ_of(version)))
    assert statements and all(path.startswith(environ_of(version)["PYTHONPATH"]) for path in statements)
    assert site.rota("migrate", "up", ROTA_DSN=dsn, **environ_of(version)).status == 0
    assert await result_columns(site.dsn, statements) == await result_columns(dsn, statements)


def test_its_commands_find_no_fault_with_a_new_worker(site, environ_of):
    site.write(TASKS)
    job = site.run("print(limited.using(delay_s=3600).enqueue().id)", **environ_of("0.4.0"))
    site.worker()
    site.wait_until("EXISTS (SELECT FROM rota.servers)")
    (limit,) = json.loads(site.rota("limit", "plain", "--fleet-limit", "1", "--json", **environ_of("0.4.0")).out)
    assert limit["ignored_by"] == []
    assert site.rota("jobs", "why", job, **environ_of("0.4.0")).status == 0
    findings = site.rota("doctor", **environ_of("0.4.0")).out
    assert "1 live" in findings and "too old" not in findings


def test_its_worker_keeps_the_keys_of_a_schedule_and_the_delay_of_a_follow_up(site, environ_of):
    site.write(TASKS)
    site.run("""
        busy.using(order_key="a").enqueue()
        app.sync.schedules.set("s", plain, every_s=86400, order_key="a", key_limit=rota.KeyLimit("b", concurrency=2))
        app.sync.enqueue_batch([limited.new()], then=app.new("later", delay_s=3600, expires=60))
    """)
    site.run('app.sync.schedules.set("s", plain, every_s=86400, priority=1)', **environ_of("0.3.0"))
    site.sql("UPDATE rota.schedules SET due_at = now()")
    site.worker(ROTA_POLL_S="0.2", **environ_of("0.4.0"))
    site.wait_until("key_stage = 'order' FROM rota.jobs WHERE kind = 'plain'")
    (site.folder / "go").touch()
    assert site.outcomes("(limit_key, key_concurrency, priority) = ('b', 2, 1)") == [("done", None)]
    site.wait_until(
        "(run_after - created_at, expires_at - run_after) = ('1h', '1m') FROM rota.jobs WHERE kind = 'later'"
    )


def test_a_duplicate_from_0_3_removes_a_deadline_only_if_it_has_none(site, environ_of):
    site.write(TASKS)
    source = """
        for key, durations in {"kept": (60, 6000, 600), "removed": (60, None, 600)}.items():
            for seconds in durations:
                plain.using(dedupe=rota.replace_key(key), expires=seconds).enqueue()
    """
    site.run(source, **environ_of("0.3.0"))
    query = "SELECT dedupe_key, expires_at > now() + interval '1 hour' FROM rota.jobs ORDER BY 1"
    assert site.sql(query) == [("kept", True), ("removed", None)]
