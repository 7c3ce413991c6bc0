"""Programs that get a warning about a likely mistake keep their results, also if Python's warnings are errors."""

import json
from signal import SIGTERM

import pytest

PROGRAM = """
    import decimal, warnings

    warnings.simplefilter("error", UserWarning)

    @app.job
    async def mail(ctx):
        pass

    def plain(ctx):
        app.sync.enqueue(mail)
        for name in "abc":
            price = ctx.step(f"price-{name}", lambda: decimal.Decimal("12.50"))
            ctx.progress(50)
            ctx.wait(name)
        return price * 2

    app.job("thread")(plain)
    app.job("process", isolation="process")(plain)

    @app.job
    async def coroutine(ctx):
        await app.enqueue(mail)
        for name in "abc":
            price = await ctx.step(f"price-{name}", lambda: decimal.Decimal("12.50"))
            ctx.progress(50)
            await ctx.wait(name)
        return price * 2
"""
TASKS = ("coroutine", "process", "thread")
EVENTS = ("progress out of range",)


@pytest.mark.ci
def test_each_job_warns_once_although_each_run_has_another_worker(site):
    site.write(PROGRAM)
    site.run(f"for task in {TASKS}: app.sync.enqueue(task)")
    logged = []
    for run, signal in enumerate((None, "a", "b", "c"), 1):
        if signal:
            site.sql("SELECT rota.signal(id, %s) FROM rota.jobs WHERE kind <> 'mail'", signal)
        worker = site.worker()
        site.wait_until(f"count(*) = 3 FROM rota.jobs WHERE kind <> 'mail' AND lease_epoch >= {run}")
        site.wait_until("count(*) = 0 FROM rota.jobs WHERE state = 'leased'")
        worker.signal(SIGTERM)
        assert worker.status() == 0, worker.err
        logged += [json.loads(line) for line in (worker.out + worker.err).splitlines() if line.startswith("{")]
    assert site.outcomes("kind <> 'mail'") == [("done", "25.00")] * 3
    assert site.sql("SELECT count(*) FROM rota.jobs WHERE kind = 'mail'") == [(3,)]
    expected = [(task, event) for task in TASKS for event in EVENTS]
    assert sorted((line["kind"], line["event"]) for line in logged if line["event"] in EVENTS) == expected
    assert sorted(site.sql("SELECT kind, event FROM rota.job_logs JOIN rota.jobs ON id = job_id")) == expected
