"""The rules of middleware, enqueue middleware and lifespan hooks, on the in-memory queue."""

import asyncio
import contextlib
import functools
import logging
import time
from contextvars import ContextVar, copy_context
from dataclasses import dataclass

import pytest

import rota
from rota.testing import in_memory
from rota.worker.handlers.handler import AROUND

variable = ContextVar("variable", default=None)


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


@pytest.fixture(params=["blocking", "on a loop"])
def drain(request):
    if request.param == "blocking":
        return lambda queue: queue.sync.drain()
    return lambda queue: asyncio.run(queue.drain())


def run(app, handler):
    with in_memory(app) as queue:
        app.sync.enqueue(handler)
        (ran,) = queue.sync.drain()
        return ran, queue.job(ran.job.id)


def logged(caplog):
    return "\n".join(str(vars(record)) for record in caplog.records if record.levelno >= logging.WARNING)


def test_without_middleware_a_handler_has_no_wrapper(app):
    @app.job
    def work(ctx, payload): ...

    assert app.override(dsn="postgresql:///unused").worker()._handlers["work"].call is work


@pytest.mark.parametrize("kind", ["plain", "coroutine"])
def test_middleware_nests_in_order_and_shares_its_variables(app, drain, kind):
    seen = []

    @app.job
    def plain():
        return variable.get()

    @app.middleware
    async def outer(ctx):
        token = variable.set("outer")
        async with asyncio.TaskGroup():
            await asyncio.sleep(0)
            seen.append(("outer", (yield)))
        variable.reset(token)

    @app.middleware
    def inner(ctx):
        token = variable.set(f"{variable.get()} inner")
        seen.append(("inner", (yield)))
        variable.reset(token)

    @app.job
    async def coroutine():
        return variable.get()

    with in_memory(app) as queue:
        app.sync.enqueue(kind)
        assert [ran.result for ran in drain(queue)] == ["outer inner"]
    assert seen == [("inner", "outer inner"), ("outer", "outer inner")]
    assert variable.get() is None


def test_an_exception_passes_through_with_its_own_traceback(app):
    seen = []

    @app.job
    def work():
        raise ValueError("no")

    with in_memory(app) as queue:
        before = app.sync.enqueue(work)
        queue.sync.drain()

        @app.middleware
        def watch(ctx):
            try:
                yield
            except ValueError as error:
                seen.append(str(error))
                raise

        after = app.sync.enqueue(work)
        queue.sync.drain()
        assert queue.tries(after.id)[0].traceback == queue.tries(before.id)[0].traceback
    assert seen == ["no"]


def test_middleware_may_suppress_an_exception_and_replace_the_result(app):
    @app.middleware
    def rescue(ctx):
        with contextlib.suppress(ZeroDivisionError):
            yield
        return "rescued"

    ran, _ = run(app, app.job("work")(lambda: 1 / 0))
    assert (ran.state, ran.result) == (rota.State.DONE, "rescued")


def test_middleware_may_raise_an_outcome_instead_of_running_the_handler(app):
    @app.middleware
    def later(ctx):
        raise rota.Snooze(60)
        yield

    ran, row = run(app, app.job("work")(lambda: 1 / 0))
    assert (ran.state, ran.wait_s, row.tries) == (rota.State.QUEUED, 60, 0)


def test_middleware_that_does_not_yield_costs_no_try(app):
    @app.middleware
    def forgetful(ctx):
        if ctx.job.tenant:
            yield

    ran, row = run(app, app.job("work")(lambda: 1 / 0))
    assert (ran.state, row.tries) == (rota.State.QUEUED, 0)
    assert f"'forgetful' ({__file__}:{forgetful.__code__.co_firstlineno}) returned without yielding" in ran.reason


def test_middleware_that_yields_twice_is_reported_and_the_result_stands(app, caplog):
    @app.middleware
    def twice(ctx):
        yield
        yield

    ran, _ = run(app, app.job("work")(lambda: 7))
    assert ran.result == 7
    assert "yielded twice" in logged(caplog)
    assert f"{__file__}:{twice.__code__.co_firstlineno + 3}" in logged(caplog)


def test_middleware_that_hangs_is_logged_with_its_line(app, caplog):
    @app.middleware
    def slow(ctx):
        deadline = time.monotonic() + 60
        while "slow or hangs" not in logged(caplog) and time.monotonic() < deadline:
            time.sleep(0.02)
        yield

    run(app, app.job("work", lease_s=1)(lambda: 7))
    assert any(f"{__file__}:{slow.__code__.co_firstlineno + line}" in logged(caplog) for line in (3, 4))


def test_the_cleanup_of_a_framework_runs_before_the_middleware(app):
    seen = []

    @app.middleware
    def query(ctx):
        seen.append("middleware")
        yield

    def work(): ...

    setattr(work, AROUND, lambda call, is_async: lambda *args: seen.append("cleanup") or call(*args))
    run(app, app.job(work))
    assert seen[:2] == ["cleanup", "middleware"]


def test_middleware_applies_to_tasks(app):
    @app.enqueue_middleware
    def send(job):
        job.metadata["base"] = 10
        job.payload["number"] += 1
        yield

    @app.middleware
    def restore(ctx):
        variable.set(ctx.metadata["base"])
        yield

    @app.lifespan
    def resources():
        yield {"more": 100}

    @app.task
    def add(number: int) -> int:
        return number + variable.get() + rota.current().state["more"]

    with in_memory(app) as queue:
        add.enqueue(1)
        asyncio.run(add.aenqueue(2))
        assert [ran.result for ran in copy_context().run(queue.sync.drain)] == [112, 113]


def without_parameters():
    yield


async def async_generator(job):
    yield


@pytest.mark.parametrize(
    ("decorator", "function", "message"),
    [
        ("middleware", lambda ctx: None, r"test_hooks.py:\d+\) has no `yield`"),
        ("middleware", without_parameters, r"write without_parameters\(ctx\)"),
        ("middleware", "name", "takes a generator function"),
        ("lifespan", async_generator, "wrong parameters"),
        ("lifespan", contextlib.asynccontextmanager(async_generator), r"write async_generator\(\)"),
        ("enqueue_middleware", async_generator, "Make it a plain function"),
    ],
)
def test_an_unsuitable_function_is_refused(app, decorator, function, message):
    with pytest.raises(rota.SettingsError, match=message):
        getattr(app, decorator)(function)


def test_a_partial_and_a_callable_object_are_hooks(app):
    seen = []

    class Note:
        def __call__(self, ctx, name="object"):
            seen.append(name)
            yield

    app.middleware(Note())
    app.middleware(functools.partial(Note(), name="partial"))
    run(app, app.job("work")(lambda: 7))
    assert seen == ["object", "partial"]


def test_hooks_may_have_parentheses_and_be_context_managers(app, drain):
    class Pool:
        @contextlib.contextmanager
        def opened(self, name):
            yield {name: 10}

    app.lifespan(functools.partial(Pool().opened, "plain"))

    @app.lifespan()
    @contextlib.asynccontextmanager
    async def resources():
        yield {"async": 100}

    @app.middleware()
    @contextlib.contextmanager
    def double(ctx):
        return 2 * (yield)

    @app.enqueue_middleware()
    @contextlib.contextmanager
    def send(job):
        job.metadata["sent"] = 1
        yield

    @app.job
    def work(ctx):
        return ctx.metadata["sent"] + sum(ctx.state.values())

    with in_memory(app) as queue:
        app.sync.enqueue(work)
        assert [ran.result for ran in drain(queue)] == [222]
    assert isinstance(resources(), contextlib.AbstractAsyncContextManager)


# Lifespan


def test_lifespan_hooks_merge_share_the_loop_and_end_in_reverse_order(app, drain):
    seen = []

    @app.lifespan
    def first():
        yield {"a": 1, "b": 1}
        seen.append("first")

    @app.lifespan
    async def second():
        yield {"b": 2, "loop": asyncio.get_running_loop()}
        seen.append("second")

    @app.job
    async def work(ctx):
        seen.append((ctx.state["a"], ctx.state["b"], ctx.state["loop"] is asyncio.get_running_loop()))

    with in_memory(app) as queue:
        app.sync.enqueue_many([app.new(work), app.new(work)])
        drain(queue)
    assert seen == [(1, 2, True), (1, 2, True), "second", "first"]


def raises():
    raise OSError("no model")
    yield


def does_not_yield():
    return
    yield


def yields_a_list():
    yield []


async def hangs():
    await asyncio.Event().wait()
    yield


@pytest.mark.parametrize(
    ("hook", "message"),
    [
        (raises, r"failed to start: OSError: no model \(test_hooks.py:\d+\)"),
        (does_not_yield, "returned without yielding"),
        (yields_a_list, "yielded a list"),
        (hangs, rf"test_hooks.py:{hangs.__code__.co_firstlineno + 1}\) has not finished"),
    ],
)
def test_a_lifespan_hook_that_fails_to_start_leaves_the_job_queued(app, drain, hook, message):
    ended = []

    @app.lifespan
    def earlier():
        yield
        ended.append(True)

    app.lifespan(hook)
    with in_memory(app.override(lifespan_timeout_s=2 if hook is hangs else None)) as queue:
        job = app.sync.enqueue("work")
        with pytest.raises(rota.SettingsError, match=message):
            drain(queue)
        assert (queue.job(job.id).state, queue.job(job.id).tries, ended) == (rota.State.QUEUED, 0, [True])


def test_a_test_may_supply_the_state(app):
    app.lifespan(raises)
    app.job("work")(lambda ctx, key: ctx.state[key])
    with in_memory(app) as queue:
        queue.state = {"model": 7}
        assert queue.sync.run_one("work", "model").result == 7
        assert "ctx.state has no 'http'" in queue.sync.run_one("work", "http").reason


# Enqueue middleware


@dataclass
class Order:
    number: int


def test_enqueue_middleware_changes_each_job_on_every_route(app):
    results = []

    @app.enqueue_middleware
    def stamp(job):
        job.priority, job.metadata["from"] = 5, "test"
        job.payload["number"] += 1
        results.append((yield))

    @app.job
    def work(ctx, order: Order):
        if order.number == 2:
            ctx.enqueue(work, Order(0))
        return [ctx.job.priority, ctx.metadata]

    async def on_a_loop():
        await app.enqueue(work, Order(0))
        await app.enqueue_many([new, new])
        async with app.batch(then=new) as batch:
            batch.add(work, Order(0))

    new = app.new(work, Order(0))
    with in_memory(app) as queue:
        first = app.sync.enqueue(work, Order(1))
        app.sync.enqueue_many([new])
        app.sync.enqueue_batch([new], then=new)
        asyncio.run(on_a_loop())
        assert [ran.result for ran in queue.sync.drain()] == [[5, {"from": "test"}]] * 10
    assert results[0] == first
    assert (len(results), results.count(None)) == (10, 3)


def test_one_refused_job_refuses_all_and_the_others_see_the_error(app):
    errors = []

    @app.enqueue_middleware
    def refuse(job):
        if job.kind == "bad":
            raise PermissionError("no")
        try:
            yield
        except PermissionError as error:
            errors.append(str(error))

    with in_memory(app) as queue:
        with pytest.raises(PermissionError):
            app.sync.enqueue_many([app.new("good"), app.new("bad")])
        assert (queue.jobs, errors) == ([], ["no"])


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("priority", "high", "Invalid priority"),
        ("payload", {"number": object()}, "number"),
        ("metadata", {"long": "x" * 9000}, "metadata"),
        ("kind", 7, "Invalid kind"),
    ],
)
def test_a_change_is_validated(app, name, value, message):
    @app.enqueue_middleware
    def change(job):
        setattr(job, name, value)
        yield

    @app.job
    def work(ctx, order: Order): ...

    with in_memory(app), pytest.raises(rota.RotaError, match=message):
        app.sync.enqueue(work, Order(1))


def test_a_job_that_the_middleware_leaves_alone_is_unchanged(app):
    def rows():
        with in_memory(app) as queue:
            app.sync.enqueue("work", {"a": 0.1}, dedupe=rota.debounce_key("k", wait_s=5), tenant="t", max_tries=9)
            return [(row.payload, row.run_after - row.created_at, row.tenant, row.max_tries) for row in queue.jobs]

    before = rows()
    app.enqueue_middleware(lambda job: (yield))
    assert rows() == before


@pytest.mark.parametrize(("chosen", "tenant", "state"), [("acme", None, "done"), ("globex", "globex", "failed")])
def test_a_tenant_that_the_middleware_changes_no_longer_counts_as_inherited(app, chosen, tenant, state):
    """Only a job with an inherited tenant can stand in for another tenant's duplicate."""

    @app.job
    def rebuild(ctx): ...

    @app.job
    def start(ctx):
        ctx.enqueue(rebuild, dedupe=rota.queued_key("index"), delay_s=60)

    @app.enqueue_middleware
    def choose_tenant(job):
        if job.kind == "rebuild" and job.tenant == "acme":
            job.tenant = chosen
        yield

    with in_memory(app) as queue:
        app.sync.enqueue(start, tenant="acme")
        queue.sync.drain()
        second = app.sync.enqueue(start, tenant="initech")
        queue.sync.drain(reraise=False)
        assert app.sync.status(second).state == state
        assert [job.tenant for job in queue.assert_enqueued(rebuild)] == [tenant]


def test_enqueue_middleware_that_does_not_yield_raises(app):
    app.enqueue_middleware(lambda job: (yield from ()))
    with in_memory(app), pytest.raises(rota.EnqueueError, match=r"test_hooks.py:\d+\) returned without yielding"):
        app.sync.enqueue("work")
