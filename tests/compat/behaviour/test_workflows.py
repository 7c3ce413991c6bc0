"""Workflows, values, decorators and errors behave as in the releases that accepted them."""

import pytest

from tests.compat.releases import as_on


def results(site, *, where="parent_id IS NULL"):
    site.worker()
    site.outcomes(where)
    rows = site.sql(f"SELECT kind, state, result, last_error FROM rota.jobs WHERE {where}")
    return {kind: result if state == "done" else error for kind, state, result, error in rows}


@as_on("0.2.0")
def test_steps(site):
    site.write("""
        import base64, contextlib, dataclasses, subprocess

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
            return [base64.b64decode(output).decode(), output, event.id, ctx.wait("event", type=Event).id]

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
                await ctx.step("later", fail, rota.Snooze(3600))
            try:
                await asyncio.gather(ctx.step("remote", fail, rota.NoSlot("busy", after_s=3600)))
            except (rota.NoRunner, rota.NoSlot):
                return "local"

        @app.job(max_tries=1, isolation="process")
        def falls_back_in_child(ctx):
            try:
                ctx.step("remote", fail, rota.NoSlot("busy", after_s=3600))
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
        "values": ["ok", "b2s=", 1, 2], "joins": 2, "locks": None, "falls_back": "local",
        "falls_back_in_child": "local",
    }  # fmt: skip


def test_bytes_that_are_read_as_text_fail_the_job(site):
    site.write("""
        @app.job(isolation="process")
        def count(ctx):
            output = ctx.step("list", lambda: b"a b c")
            ctx.sleep("replay", 0.05)
            return len(output.split())
    """)
    site.run("app.sync.enqueue(count)")
    assert "type=bytes" in results(site)["count"]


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


@pytest.mark.ci
@as_on("0.2.0")
def test_arguments(site):
    site.write("""
        import datetime, functools, inspect

        def call(function, args, kwargs):
            return function(*args, **kwargs)

        def in_helper(function):
            @functools.wraps(function)
            def wrapper(*args, **kwargs):
                return call(function, args, kwargs)
            return wrapper

        def bound(function):
            @functools.wraps(function)
            def wrapper(*args, **kwargs):
                given = inspect.signature(function).bind(*args, **kwargs)
                return function(*given.args, **given.kwargs)
            return wrapper

        @app.task(max_tries=1)
        @in_helper
        @bound
        def year(day: datetime.date):
            return day.year

        @app.task(max_tries=1)
        def attach(files: dict):
            return files

        @app.job(max_tries=1)
        def tiny(ctx, payload):
            ctx.progress(numbers=payload[:1000])
            return len(payload)
    """)
    site.run("year.enqueue('2030-01-02'); attach.enqueue({'a': b'x'}); app.sync.enqueue(tiny, [1e-300] * 60_000)")
    assert results(site) == {"year": 2030, "attach": {"a": "eA=="}, "tiny": 60_000}


@as_on("0.2.0", "0.3.0")
def test_a_database_error_has_the_class_of_each_release(site, release):
    site.write("import asyncpg, pickle")
    site.sql("""
        CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE object_in_use; END';
        CREATE TRIGGER refuse BEFORE INSERT ON rota.open_jobs FOR EACH ROW EXECUTE FUNCTION refuse()
    """)
    printed = site.run("""
        try:
            app.sync.enqueue("work")
        except Exception as raised:
            error = pickle.loads(pickle.dumps(raised))
        print(isinstance(error, asyncpg.ObjectInUseError) and error.severity, isinstance(error, rota.DatabaseError))
    """)
    assert printed == {"0.2.0": "ERROR False", "0.3.0": "False True"}.get(release, "ERROR True")


@pytest.mark.ci
@as_on("0.3.0")
def test_plain_steps_and_the_timeout_of_their_job(site):
    site.write("""
        import sys, threading, time

        @app.job(max_tries=1, timeout_s=8)
        async def releases_the_loser(ctx):
            if threads := sys.modules.get("rota.steps.io.threads"):
                threads.CANCELLED_WAIT_S = 10  # Instead of 2 minutes, and still beyond the timeout.
            stop = threading.Event()
            await ctx.first(slow=ctx.step("slow", stop.wait), late=ctx.sleep("late", 0.2))
            await ctx.step("stop", stop.set)

        async def fans_out(ctx):
            await asyncio.gather(*(ctx.step(str(number), time.sleep, 1.8) for number in range(350)))

        for isolation in "async", "process":
            app.job(isolation, max_tries=1, timeout_s=18, isolation=isolation)(fans_out)
    """)
    site.run("[app.sync.enqueue(kind) for kind in (releases_the_loser, 'async', 'process')]")
    assert results(site) == {"releases_the_loser": None, "async": None, "process": None}


@pytest.mark.ci
@as_on("0.3.0")
def test_a_fallback_follows_a_step_that_hangs_for_longer_than_its_job_may_run(site):
    site.write("""
        import contextlib

        async def awaits(ctx, how):
            read = (asyncio.to_thread, time.sleep, 6) if how == "to_thread" else (time.sleep, 6)
            with contextlib.suppress(rota.StepFailed):
                if how == "race":
                    await ctx.first(read=ctx.step("read", *read, timeout_s=60), late=asyncio.sleep(0.1))
                else:
                    await ctx.step("read", *read, timeout_s=0.1)
            return await ctx.step("fallback", str, "cached", timeout_s=2)

        def blocks(ctx, how):
            with contextlib.suppress(rota.StepFailed):
                if how == "race":
                    read = lambda: ctx.step("read", time.sleep, 6, timeout_s=60)
                    ctx.first(read=read, late=lambda: asyncio.sleep(0.1))
                else:
                    ctx.step("read", time.sleep, 6, timeout_s=0.1)
            return ctx.step("fallback", str, "cached", timeout_s=2)

        @app.task(max_tries=1, timeout_s=3)
        def task(how):
            return blocks(rota.current(), how)

        app.job("async", max_tries=1)(awaits)
        app.job("child", max_tries=1, timeout_s=3, isolation="process")(awaits)
        app.job("async-lease", max_tries=1, lease_s=3)(awaits)
        app.job("thread-lease", max_tries=1, lease_s=3)(blocks)
    """)
    site.run("""
        app.sync.enqueue("async", "to_thread", timeout_s=3)
        for how in "timeout", "race":
            task.enqueue(how)
            app.sync.enqueue("async", how, timeout_s=3)
            for kind in "child", "async-lease", "thread-lease":
                app.sync.enqueue(kind, how)
    """)
    site.worker(ROTA_TIMEOUT_GRACE_S="1")
    assert site.outcomes() == [("done", "cached")] * 11


@pytest.mark.ci
@as_on("0.3.0")
def test_many_plain_steps_meet_a_deadline_of_their_handler(site):
    site.write("""
        async def fans_out(ctx, how):
            steps = asyncio.gather(*(ctx.step(str(number), time.sleep, 1.5) for number in range(200)))
            if how == "race":
                return len((await ctx.first(steps=steps, late=ctx.sleep("late", 9)))[1])
            if how == "wait_for":
                return len(await asyncio.wait_for(steps, 9))
            async with asyncio.timeout(9):
                return len(await steps)

        app.job("async", max_tries=1, timeout_s=60)(fans_out)
        app.job("child", max_tries=1, isolation="process")(fans_out)
        app.job("thread", max_tries=1)(lambda ctx, how: asyncio.run(fans_out(ctx, how)))
    """)
    site.run("""
        for kind in "async", "child", "thread":
            app.sync.enqueue(kind, "timeout")
        for how in "wait_for", "race":
            app.sync.enqueue("async", how)
    """)
    site.worker()
    assert site.outcomes() == [("done", 200)] * 5
