"""Tasks are enqueued, validated, run and called directly, here on the in-memory queue."""

import asyncio
import copy
import functools
import inspect
import pickle
import threading
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Annotated, TypedDict, Unpack
from uuid import UUID

import msgspec
import pydantic
import pytest

import rota
from rota.testing import in_memory

NOON = datetime(2030, 1, 2, 12, tzinfo=UTC)


@dataclass
class Size:
    width: int
    height: int = 1


class Order(pydantic.BaseModel):
    number: int
    placed_at: datetime


class Style(TypedDict, total=False):
    size: Size
    bold: bool


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


def send_email(user_id: int, template: str = "welcome") -> str:
    """Sends an email."""
    rota.current().progress(0.5)
    return f"{template} to {user_id}"


def stored(job):
    return msgspec.json.decode(job.payload)


def run(app, task, /, *args, **kwargs):
    with in_memory(app) as queue:
        task.enqueue(*args, **kwargs)
        (ran,) = queue.sync.drain(reraise=True)
    return ran.returned


# Arguments


class Counts(TypedDict, extra_items=int):
    total: int


class DailyCounts(Counts):
    pass


class PlainCounts(TypedDict):
    total: int


@pytest.mark.parametrize("declared", [Counts, DailyCounts, Counts | None, PlainCounts])
def test_a_typed_dict_keeps_its_other_keys(app, declared):
    @app.task
    def report(counts: declared):
        return counts

    assert run(app, report, {"total": 3, "late": 1}) == {"total": 3, "late": 1}


def test_the_extra_items_of_a_typed_dict_are_validated(app):
    @app.task
    def report(counts: Counts): ...

    with pytest.raises(rota.PayloadError, match="Expected `int`, got `str`"):
        report.new({"total": 3, "late": "one"})


def test_only_the_given_arguments_are_stored_by_name(app):
    task = app.task(send_email)
    assert stored(task.new(7)) == {"user_id": 7}
    assert stored(task.new(7, template="x")) == {"user_id": 7, "template": "x"}
    assert run(app, task, 7) == "welcome to 7"


def test_every_kind_of_parameter_arrives(app):
    @app.task
    def mixed(a, /, b: int = 2, *rest: Size, c: UUID, d=4, **extra: datetime):
        return a, b, rest, c, d, extra

    key = UUID(int=5)
    assert run(app, mixed, 1, c=key) == (1, 2, (), key, 4, {})
    assert run(app, mixed, 1, 3, Size(1), c=key, at=NOON) == (1, 3, (Size(1),), key, 4, {"at": NOON})
    assert stored(mixed.new(1, 3, Size(1), c=key, at=NOON)).keys() == {"a", "b", "rest", "c", "at"}


def test_a_payload_may_skip_a_positional_parameter_that_has_a_default(app):
    @app.task
    def skipping(a=1, b=2, /, c=3, *rest):
        return a, b, c, rest

    with in_memory(app) as queue:
        assert queue.sync.run_one(skipping, {"b": 0}).returned == (1, 0, 3, ())
        assert queue.sync.run_one(skipping, {"rest": [9]}).returned == (1, 2, 3, (9,))


def test_annotated_arguments_arrive_as_their_types(app):
    @app.task
    def typed(size: "Size", order: Order | None, orders: list[Order], wait: timedelta, note: str = None):  # noqa: RUF013
        return [size, order, orders, wait, note]

    order = Order(number=1, placed_at=NOON)
    given = [Size(2), order, [order], timedelta(hours=1), None]
    assert run(app, typed, *given) == given


@dataclass
class Box:
    width: int
    height: int
    depth: int


@dataclass
class Screen:
    width: int
    height: int = 1


def echo_task(app, annotation):
    def echo(value):
        return value

    echo.__annotations__ = {"value": annotation, "return": annotation}
    return app.task(echo)


@pytest.mark.parametrize(
    ("annotation", "sent", "received"),
    [
        (str | Path, Path("a/b"), Path("a/b")),
        (Path | str, "http://a/", "http://a/"),
        (str | Path | None, None, None),
        (UUID | str, UUID(int=1), UUID(int=1)),
        (Size | Box, Box(1, 2, 3), Box(1, 2, 3)),
        (Box | Size, Size(1), Size(1)),
        (Size | Order | int, Order(number=1, placed_at=NOON), Order(number=1, placed_at=NOON)),
        (list[Size] | list[Box], [Box(1, 2, 3)], [Box(1, 2, 3)]),
        (list[Size] | list[Box], [], []),
        (bytes, b"abcd", b"abcd"),
        (str | bytes, b"abcd", b"abcd"),
        (Size | Screen, Screen(1), Screen(1)),
    ],
)
def test_arguments_and_results_may_be_unions_of_similar_types(app, annotation, sent, received):
    echo = echo_task(app, annotation)
    with in_memory(app) as queue:
        job = echo.enqueue(sent)
        (ran,) = queue.sync.drain(reraise=True)
        assert ran.returned == app.sync.result(job) == received


@pytest.mark.parametrize(
    ("annotation", "sent", "message"),
    [
        (str | Path, 1, "value: Expected `str`, got `int`"),
        (Size | Box, {"width": "1"}, r"value: \$.width: Expected `int`, got `str`"),
        (Size | Screen, {"width": 1}, "fits Size and Screen equally well"),
        (str, b"abcd", "value is binary"),
        (bytes, "abcd", "value: Expected `bytes`, got `str`"),
    ],
)
def test_an_argument_that_would_be_misread_is_refused(app, annotation, sent, message):
    with pytest.raises(rota.PayloadError, match=message):
        echo_task(app, annotation).new(sent)


def test_a_stored_payload_that_fits_no_member_of_a_union_fails_without_a_retry(app):
    app.job("handle", payload=Size | Box)(lambda ctx, payload: None)
    with in_memory(app) as queue:
        app.sync.enqueue("handle", {"depth": 1})
        assert [ran.state for ran in queue.sync.drain()] == [rota.State.FAILED]


def test_keyword_arguments_can_be_described_by_a_typed_dict(app):
    @app.task
    def styled(**style: Unpack[Style]):
        return style

    assert run(app, styled, size=Size(1)) == {"size": Size(1)}
    with pytest.raises(rota.PayloadError, match="bold: Expected `bool`"):
        styled.new(bold=3)


def test_parameters_may_have_the_names_of_options(app):
    @app.task
    def named(conn: str, priority: str, kind: int, payload: int, self: int):
        return conn, priority, kind, payload, self, rota.current().job.priority

    arguments = {"conn": "c", "priority": "high", "kind": 1, "payload": 2, "self": 3}
    assert run(app, named.using(priority=5), **arguments) == ("c", "high", 1, 2, 3, 5)


def test_a_decorator_below_the_task_runs_and_keeps_the_annotations(app):
    def doubled(function):
        @functools.wraps(function)
        def wrapper(*args):
            return 2 * function(*args)

        return wrapper

    @app.task
    @doubled
    def width(size: Size) -> int:
        return size.width

    assert run(app, width, size=Size(4)) == 8


@pytest.mark.parametrize(
    ("args", "kwargs", "message"),
    [
        ((), {}, r"task send_email\(user_id, template\): missing a required argument: 'user_id'"),
        ((1, "a", 3), {}, r"task send_email\(user_id, template\): too many positional"),
        ((1,), {"user_id": 2}, "multiple values for argument 'user_id'"),
        ((1,), {"templat": "x"}, r"has no parameter 'templat'. Did you mean template\?"),
        ((1,), {"priority": 5}, r"write \.using\(priority=…\)"),
        (("7",), {}, "task 'send_email': user_id: Expected `int`, got `str`"),
        ((None,), {}, "user_id: Expected `int`, got `null`"),
        ((True,), {}, "user_id: Expected `int`, got `bool`"),
        ((Size(1),), {}, "'send_email': user_id: Expected `int`, got `object`"),
        ((object(),), {}, "'send_email': user_id is a object"),
        ((1, "a\0"), {}, "'send_email': template has the character U.0000"),
    ],
)
def test_wrong_arguments_are_refused_with_the_names_of_task_and_argument(app, args, kwargs, message):
    task = app.task(send_email)
    with in_memory(app) as queue:
        with pytest.raises(rota.PayloadError, match=message):
            task.enqueue(*args, **kwargs)
        queue.assert_not_enqueued(task)


def test_an_error_inside_an_argument_has_its_path(app):
    @app.task
    def nested(sizes: list[Size], order: Order | None = None, count: Annotated[int, msgspec.Meta(gt=0)] = 1): ...

    with pytest.raises(rota.PayloadError, match=r"sizes\[1\]\.width: Expected `int`") as caught:
        nested.new([Size(1), Size("wide")])
    assert caught.value.path == "$.sizes[1].width"
    with pytest.raises(rota.PayloadError, match=r"order\.placed_at: Field required"):
        nested.new([], {"number": 1})
    with pytest.raises(rota.PayloadError, match="count: Expected `int` >= 1"):
        nested.new([], count=0)


def test_the_error_for_a_wrong_key_names_the_dictionary(app):
    @app.task
    def index(rows: dict[int, Size]): ...

    with pytest.raises(rota.PayloadError, match=r"'index': rows: Expected `int`, got `str` as a key\.$") as caught:
        index.new({"a": Size(1)})
    assert caught.value.path == "$.rows"


def test_a_parameter_without_annotation_gets_its_value_as_it_was_sent(app):
    @app.task
    def loose(value=None, *rest):
        return value, rest

    for value in ({"a": (1, None, 2.5)}, NOON, {"a": [Size(1)]}, {1: 2}):
        assert run(app, loose, value, value) == (value, (value,))


def test_a_keyword_argument_cannot_take_the_field_of_a_positional_one(app):
    @app.task
    def clash(a, /, **extra): ...

    with pytest.raises(rota.PayloadError, match="a is also the name of a positional parameter"):
        clash.new(1, a=2)


def test_arguments_that_are_too_large_together_are_refused(app):
    @app.task
    def large(a: str, b: str): ...

    with pytest.raises(rota.PayloadError, match="payload of task 'large' has 18,000,015 bytes"):
        large.new("a" * 9_000_000, "b" * 9_000_000)


def test_a_task_is_enqueued_by_name_with_a_dict_of_arguments(app):
    task = app.task(send_email)
    assert app.new("send_email", {"user_id": 7}) == app.new(task, {"user_id": 7}) == task.new(7)
    for payload, message in [(7, "must be an object"), (None, "missing a required"), ({"user_id": "x"}, "Expected")]:
        with pytest.raises(rota.PayloadError, match=message):
            app.new("send_email", payload)


@pytest.mark.parametrize(
    ("payload", "reason"),
    [
        ("7", "must be an object"),
        ("{}", "'user_id'"),
        ('{"user_id": "x"}', "user_id: Expected `int`"),
    ],
)
def test_a_stored_payload_that_does_not_fit_fails_without_a_retry(app, payload, reason):
    app.task(send_email)
    with in_memory(app) as queue:
        app.sync.enqueue(rota.NewJob("send_email", payload))
        (ran,) = queue.sync.drain()
    assert ran.state is rota.State.FAILED
    assert reason in ran.reason


def test_an_unknown_name_in_an_annotation_counts_as_any(app):
    @app.task
    def early(size: "Missing", sizes: "tuple[Size, Missing]"):  # noqa: F821
        return size, sizes

    assert run(app, early, NOON, [{"width": 1}, NOON]) == (NOON, (Size(1), NOON))


def test_an_unusable_annotation_is_reported_by_the_enqueue_and_by_the_worker(app):
    @app.task
    def early(size: Annotated[str, msgspec.Meta(gt=1)]): ...

    for use in (lambda: early.new(1), lambda: app._handlers):
        with pytest.raises(rota.SettingsError, match=r"parameter 'size' of task 'early' cannot be used"):
            use()


# Options


def test_using_returns_a_configured_copy(app):
    task = app.task(max_tries=5)(send_email)
    job = task.using(priority=5, tenant="a").using(dedupe=rota.open_key("k"), timeout_s=timedelta(minutes=1)).new(7)
    assert (job.priority, job.tenant, job.dedupe.key, job.timeout_s, job.max_tries) == (5, "a", "k", 60, 5)
    assert task.new(7).priority == 0


def test_a_start_time_is_a_datetime_or_a_timedelta_and_the_last_one_counts(app):
    task = app.task(send_email)
    job = task.using(run_after=NOON).using(run_after=timedelta(minutes=2)).new(7)
    assert (job.run_after, job.delay_s) == (None, 120)
    job = task.using(delay_s=3).using(run_after=NOON).new(7)
    assert (job.run_after, job.delay_s) == (NOON, None)


def test_wrong_options_are_refused_with_advice(app):
    task = app.task(send_email)
    with pytest.raises(rota.EnqueueError, match=r"send_email.using\(\) has no option 'countdown'. Use delay_s"):
        task.using(countdown=3)
    with pytest.raises(rota.EnqueueError, match="Invalid priority='high'"):
        task.using(priority="high").new(7)
    with pytest.raises(rota.EnqueueError, match="cannot use conn"):
        task.using(conn=object()).new(7)
    with pytest.raises(rota.EnqueueError, match="already built"):
        app.new(task.new(7), priority=3)
    with pytest.raises(rota.EnqueueError, match=r"options of using\(\)"):
        app.new(task.using(priority=3), {"user_id": 7})
    with pytest.raises(AttributeError, match=r"use send_email\.enqueue"):
        task.delay(7)
    for options, message in [
        ({"max_retries": 3}, "Use max_tries"),
        ({"limt": 3}, "Did you mean limit"),
        ({"max_tries": "3"}, "has max_tries='3'"),
    ]:
        with pytest.raises(rota.SettingsError, match=message):
            app.task("other", **options)(send_email)


# Declaring


def test_a_task_can_be_named(app):
    names = [app.task("a")(send_email).name, app.task(name="b")(send_email).name, app.task(send_email, name="c").name]
    assert names == list(app._handlers) == ["a", "b", "c"]


def test_a_partial_needs_a_name(app):
    partial = functools.partial(send_email, 7)
    with pytest.raises(rota.SettingsError, match="A partial has no name"):
        app.task(partial)
    assert run(app, app.task(partial, name="to_seven"), "reset") == "reset to 7"


def test_two_modules_with_the_same_task_name_are_told_what_to_do(app):
    def other(): ...

    other.__name__, other.__module__ = "send_email", "billing.tasks"
    app.task(send_email)
    with pytest.raises(
        rota.SettingsError, match=r'test_task and billing.tasks.*@app.task\("billing.tasks.send_email"\)'
    ):
        app.task(other)


def test_a_function_that_cannot_be_a_task_is_refused(app):
    def generator():
        yield

    def handler(context: rota.Context, payload): ...

    def bound(self, user_id): ...

    for function, message in [
        (generator, "generator"),
        (handler, "use @app.job"),
        (bound, r"rota\.current"),
        (5, "not 5"),
        (app.task(send_email), "already a task"),
    ]:
        with pytest.raises(rota.SettingsError, match=message):
            app.task(function)


# Calling directly

MODULE_APP = rota.App(settings=rota.Settings())


@MODULE_APP.task
async def halve(number: int) -> float:
    await asyncio.sleep(0)
    await rota.current().progress(0.5)
    return number / 2


async def test_a_task_is_still_its_function(app):
    task = app.task(send_email)
    assert (task(7), await halve(3)) == ("welcome to 7", 1.5)
    assert (task.__name__, task.__doc__, task.__module__) == ("send_email", "Sends an email.", __name__)
    assert inspect.signature(task) == inspect.signature(send_email)
    assert halve.__annotations__ == {"number": int, "return": float}
    assert (inspect.iscoroutinefunction(task), inspect.iscoroutinefunction(halve)) == (False, True)
    assert copy.deepcopy(halve) is halve


def test_a_direct_call_has_a_placeholder_context(app):
    @app.task
    def look():
        ctx = rota.current()
        ctx.log.info("looking")
        with pytest.raises(rota.RotaError, match="'look' was called directly"):
            ctx.enqueue("other")
        return ctx.job.kind, ctx.job.tries, ctx.id.int, ctx.should_stop

    assert look() == ("look", 1, 0, False)
    with pytest.raises(rota.RotaError, match="outside a job"):
        rota.current()


def test_a_direct_call_inside_a_job_has_the_context_of_that_job(app):
    task = app.task(send_email)
    refused = []

    def in_thread():
        with pytest.raises(rota.RotaError) as caught:
            rota.current()
        refused.append(caught.value)

    @app.job
    def outer(ctx):
        thread = threading.Thread(target=in_thread)
        thread.start()
        thread.join()
        task(7)
        return rota.current() is ctx

    with in_memory(app) as queue:
        ran = queue.sync.run_one(outer)
    assert (ran.result, ran.progress, len(refused)) == (True, [{"fraction": 0.5}], 1)


# Results


async def test_a_result_has_the_return_type_of_the_task(app):
    @app.task
    async def sizes(count: int) -> list[Size] | rota.Snooze:
        return [Size(count)]

    @app.task
    def order() -> Order:
        return Order(number=1, placed_at=NOON)

    @app.task
    def mislabelled() -> int:
        return Size(1)

    with in_memory(app) as queue:
        jobs = [await sizes.aenqueue(2), await order.aenqueue(), mislabelled.enqueue()]
        await queue.drain()
        assert await app.result(jobs[0]) == await app.result(jobs[0].id) == [Size(2)]
        assert app.sync.result(jobs[1]) == Order(number=1, placed_at=NOON)
        assert await app.result(jobs[2]) == Size(1)
    assert jobs[0] == rota.Enqueued(jobs[0].id, True) == pickle.loads(pickle.dumps(jobs[0]))


# Where handlers are accepted


async def test_tasks_make_up_a_batch_and_follow_it(app):
    task, seen = app.task(send_email), []

    @app.task
    def report(title: str, batch: rota.BatchCounts | None = None):
        seen.append((title, batch.done))

    @app.task
    def clashing(batch: list[int] = ()): ...

    with in_memory(app) as queue:
        await app.enqueue_batch([task.new(1), task.new(2)], then=report.new("first"))
        async with app.batch(then=task.new(4)) as batch:
            batch.add(task.new(3))
        assert [ran.state for ran in await queue.drain()] == [rota.State.DONE] * 5
        with pytest.raises(rota.PayloadError, match="'clashing' cannot follow a batch"):
            await app.enqueue_batch([], then=clashing.new())
    assert seen == [("first", 2)]


def test_a_job_enqueues_tasks_with_its_success(app):
    task = app.task(send_email)

    @app.task
    def sign_up():
        ctx = rota.current()
        ctx.enqueue(task.using(priority=3).new(1), child=True)
        ctx.enqueue(task, {"user_id": 2})
        with pytest.raises(rota.PayloadError, match="user_id: Expected"):
            ctx.enqueue("send_email", {"user_id": "x"})
        with pytest.raises(rota.EnqueueError, match=r"options of using\(\)"):
            ctx.enqueue(task.using(priority=3), {"user_id": 2})

    with in_memory(app) as queue:
        ran = queue.sync.run_one(sign_up, reraise=True)
    assert [(stored(job), job.priority, job.parent_id) for job in ran.follow_ups] == [
        ({"user_id": 1}, 3, ran.job.id),
        ({"user_id": 2}, 0, None),
    ]


def test_a_task_handles_failures(app):
    @app.task
    def whole(failure: rota.JobFailure):
        return failure.payload

    @app.task
    def fields(error_class: str):
        return error_class

    def broken(number: int):
        raise ValueError

    with pytest.raises(rota.SettingsError, match="nothing provides its argument 'user_id'"):
        app.task("c", on_failure=app.task(send_email))(broken)
    tasks = [app.task(f"before {each.name}", max_tries=1, on_failure=each)(broken) for each in (whole, fields)]
    with in_memory(app) as queue:
        jobs = [task.enqueue(3) for task in tasks]
        results = {ran.job.kind: ran.result for ran in queue.sync.drain()}
        traceback = queue.tries(jobs[0].id)[0].traceback
    assert (results["whole"], results["fields"]) == ({"number": 3}, "ValueError")
    assert traceback.count('File "') == 1


def test_a_task_runs_on_a_schedule_and_on_demand(app):
    @app.every(minutes=1)
    @app.task
    def clean_up(days: int = 30):
        return days

    @app.cron("* * * * *")
    @app.task
    def timed(run: rota.PassRun):
        return run.due_at.second

    with in_memory(app, schedules=True) as queue:
        clean_up.enqueue(7)
        ran = queue.sync.drain(for_s=150)
    assert [each.result for each in ran if each.job.kind == "clean_up"] == [7, 30, 30]
    assert {each.result for each in ran if each.job.kind == "timed"} == {0}
    task = app.task(send_email)
    with pytest.raises(rota.SettingsError, match="cannot be scheduled"):
        app.every(minutes=1)(task)
    with pytest.raises(rota.SettingsError, match=r"option limit: give it to @app\.task"):
        app.every(minutes=1, limit=2)(task)


async def test_a_task_is_paused_like_a_handler(app):
    task = app.task(send_email)
    with in_memory(app) as queue:
        await app.pause(task)
        await task.aenqueue(7)
        assert await queue.drain() == []
        await app.resume(task)
        queue.assert_enqueued(task, payload={"user_id": 7})
        assert len(await queue.drain(kinds=[task])) == 1
