"""A decorated task is enqueued as it is called."""

import asyncio
import contextlib
import functools
import inspect
from datetime import date

import pytest

import rota
from rota.testing import in_memory

DAY = date(2030, 1, 2)


class Session:
    def __repr__(self):
        return "session"


def plain(day: date, count: int = 1):
    return repr((day, count))


def session_first(session: Session, day: date):
    return repr((session, day))


def session_last(day: date, session: "OnlyForTypeCheckers"):  # noqa: F821
    return repr((session, day))


def wrappers(function):
    def passes(*args, **kwargs):
        return function(*args, **kwargs)

    def passes_named(day, count=1):
        return function(day, count=count)

    def renames(first, *args, **kwargs):
        return function(first, *args, **kwargs)

    async def in_thread(*args, **kwargs):
        return await asyncio.to_thread(function, *args, **kwargs)

    def takes_keywords(**kwargs):
        return function(**kwargs)

    def reads_keyword(*args, **kwargs):
        return f"{kwargs['count']} {function(*args, **kwargs)}"

    def logs(*args, **kwargs):
        print(kwargs.get("day"))
        return function(*args, **kwargs)

    def supplies_first(*args, **kwargs):
        return function(Session(), *args, **kwargs)

    def supplies_last(*args):
        return function(*args, Session())

    def supplies_keyword(*args, **kwargs):
        return function(*args, session=Session(), **kwargs)

    def supplies_default(*args, **kwargs):
        kwargs.setdefault("session", Session())
        return function(*args, **kwargs)

    def injects(*args, **kwargs):
        provided = {"session": Session()}
        return function(*args, **kwargs, **provided)

    def parses(day, *args):
        return function(date.fromisoformat(day), *args)

    def parses_item(*args):
        return function(date.fromisoformat(args[0]), *args[1:])

    def parses_unpacked(*args):
        first, *rest = args
        return function(date.fromisoformat(first), *rest)

    def parses_keyword(*args, **kwargs):
        kwargs["day"] = date.fromisoformat(kwargs["day"])
        return function(*args, **kwargs)

    def loads(number, **kwargs):
        return function(date.fromordinal(number), **kwargs)

    def loads_keyword(*args, **kwargs):
        return function(*args, day=date.fromordinal(kwargs.pop("number")), **kwargs)

    def adjusts(day):
        day = day.replace(day=1)
        return function(day)

    def adjusts_renamed(value):
        return function(value.replace(day=1))

    def has_own_type(days: list[date]):
        return function(max(days))

    def adds_option(*args, loud=False, **kwargs):
        return function(*args, **kwargs) + "!" * loud

    def supplies_in_helper(*args, **kwargs):
        dict.setdefault(kwargs, "session", Session())
        return function(*args, **kwargs)

    def supplies_if_missing(*args):
        return function(DAY, *args) if len(args) == 1 else function(*args)

    return locals()


def decorated(names, function):
    for name in reversed(names.split()):
        function = functools.wraps(function)(wrappers(function)[name])
    return function


def result_of(function, enqueue):
    app = rota.App(settings=rota.Settings())
    task = app.task(function, name="task", max_tries=1)
    with in_memory(app) as queue:
        job = enqueue(app, task)
        queue.sync.drain()
        return app.sync.result(job)


CALLS = [
    ("logs renames", plain, (DAY,), {}),
    ("renames", plain, (), {"first": DAY}),
    ("takes_keywords", plain, (), {"day": DAY}),
    ("reads_keyword", plain, (DAY,), {"count": 2}),
    ("supplies_first", session_first, (DAY,), {}),
    ("supplies_last", session_last, (DAY,), {}),
    ("supplies_keyword", session_last, (DAY,), {}),
    ("supplies_keyword", session_first, (), {"day": DAY}),
    ("supplies_default", session_last, (DAY,), {}),
    ("supplies_default", session_last, (DAY,), {"session": "given"}),
    ("supplies_in_helper", session_last, (DAY,), {}),
    ("supplies_if_missing", plain, (2,), {}),
    ("supplies_if_missing", plain, (date(2031, 1, 1), 2), {}),
    ("injects", session_last, (DAY,), {}),
    ("parses", plain, ("2030-01-02", 2), {}),
    ("parses_item", plain, ("2030-01-02", 2), {}),
    ("parses_unpacked", plain, ("2030-01-02", 2), {}),
    ("parses_keyword", plain, (), {"day": "2030-01-02"}),
    ("loads", plain, (), {"number": 7, "count": 2}),
    ("loads_keyword", plain, (), {"number": 7}),
    ("adjusts", plain, (DAY,), {}),
    ("adjusts_renamed", plain, (DAY,), {}),
    ("has_own_type", plain, ([DAY],), {}),
    ("adds_option", plain, (DAY,), {"loud": True}),
    ("passes parses supplies_first passes", session_first, ("2030-01-02",), {}),
]


@pytest.mark.parametrize(("names", "function", "args", "kwargs"), CALLS)
def test_the_job_returns_what_the_call_returns(names, function, args, kwargs):
    function = decorated(names, function)
    assert result_of(function, lambda _, task: task.enqueue(*args, **kwargs)) == function(*args, **kwargs)


@contextlib.contextmanager
def in_block():
    yield


@pytest.mark.parametrize(
    "function",
    [decorated(name, plain) for name in ("passes", "passes_named", "renames", "in_thread", "adds_option")]
    + [functools.cache(plain), in_block()(plain)],
)
def test_arguments_that_are_passed_on_keep_their_names_types_and_checks(function):
    def enqueue(_, task):
        for wrong in ((), (7,), (DAY, "two")):
            with pytest.raises(rota.PayloadError):
                task.enqueue(*wrong)
        assert task.new(DAY).payload == '{"day":"2030-01-02"}'
        return task.enqueue("2030-01-02")

    assert result_of(function, enqueue) == plain(DAY)


@pytest.mark.parametrize("name", ["adjusts", "adjusts_renamed"])
def test_a_job_that_was_queued_without_the_decorator_runs(name):
    job = rota.NewJob("task", '{"day": "2030-01-02"}')
    assert result_of(decorated(name, plain), lambda app, _: app.sync.enqueue(job)) == plain(date(2030, 1, 1))


def test_a_wrapper_without_source_may_supply_an_argument():
    function = decorated("supplies_keyword", session_last)
    function.__code__ = function.__code__.replace(co_filename="<none>", co_name="unseen")
    assert result_of(function, lambda _, task: task.enqueue(DAY)) == function(DAY)


def test_a_stated_signature_outranks_the_source():
    function = decorated("injects", session_last)
    function.__signature__ = inspect.signature(plain)
    with pytest.raises(rota.PayloadError, match="missing"):
        result_of(function, lambda _, task: task.enqueue())


def test_a_decorated_method_and_a_decorator_object():
    class Calendar:
        @functools.partial(decorated, "supplies_keyword")
        def show(self, day: date, session: Session):
            return plain(day)

        def __call__(self, *args):
            return plain(*args)

    for function in (Calendar().show, functools.wraps(plain)(Calendar())):
        assert result_of(function, lambda _, task: task.enqueue(DAY)) == plain(DAY)


async def test_a_decorator_class_supplies_an_argument():
    class WithSession:
        def __init__(self, function):
            functools.update_wrapper(self, function)
            self.function = function

        def __call__(self, *args, **kwargs):
            return self.function("session", *args, **kwargs)

    app = rota.App()

    @app.task
    @WithSession
    def count(session, number: int):
        return [session, number]

    with in_memory(app) as queue:
        with pytest.raises(rota.PayloadError, match="number"):
            await count.aenqueue("two")
        job = await count.aenqueue(2)
        await queue.drain()
        assert await app.result(job) == ["session", 2]


def test_a_decorator_object_may_supply_an_argument_elsewhere():
    class WithSession:
        def __call__(self, *args):
            return self.run(args)

        def run(self, args):
            return session_last(*args, Session())

    function = functools.wraps(session_last)(WithSession())
    assert result_of(function, lambda _, task: task.enqueue(DAY)) == function(DAY)
