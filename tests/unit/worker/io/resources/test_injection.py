"""The life of providers and resources, in the in-memory queue and in direct calls."""

import asyncio
import contextlib
import functools
import sqlite3
import threading
from contextvars import ContextVar
from unittest.mock import Mock

import pytest

import rota
from rota.testing import in_memory
from rota.worker.io.resources import loads


@pytest.fixture
def app():
    return rota.App()


@pytest.fixture
def queue(app):
    with in_memory(app) as queue:
        yield queue


@pytest.fixture
def events():
    return []


@pytest.fixture(params=["plain", "async", "plain provider of an async task"])
def declare(request, app, events):
    """Declares a task with a transaction, whose function and whose teardown are given."""

    def declare(body, *, teardown=lambda: None, swallows=False, **options):
        def transaction():
            try:
                yield "db"
            except BaseException as error:
                events.append(type(error).__name__)
                if not swallows:
                    raise
            else:
                teardown()
                events.append("commit")

        async def async_transaction():
            with contextlib.contextmanager(transaction)() as value:
                yield value

        provider = async_transaction if request.param == "async" else transaction

        def plain(db=rota.Depends(provider)):
            return body()

        async def awaited(db=rota.Depends(provider)):
            return body()

        return app.task(plain if request.param == "plain" else awaited, **options)

    return declare


def fail():
    raise ValueError("boom")


def test_a_success_commits(declare, events, queue):
    assert queue.sync.run_one(declare(lambda: 7)).result == 7
    assert events == ["commit"]


@pytest.mark.parametrize("swallows", [False, True])
def test_a_provider_sees_the_exception_and_cannot_suppress_it(declare, events, queue, swallows):
    ran = queue.sync.run_one(declare(fail, swallows=swallows))
    assert (ran.state, type(ran.error), events) == ("queued", ValueError, ["ValueError"])


def test_a_returned_failure_does_not_commit(declare, events, queue):
    ran = queue.sync.run_one(declare(lambda: rota.Fail("no")))
    assert (ran.state, ran.reason, events) == ("failed", "no", ["Fail"])


def test_a_failed_teardown_fails_the_try(declare, queue):
    ran = queue.sync.run_one(declare(lambda: 7, teardown=fail))
    assert (ran.state, type(ran.error)) == ("queued", ValueError)


def test_a_task_that_has_stopped_early_does_not_commit(declare, events, queue):
    ran = queue.sync.run_one(declare(lambda: rota.current().should_stop), stop_asked=True)
    assert (ran.state, events) == ("cancelled", ["LeaseLost"])


def test_a_task_that_returns_after_its_timeout_does_not_commit(app, events, queue):
    async def transaction():
        with pytest.raises(rota.JobTimeout):
            yield
        events.append("rollback")

    @app.task(timeout_s=60)
    async def late(db=rota.Depends(transaction)):
        queue.clock.advance(61)

    assert isinstance(queue.sync.run_one(late).error, rota.JobTimeout)
    assert events == ["rollback"]


def test_providers_nest_run_once_and_end_in_reverse_order(app, events, queue):
    async def outer():
        events.append("open")
        with pytest.raises(KeyError):
            yield 1
        events.append("outer saw the failed teardown")

    @contextlib.contextmanager
    def inner(one=rota.Depends(outer)):
        yield one + 1
        raise KeyError

    class Sum:
        def __init__(self, one=rota.Depends(outer), two=rota.Depends(inner)):
            self.value = one + two

    class Scaled:
        async def __call__(self, factor, total=rota.Depends(Sum)):
            return factor * total.value

    doubled = functools.partial(Scaled(), 2)

    @app.task
    async def task(value=rota.Depends(doubled)):
        events.append(value)

    for _ in range(2):
        assert isinstance(queue.sync.run_one(task).error, KeyError)
    assert events == ["open", 6, "outer saw the failed teardown"] * 2


def test_a_failed_setup_ends_the_earlier_providers(app, events, queue):
    def first():
        try:
            yield
        finally:
            events.append("closed")

    @app.task
    def task(one=rota.Depends(first), two=rota.Depends(fail)):
        events.append("ran")

    assert isinstance(queue.sync.run_one(task).error, ValueError)
    assert events == ["closed"]


async def test_a_plain_provider_keeps_one_thread_and_shares_its_variables(app, queue):
    user = ContextVar("user", default=None)

    def connection():
        token = user.set("ada")
        with contextlib.closing(sqlite3.connect(":memory:")):  # It refuses other threads.
            yield threading.get_ident()
        user.reset(token)

    @app.task
    async def task(thread=rota.Depends(connection)):
        return [user.get(), thread == threading.get_ident()]

    assert (await queue.run_one(task, reraise=True)).result == ["ada", False]
    assert user.get() is None


async def test_a_cancellation_during_a_plain_setup_still_ends_the_provider(app, events):
    began, may_go_on = threading.Event(), threading.Event()

    def slow():
        began.set()
        may_go_on.wait()
        with pytest.raises(asyncio.CancelledError):
            yield
        events.append("closed")

    @app.task
    async def task(value=rota.Depends(slow)): ...

    call = asyncio.create_task(task())
    await asyncio.to_thread(began.wait)
    call.cancel()
    may_go_on.set()
    with pytest.raises(asyncio.CancelledError):
        await call
    assert events == ["closed"]


@pytest.mark.parametrize("commits", [True, False])
def test_a_wait_commits_the_steps_before_it_or_fails_the_try(app, events, commits):
    async def transaction():
        pending = []
        yield pending
        if not commits:
            fail()
        events.extend(pending)

    @app.task
    async def task(db=rota.Depends(transaction)):
        await rota.current().step("write", db.append, "row")
        await rota.current().sleep("nap", 60)

    with in_memory(app) as queue:
        task.enqueue()
        (ran,) = queue.sync.drain()
        if commits:
            assert [ran.state for ran in queue.sync.drain(for_s=61)] == ["done"]
            assert events == ["row"]
        else:
            assert (type(ran.error), ran.waits_for) == (ValueError, ())


def test_resources_load_once_when_needed_and_end_in_reverse_order(app, events):
    @rota.resource
    def model():
        with pytest.raises(rota.RotaError):
            rota.current()
        events.append("model")
        yield "m"
        events.append("model ends")

    @rota.resource
    async def client(m=rota.Depends(model)):
        events.append("client")
        async with asyncio.TaskGroup():
            yield asyncio.get_running_loop()
        events.append("client ends")

    @app.task
    async def task(loop=rota.Depends(client)):
        assert loop is asyncio.get_running_loop()

    with in_memory(app) as queue:
        queue.sync.drain()
        assert events == []
        for _ in range(2):
            task.enqueue()
            task.enqueue()
            queue.sync.drain(reraise=True)
    assert events == ["model", "client", "client ends", "client", "client ends", "model ends"]


def test_a_failed_load_is_repeated_and_a_failed_teardown_fails_the_test(app):
    steps = iter([fail, int])

    @rota.resource
    def model():
        yield next(steps)()
        raise KeyError

    @app.task
    def task(m=rota.Depends(model)): ...

    with pytest.raises(KeyError), in_memory(app) as queue:
        assert [queue.sync.run_one(task).state for _ in range(3)] == ["queued", "done", "done"]


async def test_concurrent_calls_share_a_load_that_outlives_its_first_caller(app, events):
    began, may_go_on = asyncio.Event(), asyncio.Event()

    @rota.resource
    async def model():
        events.append("load")
        began.set()
        await may_go_on.wait()
        return "m"

    @app.task
    async def task(m=rota.Depends(model)):
        return m

    first, *others = (asyncio.create_task(task()) for _ in range(3))
    await began.wait()
    first.cancel()
    may_go_on.set()
    assert await asyncio.gather(*others) == ["m", "m"]
    assert events == ["load"]


async def test_a_hung_load_is_given_up(app, queue, monkeypatch):
    monkeypatch.setattr(loads, "LOAD_S_MAX", 0.0)
    waits = iter([asyncio.Event().wait, lambda: asyncio.sleep(0)])

    @rota.resource
    async def model():
        await next(waits)()

    @app.task(timeout_s=0.01)
    async def task(m=rota.Depends(model)): ...

    hung = asyncio.create_task(task())
    await asyncio.sleep(0)
    await task()
    hung.cancel()
    waits = iter([asyncio.Event().wait])
    assert isinstance((await queue.run_one(task)).error, rota.JobTimeout)


async def test_a_resource_whose_task_group_has_failed_is_loaded_again(app):
    ended = asyncio.Event()

    @rota.resource
    async def client():
        broken = asyncio.Event()

        async def read():
            await broken.wait()
            fail()

        try:
            async with asyncio.TaskGroup() as group:
                reader = group.create_task(read())
                yield broken
                reader.cancel()
        finally:
            ended.set()

    @rota.resource
    def api(broken=rota.Depends(client)):
        return broken

    @app.task
    async def task(broken=rota.Depends(api)):
        return broken

    (await task()).set()
    await ended.wait()
    assert not (await task()).is_set()


async def test_only_the_load_of_a_resource_is_outside_the_timeout(app, queue):
    async def slow():
        queue.clock.advance(61)

    for name, provider, state in (("resource", rota.resource(slow), "done"), ("provider", slow, "queued")):

        @app.task(name=name, timeout_s=60)
        async def task(m=rota.Depends(provider)): ...

        assert (await queue.run_one(task)).state == state


def test_an_override_is_a_value_or_a_provider_and_ends_with_the_queue(app):
    @rota.resource
    def model():
        return "real"

    def service(m=rota.Depends(model)):
        return m

    @app.task
    def task(m=rota.Depends(service)):
        return m

    with in_memory(app) as queue:
        assert queue.sync.run_one(task).result == "real"
        queue.override(model, "value")
        assert queue.sync.run_one(task).result == task() == "value"
        queue.override(model, mock := Mock(spec=service))
        assert task() is mock
        queue.override(model, object)
        assert task() is task()
        queue.override(model, lambda m=rota.Depends(model): f"around {m}")
        assert task() == "around real"
    assert task() == "real"


def test_a_direct_call_provides_what_is_not_passed(app):
    @app.task
    def task(one=rota.Depends(fail), two=rota.Depends(lambda: 2)):
        return one, two

    assert task(1) == task(one=1) == (1, 2)


def test_every_kind_of_task_can_have_dependencies(app, events):
    def seven():
        return 7

    @app.task
    def report(failure: rota.JobFailure, value=rota.Depends(seven)):
        events.append(("on_failure", value))

    @app.job(on_failure=report)
    def raw(ctx, payload: int, value=rota.Depends(seven)):
        return rota.Fail(f"{payload} {value}")

    @app.every(60)
    def tick(value=rota.Depends(seven)):
        events.append(("schedule", value))

    with in_memory(app, schedules=True) as queue:
        app.sync.enqueue(raw, 1)
        assert queue.sync.drain(for_s=61)[0].reason == "1 7"
    assert events == [("on_failure", 7), ("schedule", 7)]


def test_a_chunk_has_one_run_of_its_providers(app, events):
    def transaction():
        rows = []
        yield rows
        events.append(rows)

    @app.chunk_task(size=2, wait_s=0)
    def task(items: list[int], db=rota.Depends(transaction)):
        db += items
        return [] if items == [3, 4] else None

    with in_memory(app) as queue:
        for item in (1, 2, 3, 4):
            task.enqueue(item)
        queue.sync.drain()
    assert events == [[1, 2], [3], [4]]


def test_a_blueprints_task_gets_the_app_that_runs_it():
    blueprint, apps = rota.Blueprint(), [rota.App(), rota.App()]

    @blueprint.task
    def task():
        return apps.index(rota.current().app)

    for app in apps:
        app.include(blueprint)
    for index, app in enumerate(apps):
        with in_memory(app) as queue:
            assert queue.sync.run_one(task).result == task() == index


def test_a_result_that_cannot_be_stored_does_not_commit(declare, events, queue):
    ran = queue.sync.run_one(declare(object))
    assert (ran.state, events) == ("failed", ["PayloadError"])
    assert "cannot be stored" in ran.reason


def test_a_result_that_no_job_stores_may_be_anything(app, events):
    def transaction():
        yield
        events.append("commit")

    @app.task
    def direct(db=rota.Depends(transaction)):
        return object()

    @app.task
    def finishes(db=rota.Depends(transaction)):
        rota.current().finish_with(None).write()
        return object()

    @app.chunk_task(wait_s=0)
    def chunk(items: list[int], db=rota.Depends(transaction)):
        return [item or object() for item in items]

    direct()
    with in_memory(app) as queue:
        jobs = [finishes.enqueue(), chunk.enqueue(0), chunk.enqueue(1)]
        queue.sync.drain()
        assert [app.sync.status(job).state for job in jobs] == ["done", "failed", "done"]
    assert events == ["commit"] * 3


def test_a_step_function_does_not_get_the_marker(app):
    def helper(db=rota.Depends(lambda: "provided")):
        return db

    def by_name(*, db=rota.Depends(fail)): ...

    as_task = app.task(helper)

    @app.task
    def steps(which: int):
        ctx = rota.current()
        assert ctx.step("passed", helper, "own") == ctx.step("bound", functools.partial(helper, db="own")) == "own"
        assert ctx.step("task", as_task) == "provided"
        ctx.step("bare", [helper, functools.partial(by_name)][which])

    for which in (0, 1):
        with in_memory(app) as queue:
            steps.enqueue(which)
            (ran,) = queue.sync.drain()
        assert ran.state == "failed"
        assert "Step 'bare' has rota.Depends on parameter 'db'" in str(ran.error)


@pytest.mark.parametrize(("before", "after", "ending"), [(1, object(), ("done", [1])), (object(), 1, ("failed", None))])
def test_a_teardown_that_changes_the_result_does_not_change_the_ending(app, queue, before, after, ending):
    def transaction():
        rows = [before]
        try:
            yield rows
        finally:
            rows[0] = after

    @app.task
    def task(rows=rota.Depends(transaction)):
        return rows

    ran = queue.sync.run_one(task)
    assert (ran.state, ran.result) == ending


def test_a_hook_does_not_get_the_marker(app):
    def hook(db=rota.Depends(fail)):
        yield

    with pytest.raises(rota.SettingsError, match=r"rota\.Depends on parameter 'db'"):
        app.lifespan(hook)
