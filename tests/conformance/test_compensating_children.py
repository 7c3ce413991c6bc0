"""After `cancel(children=True)`, only the children of a job's compensation run."""

from contextlib import suppress

import pytest

import rota
from tests.conformance.test_calls_between_steps import program

__all__ = ["program"]  # a fixture


@pytest.mark.parametrize("error", [rota.JobCancelled, rota.StepFailed, OSError])
async def test_the_children_of_the_ordinary_work_are_cancelled(program, error):
    app, mail = program.app, program.mail

    async def work(ctx):
        await app.cancel(ctx.id, children=True)
        await mail.using(parent=ctx.id).aenqueue("work")
        if error is rota.StepFailed:
            raise rota.Fail("The shop is closed")

    @app.job(compensate=True, max_tries=1)
    async def flow(ctx):
        with suppress(KeyError):
            try:
                raise KeyError
            finally:
                await ctx.step("earlier clean-up", lambda: None)
        try:
            await ctx.step("work", work, ctx)
            if error is OSError:
                raise OSError
            await ctx.sleep("pause", 60)
        except error:
            if error is not OSError:
                await mail.using(parent=ctx.id).aenqueue("apology")
            await ctx.join("refunded", [await ctx.spawn("refund", mail.new("refund"))])
            raise

    await program.run(flow)
    assert sorted(program.mails) == (["refund"] if error is OSError else ["apology", "refund"])
