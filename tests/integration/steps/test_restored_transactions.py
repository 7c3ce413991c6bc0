"""The transaction IDs of a restored dump are not taken for this server's. `test_database_copies` has real dumps."""

import pytest

import rota
from rota.testing import drain


@pytest.mark.parametrize(
    "as_restored",
    [
        "SET xact_id = pg_current_xact_id(), xact_origin = '1/1' WHERE xact_origin = rota.xact_origin()",
        "SET xact_origin = NULL, xact_id = '4000000000'",
    ],
)
async def test_a_step_with_an_unknown_outcome_needs_the_operators_choice(migrated_dsn, psql, as_restored):
    psql(migrated_dsn, "CREATE TABLE ledger (cents integer)")
    async with rota.App(dsn=migrated_dsn) as app:

        @app.job
        async def pay(ctx):
            async with ctx.connection() as conn, conn.transaction():
                await ctx.step("book", lambda: conn.execute("INSERT INTO ledger VALUES (1)"))
            await ctx.wait("go")

        job = await app.enqueue(pay)
        await drain(app)
        psql(migrated_dsn, f"UPDATE rota.steps {as_restored}")
        await app.signal(job, "go")
        await drain(app)
        await app.jobs.retry(task=pay, keep_steps=True)
        await drain(app)
        with pytest.raises(rota.JobFailed, match="the restored dump does not show"):
            await app.result(job, timeout_s=0)
        await app.jobs.retry(ids=[job.id], keep_steps=True)
        await drain(app)
        await app.result(job, timeout_s=0)
    assert psql(migrated_dsn, "SELECT count(*) FROM ledger") == "1"


def test_the_scans_of_a_key_skip_later_transaction_ids(migrated_dsn, psql):
    floor = """
        SELECT rota.enqueue_with('mail', order_key => 'ada');
        UPDATE rota.open_jobs SET key_xact = '4000000000';
        INSERT INTO rota.key_holds (until, type, key, reason, job_id, open_xacts, next_xact, server_start)
        VALUES ('infinity', 'cursor', 'ada', 'order', 'ffffffff-ffff-ffff-ffff-ffffffffffff', '{}',
                pg_current_xact_id(), pg_postmaster_start_time());
        CREATE TABLE added AS SELECT id FROM rota.enqueue_with('mail', order_key => 'ada');
        CREATE TABLE found AS SELECT rota.order_floor('ada', now()) AS id"""
    psql(migrated_dsn, floor)
    assert (
        psql(
            migrated_dsn,
            "SELECT id = found.id AND id = rota.order_floor('ada', now()) FROM added JOIN found USING (id)",
        )
        == "t"
    )
