"""Workflows that a real worker suspends and replays."""

import pytest


def results(site, *, where="parent_id IS NULL"):
    site.worker()
    site.outcomes(where)
    rows = site.sql(f"SELECT kind, state, result, last_error FROM rota.jobs WHERE {where}")
    return {kind: result if state == "done" else error for kind, state, result, error in rows}


def test_replays_keep_values_joins_row_locks_and_fallbacks(site):
    site.write("""
        import contextlib, dataclasses, subprocess

        @dataclasses.dataclass
        class Event:
            id: int

        Paid, Refunded = (dataclasses.make_dataclass(name, ["cents"], bases=(Event,)) for name in ("Paid", "Refunded"))

        def fail(error):
            raise error

        @app.job(max_tries=1)
        def values(ctx):
            output = ctx.step("echo", subprocess.check_output, ["echo", "-n", "ok"])
            event = ctx.step("pay", Paid, 1, 500, type=Event)
            ctx.step("unread", lambda: {1: "a", "1": "b"})
            ctx.sleep("nap", 0.05)
            return [output.decode(), event.id, ctx.wait("event", type=Event).id]

        @app.job(max_tries=1, limit=1)
        async def joins(ctx, seconds: list[int]):
            if not seconds:
                return 0
            async with asyncio.timeout(seconds[0]):
                return 1 + sum(await ctx.join("all", [await ctx.spawn("child", joins, seconds[1:])]))

        @app.job(max_tries=1)
        async def locks(ctx):
            async with ctx.connection() as conn, conn.transaction():
                await ctx.step("charge", conn.execute, "SELECT * FROM accounts FOR UPDATE")
                await ctx.sleep("nap", 0.2)

        @app.job(max_tries=1)
        async def falls_back(ctx):
            with contextlib.suppress(rota.Snooze):
                await ctx.step("later", fail, rota.Snooze(3600), raises=rota.Snooze)
            try:
                await asyncio.gather(ctx.step("remote", fail, rota.NoSlot("busy", after_s=3600), raises=rota.NoSlot))
            except (rota.NoRunner, rota.NoSlot):
                return "local"

        @app.job(max_tries=1, isolation="process")
        def falls_back_in_child(ctx):
            try:
                ctx.step("remote", fail, rota.NoSlot("busy", after_s=3600), raises=rota.NotNow)
            except rota.NotNow:
                return "local"
    """)
    site.sql("CREATE TABLE accounts AS SELECT 1")
    site.run("""
        app.sync.signal(app.sync.enqueue(values), "event", Paid(2, 500))
        app.sync.enqueue(joins, [300, 59])
        for kind in locks, falls_back, falls_back_in_child:
            app.sync.enqueue(kind)
    """)
    assert results(site) == {
        "values": ["ok", 1, 2], "joins": 2, "locks": None, "falls_back": "local",
        "falls_back_in_child": "local",
    }  # fmt: skip


@pytest.mark.soak
def test_a_timeout_fires_in_another_worker(site):
    site.write("""
        @app.job
        async def approve(ctx):
            try:
                await asyncio.wait_for(ctx.wait("approval"), 300)
            except TimeoutError:
                await ctx.sleep("replay", 0.05)
                return "late"
    """)
    site.run("""
        from rota.testing import drain
        job = app.sync.enqueue(approve)
        asyncio.run(drain(app))
        assert not app.sync.wake(job)
        assert app.sync.wake(job, "approval (asyncio timeout)")
    """)
    assert results(site) == {"approve": "late"}
