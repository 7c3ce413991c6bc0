"""The in-memory queue calls and splits chunks as a worker does."""

import functools
from contextlib import suppress
from datetime import date, timedelta

import pytest

import rota
from rota.testing import FakeClock, in_memory


@pytest.fixture
def app():
    return rota.App()


def states(runs):
    return [run.state for run in runs]


def test_each_job_has_a_run_with_the_reports_of_its_calls(app):
    @app.chunk_task
    def invert(numbers: list[int]) -> list[float]:
        rota.current().log.info("inverting", count=len(numbers))
        rota.current().progress(0.5)
        return [1 / number for number in numbers]

    with in_memory(app) as queue:
        app.sync.enqueue_many([invert.new(number) for number in (0, 1, 2, 4)])
        runs = queue.sync.drain()
        assert queue.ran == runs
        assert [queue.job(run.job.id).tries for run in runs] == [1, 1, 1, 1]
    assert [(run.state, run.result) for run in runs] == [("queued", None), ("done", 1), ("done", 0.5), ("done", 0.25)]
    assert [type(run.error) for run in runs[:2]] == [ZeroDivisionError, type(None)]
    assert [[one.fields["count"] for one in run.logs] for run in runs] == [[4, 2, 1], [4, 2, 1], [4, 2], [4, 2]]
    assert runs[3].progress == [{"fraction": 0.5}] * 2


def test_an_error_is_raised_again_once_all_jobs_have_their_state(app):
    @app.chunk_task(max_tries=1)
    def check(numbers: list[int]) -> list[Exception | None]:
        return [None if number else KeyError("zero") for number in numbers]

    with in_memory(app) as queue:
        app.sync.enqueue_many([check.new(0), check.new(1)])
        with pytest.raises(KeyError):
            queue.sync.drain(reraise=True)
        assert states(queue.jobs) == ["failed", "done"]


def test_an_outage_uses_few_calls_and_fails_no_job(app):
    calls, is_down = [], True

    @app.chunk_task(size=64)
    def send(numbers: list[int]) -> None:
        calls.append(len(numbers))
        if is_down:
            raise ConnectionError

    with in_memory(app) as queue:
        app.sync.enqueue_many([send.new(number) for number in range(64)])
        assert states(queue.sync.drain()) == ["queued"] * 64
        assert calls == [64, 32, 32, 1]
        is_down = False
        assert states(queue.sync.drain(for_s=3600)) == ["done"] * 64


def test_each_call_of_a_split_counts_against_the_rate(app):
    calls = []

    @app.chunk_task(rate=rota.Rate(2, per_s=60))
    def send(numbers: list[int]) -> None:
        calls.append(len(numbers))
        assert len(numbers) <= 2

    with in_memory(app) as queue:
        app.sync.enqueue_many([send.new(number) for number in range(4)])
        assert states(queue.sync.drain()) == ["done", "done", "queued", "queued"]
        assert states(queue.sync.drain(for_s=120)) == ["done", "done"]
    assert calls == [4, 2, 2]


@pytest.mark.parametrize("limit", [{"timeout_s": 150}, {"lease_s": 150}])
async def test_a_call_that_takes_too_long_uses_no_try(app, limit):
    clock = FakeClock()

    @app.chunk_task(max_tries=1, **limit)
    async def slow(numbers: list[int]) -> None:
        clock.advance(100 * len(numbers))

    with in_memory(app, clock=clock) as queue:
        await app.enqueue_many([slow.new(number) for number in range(4)])
        await queue.drain(for_s=3600)
        assert states(queue.jobs) == ["done"] * 4


def test_a_cancelled_job_is_not_passed_again(app):
    calls = []

    @app.chunk_task
    def send(numbers: list[int]) -> None:
        calls.append(numbers)
        if len(calls) == 1:
            app.sync.cancel(jobs[0])
            assert not rota.current().should_stop
            raise ConnectionError

    with in_memory(app) as queue:
        jobs = [send.enqueue(number) for number in range(3)]
        assert states(queue.sync.drain()) == ["cancelled", "done", "done"]
    assert calls == [[0, 1, 2], [1], [2]]


@pytest.mark.parametrize("isolation", [None, "process"])
def test_a_job_that_is_cancelled_during_a_call_that_can_be_stopped_has_no_result(app, isolation):
    async def in_loop(numbers: list[int]) -> None:
        await app.cancel(jobs[0])

    task = app.chunk_task(in_loop) if isolation is None else app.chunk_task(cancel_first, isolation=isolation)
    with in_memory(app) as queue:
        jobs = [task.enqueue(number) for number in range(2)]
        assert states(queue.sync.drain()) == ["cancelled", "done"]


def cancel_first(numbers: list[int]) -> None:
    ctx = rota.current()
    ctx.app.sync.cancel(ctx.job._chunk[0].id)


@pytest.mark.parametrize("catches", [Exception, BaseException])
def test_a_middleware_sees_the_metadata_of_each_job(app, catches):
    calls = []

    @app.middleware
    def guard(ctx):
        blocked = False
        with suppress(catches):
            blocked = ctx.metadata.get("blocked")
        if blocked:
            raise rota.Fail("blocked")
        yield

    @app.chunk_task(max_tries=1)
    def send(users: list[str]) -> None:
        calls.append(users)

    with in_memory(app) as queue:
        for user in "abc":
            send.using(metadata={"user": user, "blocked": user == "b"}).enqueue(user)
        assert states(queue.sync.drain()) == ["done", "failed", "done"]
    assert calls == [["a", "c"]]


@pytest.mark.parametrize("catches", [Exception, BaseException])
@pytest.mark.parametrize("users", ["b", "abc"])
@pytest.mark.parametrize("field", ["id", "payload", "priority", "max_tries"])
def test_a_middleware_sees_the_fields_of_each_job(app, field, users, catches):
    calls, jobs = [], {}
    is_blocked = {
        "id": lambda ctx: ctx.id == jobs["b"].id,
        "payload": lambda ctx: '"b"' in ctx.job.payload,
        "priority": lambda ctx: ctx.job.priority < 0,
        "max_tries": lambda ctx: ctx.job.max_tries == 7,
    }[field]

    @app.middleware
    def guard(ctx):
        blocked = False
        with suppress(catches):
            blocked = is_blocked(ctx)
        if blocked:
            raise rota.Fail("blocked")
        yield

    @app.chunk_task
    def send(users: list[str]) -> None:
        calls.append(users)

    with in_memory(app) as queue:
        for user in users:
            jobs[user] = (send.using(priority=-1, max_tries=7) if user == "b" else send).enqueue(user)
        queue.sync.drain()
        assert [queue.job(job.id).state for job in jobs.values()] == ["failed" if u == "b" else "done" for u in users]
    others = [user for user in users if user != "b"]
    assert calls == ([others] if others and field in {"priority", "max_tries"} else [[user] for user in others])


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("read", ["field", "payload", "metadata", "current"])
@pytest.mark.parametrize(("rejected", "calls"), [("", ["abc"]), ("b", ["abc"]), ("a", ["abc", "ab", "c", "a", "b"])])
def test_a_read_after_yield_sees_each_job_and_neither_repeats_nor_loses_writes(app, read, is_async, rejected, calls):
    called, pending, committed, seen = [], [], [], []
    user_of = {
        "field": lambda ctx: ctx.job.payload[-3],
        "payload": lambda ctx: ctx.id and ctx.payload[0]["item"],
        "metadata": lambda ctx: ctx.metadata["user"],
        "current": lambda _: rota.current().job.payload[-3],
    }[read]

    @app.middleware
    def in_a_transaction(ctx):
        pending.clear()
        result = yield
        if user_of(ctx) == rejected:
            raise rota.Fail("rejected")
        seen.append((user_of(ctx), result[0]))
        committed.extend(pending)

    def send(users: list[str]) -> list[str]:
        called.append("".join(users))
        pending.extend(users)
        return [user.upper() for user in users]

    async def send_async(users: list[str]) -> list[str]:
        return send(users)

    task = app.chunk_task(send_async if is_async else send)
    with in_memory(app) as queue:
        jobs = {user: task.using(metadata={"user": user}).enqueue(user) for user in "abc"}
        queue.sync.drain()
        done = {user: app.sync.result(job) for user, job in jobs.items() if queue.job(job.id).state == "done"}
    assert done == {user: user.upper() for user in "abc" if user != rejected}
    assert sorted(seen) == list(done.items())
    assert all(committed.count(user) == 1 for user in done)
    assert called == calls


@pytest.mark.parametrize("raised_in", ["task", "guard", "commit"])
def test_a_middleware_suppresses_an_exception_only_for_the_job_that_causes_it(app, raised_in):
    def check(place, users):
        if place == raised_in and "c" in users:
            raise ValueError("bad user")

    @app.middleware
    def fall_back(ctx):
        try:
            yield
        except ValueError:
            return ["fallback"] * len(ctx.payload)

    @app.middleware
    def inner(ctx):
        users = [payload["item"] for payload in ctx.payload]
        check("guard", users)
        yield
        check("commit", users)

    @app.middleware
    def ignore_errors_of_the_task(_ctx):
        with suppress(KeyError):
            yield

    @app.chunk_task(max_tries=1)
    def send(users: list[str]) -> list[str | None]:
        check("task", users)
        return [{"a": "A", "b": "B", "c": "C"}[user] for user in users]

    with in_memory(app) as queue:
        jobs = [send.enqueue(user) for user in "adbc"]
        queue.sync.drain(for_s=100)
        assert [app.sync.result(job) for job in jobs] == ["A", None, "B", "fallback"]


@pytest.mark.parametrize("returned_by", ["task", "middleware"])
def test_a_middleware_replaces_a_returned_outcome_only_for_the_job_that_causes_it(app, returned_by):
    @app.middleware
    def fall_back(ctx):
        if isinstance((yield), rota.Fail):
            return ["fallback"] * len(ctx.payload)

    @app.middleware
    def check(_ctx):
        result = yield
        if returned_by == "middleware" and "B" in result:
            return rota.Fail("bad result")

    @app.chunk_task(max_tries=1)
    def send(users: list[str]) -> list[str] | rota.Fail:
        if returned_by == "task" and "b" in users:
            return rota.Fail("bad user")
        return [user.upper() for user in users]

    with in_memory(app) as queue:
        jobs = [send.enqueue(user) for user in "abc"]
        queue.sync.drain()
        assert [app.sync.result(job) for job in jobs] == ["A", "fallback", "C"]


@pytest.mark.parametrize("refusal", [rota.Fail("no quota"), rota.Snooze(1), ValueError("no quota"), None])
def test_a_guard_cannot_refuse_a_job_whose_call_has_returned(app, refusal):
    calls = []

    @app.middleware
    def guard_and_audit(ctx):
        if calls and refusal is None:
            return
        if calls:
            raise refusal
        yield
        ctx.log.info("sent", job=str(ctx.id))

    @app.chunk_task
    def send(users: list[str]) -> list[str | rota.Fail] | None:
        calls.append(users)
        if "d" in users:
            return None
        return [rota.Fail("unknown") if user == "c" else user.upper() for user in users]

    with in_memory(app) as queue:
        jobs = [send.enqueue(user) for user in "abc"]
        assert states(queue.sync.drain()) == ["done", "done", "failed"]
        assert app.sync.result(jobs[1]) == "B"
        assert app.sync.status(jobs[2]).error == "unknown"
        assert calls.pop() == ["a", "b", "c"]

        for user in "de":
            send.enqueue(user)
        assert states(queue.sync.drain()) == ["done", "done"]
        assert calls == [["d", "e"]]


def test_a_middleware_that_reads_only_shared_fields_keeps_the_chunk_whole(app):
    calls = []

    @app.task
    def audit(task: str) -> None: ...

    @app.middleware
    def observe(ctx):
        ctx.log.info("starting", task=ctx.job.task, tenant=ctx.job.tenant, tries=ctx.job.tries, job=repr(ctx.job))
        yield
        if ctx.job.task != audit.name:
            ctx.progress(1.0)
            audit.enqueue(ctx.job.task)

    @app.chunk_task
    def send(users: list[str]) -> None:
        calls.append(users)

    with in_memory(app) as queue:
        for user in "abc":
            send.using(tenant="acme").enqueue(user)
        assert states(queue.sync.drain()) == ["done"] * 4
    assert calls == [["a", "b", "c"]]


def test_a_call_that_catches_the_regrouping_does_not_commit(app):
    committed = []

    def session():
        rows = []
        yield rows
        committed.extend(rows)

    @app.chunk_task
    def store(numbers: list[int], rows: list = rota.Depends(session)) -> None:
        rows += numbers
        with suppress(BaseException):
            rota.current().metadata["user"]

    with in_memory(app) as queue:
        for number in range(2):
            store.using(metadata={"user": number}).enqueue(number)
        queue.sync.drain()
    assert committed == [0, 1]


def test_an_invalid_payload_fails_only_its_job(app):
    @app.chunk_task
    def double(numbers: list[int]) -> list[int]:
        return [2 * number for number in numbers]

    with in_memory(app) as queue:
        app.sync.enqueue_many([rota.App().new("double", {"item": "x"}), double.new(2)])
        invalid, valid = queue.sync.drain()
    assert (invalid.state, type(invalid.error), valid.result) == ("failed", rota.PayloadError, 4)


def test_a_chunk_counts_as_one_run(app):
    @app.chunk_task(size=5)
    def store(numbers: list[int]) -> None: ...

    with in_memory(app) as queue:
        app.sync.enqueue_many([store.new(number) for number in range(15)])
        with pytest.raises(AssertionError, match="runs_max"):
            queue.sync.drain(runs_max=2)
        assert states(queue.jobs) == ["done"] * 10 + ["queued"] * 5


def test_run_one_calls_the_task_with_one_item(app):
    @app.chunk_task
    async def double(numbers: list[int]) -> list[int]:
        if numbers == [0]:
            await rota.current().sleep("later", 1)
        return [2 * number for number in numbers]

    with in_memory(app) as queue:
        assert queue.sync.run_one(double, {"item": 2}).result == 4
        refused = queue.sync.run_one(double, {"item": 0})
        assert queue.jobs == []
    assert refused.state == "failed" and "cannot use steps" in refused.reason


def test_declared_options_and_merge_keys_get_the_item(app):
    calls = []

    @app.chunk_task(options=lambda item: {"tenant": item["org"], "dedupe": rota.merge_key(item["org"])})
    def index(changes: list[dict]) -> None:
        calls.append(changes)

    with in_memory(app) as queue:
        for org, number in [("acme", 1), ("globex", 2), ("acme", 3)]:
            index.enqueue({"org": org, "ids": [number]})
        queue.sync.drain()
    assert calls == [[{"org": "acme", "ids": [1, 3]}], [{"org": "globex", "ids": [2]}]]


def test_a_blueprint_and_a_decorator_keep_the_types(app):
    blueprint = rota.Blueprint()

    def passing(function):
        @functools.wraps(function)
        def wrapper(*args, **kwargs):
            return function(*args, **kwargs)

        return wrapper

    @blueprint.chunk_task("days.next")
    @passing
    def following(days: list[date], step: int = 1) -> list[date | rota.Fail]:
        return [day + timedelta(step) for day in days]

    app.include(blueprint)
    assert following([date(2030, 1, 1)], step=2) == [date(2030, 1, 3)]
    with in_memory(app, runs_at_once=True):
        assert app.sync.result(following.enqueue(date(2030, 1, 1))) == date(2030, 1, 2)
