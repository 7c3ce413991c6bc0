"""The statements read little of a large backlog, and the documented grants are enough."""

from uuid import UUID

import pytest

from rota.io.postgres.statements import Statements
from rota.webhooks.arguments import FIRST_ID, LAST_ID
from rota.webhooks.io.client import SQL
from rota.webhooks.io.housekeeping import Housekeeping
from tests.integration.project.roles import current_grants
from tests.integration.webhooks.receivers import drained, eventually, make_app, reach, sql, working

pytestmark = pytest.mark.ci

BACKLOG = 2000
ROWS_READ = """
SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relnamespace = 'rota'::regnamespace
"""


@pytest.mark.parametrize("planned", ["while empty", "after analyze"])
async def test_no_statement_reads_the_backlog_of_a_target(app, planned):
    big, small = [await app.webhooks.add("https://hooks.example.com", event_types=type) for type in "ab"]
    statements = Statements(await app._database(), SQL)
    states, ids = ["pending", "failed"], [big.id, small.id]

    async def rows_read():
        [(delivery, job, now)] = await sql(app, "SELECT id, job_id, now() FROM rota.webhook_event_deliveries LIMIT 1")
        tried = [delivery], [job], [now], ["delivered"], [0.1], [200], [None], [None], [small.id]
        shares = {"targets": list(map(str, ids)), "target_ids": ids, "most": [2, 2], "lanes": [1, 1]}
        terms = {"lease_s": 35, "max_tries": 12, "holder": "holder", "lost_error": "lost"}
        search = {"tenant": None, "states": ["pending"], "before_event": LAST_ID, "before_id": LAST_ID, "limit": 5}
        calls = [
            ("due_targets.sql", None, 1000),
            ("claim_deliveries.sql", shares | terms),
            ("record_tries.sql", *tried),
            ("first_failures.sql", [delivery], [job], [now]),
            ("lock_standings.sql", ids),
            ("find_deliveries.sql", search | {"event_id": None, "event_type": "a", "target_id": big.id}),
            *(
                ("find_deliveries.sql", search | {"event_id": event_id, "event_type": type, "target_id": None})
                for event_id, type in [(None, "a"), (None, "b"), (None, "c"), (delivery, None)]
            ),
            ("page_deliveries.sql", small.id, states, LAST_ID, 5),
            ("page_deliveries.sql", big.id, states, LAST_ID, 5),
            ("count_deliveries.sql", big.id, states, 5),
            ("get_deliveries.sql", [delivery], None),
            ("list_tries.sql", small.id, None, now, LAST_ID, 5),
            ("list_tries.sql", big.id, None, now, LAST_ID, 5),
            ("list_tries.sql", None, delivery, now, LAST_ID, 5),
            ("replayable.sql", big.id, "pending", FIRST_ID, LAST_ID, 5),
            ("failed_jobs.sql", [delivery]),
            ("reopen_deliveries.sql", [delivery], [delivery]),
            ("replay.sql", [delivery]),
            ("delivery_targets.sql", FIRST_ID, 1000),
            ("settle_abandoned.sql", ids, FIRST_ID, FIRST_ID, 5),
            ("prune_deliveries.sql", ids, states, [3600, 3600], 5),
            ("prune_deliveries.sql", [big.id], ["pending"], [0], 5),
        ]
        read = []
        for name, *args in calls:
            named = args.pop() if isinstance(args[-1], dict) else {}
            async with statements.database.transaction() as conn:
                before = await conn.fetchval(ROWS_READ)
                await statements.fetch(name, *args, conn=conn, **named)
                read.append((name, await conn.fetchval(ROWS_READ) - before))
        return read

    await app.webhooks.emit("b")
    await sql(app, "VACUUM ANALYZE")
    await rows_read()
    await sql(app, "SELECT count(rota.emit_event('a')) FROM generate_series(1, $1)", BACKLOG)
    await sql(app, "INSERT INTO rota.webhook_tries SELECT id, target_id, changed_at FROM rota.webhook_event_deliveries")
    if planned == "after analyze":
        await sql(app, "ANALYZE")
    assert [(name, rows) for name, rows in await rows_read() if rows > 100] == []


@pytest.fixture
def role_dsn(migrated_dsn, psql):
    """Returns the DSN of each documented role. Roles belong to the server, so these get names of their own."""
    grants = current_grants("hooks")
    psql(migrated_dsn, f"REVOKE ALL ON ALL ROUTINES IN SCHEMA rota FROM PUBLIC; {grants}")
    yield lambda role: migrated_dsn.replace("//rota@", f"//hooks_{role}@")
    for role in psql(migrated_dsn, "SELECT rolname FROM pg_roles WHERE rolname LIKE 'hooks_%'").split():
        psql(migrated_dsn, f"DROP OWNED BY {role}; DROP ROLE {role}")


async def test_the_documented_grants_are_enough_to_emit_and_deliver(app, role_dsn, receiver, psql):
    receiver.answers["bad"] = 500
    bad = await app.webhooks.add(receiver.url("bad"))
    alerts = await app.webhooks.add(receiver.url("alerts"), event_types="rota.*")
    assert UUID(psql(role_dsn("enqueuer"), "SELECT id FROM rota.emit_event('ping')"))
    async with make_app(role_dsn("worker"), webhook_disable_after=2) as worker_app, working(worker_app):
        await drained(app)
        await reach(app, bad, "held")
        await reach(app, alerts, "delivered")
        await Housekeeping(Statements(await worker_app._database(), SQL)).run(keep_s=0)
    assert await sql(app, "SELECT type FROM rota.webhook_emitted_events") == [("ping",)]


async def test_a_worker_without_the_grants_for_webhooks_runs_its_other_jobs(app, role_dsn, receiver):
    for table in ("targets", "secrets", "emitted_events", "event_deliveries", "tries"):
        await sql(app, f"REVOKE ALL ON rota.webhook_{table} FROM hooks_worker")
    await app.webhooks.add(receiver.url("a"))
    await app.webhooks.emit("ping")
    async with make_app(role_dsn("worker")) as worker_app:
        worker_app.job("greet")(lambda ctx: "hello")
        async with working(worker_app):
            await eventually(lambda: sql(app, "SELECT 1 FROM rota.servers WHERE kinds ? 'rota.webhook'"))
            assert await app.result(await app.enqueue("greet"), timeout_s=60) == "hello"
        await Housekeeping(Statements(await worker_app._database(), SQL)).run(keep_s=0)
    assert not receiver.requests
