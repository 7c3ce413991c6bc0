"""A failover loses a step with `conn=` together with its changes, so the step must run again."""

import pytest

from rota.steps.io import records
from tests.integration.worker.test_worker import WAIT_S, bench, working

__all__ = ["bench"]  # a fixture


@pytest.mark.parametrize("ending", ["return", "finish_with", "later step"])
async def test_a_step_that_is_lost_with_its_changes_runs_again_unless_another_has_followed(bench, monkeypatch, ending):
    monkeypatch.setattr(records, "FAILOVER_S_MIN", 0.0)
    await bench.conn.execute("CREATE TABLE debits (amount integer)")

    @bench.app.job(max_tries=1)
    async def flow(ctx):
        async with ctx.connection() as conn:
            await ctx.step("debit", conn.execute, "INSERT INTO debits VALUES (5)", conn=conn)
            if ctx.job.lease.epoch == 1:
                await conn.execute("DELETE FROM debits; DELETE FROM rota.steps")
            if ending == "finish_with":
                await ctx.finish_with(conn)
            elif ending == "later step":
                await ctx.step("mail", lambda: bench.ran.append("mail"))

    async with working(bench.app):
        job = await bench.app.enqueue(flow)
        row = await bench.ends(job.id)
        if ending == "later step":
            assert row.state == "failed" and "Step 'debit' would run after step 'mail'" in row.last_error
            await bench.store.retry(job.id, from_step="mail")
        await bench.app.result(job, timeout_s=WAIT_S)
    assert await bench.value("SELECT array_agg(amount) FROM debits") == [5]
