"""Every duration of the public API accepts a `timedelta`."""

import ast
import dataclasses
import inspect
import re
import textwrap
import typing
from datetime import timedelta

import pytest

import rota
import rota.testing
from rota.interfaces.opening import session_request
from rota.settings import load
from rota.testing import in_memory

MINUTE = timedelta(minutes=1)
DURATION = re.compile(r".*_s|seconds|timeout|interval")
RECORDS = {"NewJob", "Ran", "Schedule"}
"""Exported classes that only Rota constructs."""
LOW_LEVEL = {"Backend", "Database", "ExecServers", "Sessions", "Store", "Target"}
"""Classes that a public method returns, but that are for tools and fakes."""


def rota_classes(annotation):
    origin = typing.get_origin(annotation) or annotation
    if inspect.isclass(origin) and origin.__module__.startswith("rota") and origin.__name__ not in LOW_LEVEL:
        yield origin
    for argument in typing.get_args(annotation):
        yield from rota_classes(argument)


def public_arguments():
    """Yields the owner, name and annotation of every argument that a program can reach from the exported names."""
    app = rota.App(settings=rota.Settings())
    exported = [getattr(module, name) for module in (rota, rota.testing) for name in module.__all__]
    with in_memory(app) as queue:
        parts = (app.sync, app.objects, app.webhooks, app.sync.objects, app.sync.webhooks, queue.sync)
    pending, seen = [*filter(callable, exported), *map(type, parts)], set()
    while pending:
        one = pending.pop()
        if one in seen:
            continue
        seen.add(one)
        if typing.is_typeddict(one):
            yield from ((one, *field) for field in one.__annotations__.items())
        elif inspect.isclass(one):
            pending += [method for name, method in inspect.getmembers(one, inspect.isfunction) if name[0] != "_"]
            if one in exported and one.__name__ not in RECORDS and one is not rota.Settings:
                yield from ((one, *argument) for argument in constructor_arguments(one))
        elif inspect.isfunction(one) and one.__module__.startswith("rota"):
            signature = inspect.signature(one)
            pending += rota_classes(signature.return_annotation)
            for parameter in signature.parameters.values():
                yield one, parameter.name, parameter.annotation
                pending += filter(typing.is_typeddict, typing.get_args(parameter.annotation))


def constructor_arguments(cls):
    """Returns what a type checker sees: a data class may declare its `__init__` under `TYPE_CHECKING`."""
    if dataclasses.is_dataclass(cls):
        fields = {field.name: field.type for field in dataclasses.fields(cls)}
        for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(cls)))):
            if isinstance(node, ast.FunctionDef) and node.name == "__init__":
                declared = {one.arg: ast.unparse(one.annotation) for one in node.args.args[1:] + node.args.kwonlyargs}
                assert list(declared) == list(fields), f"the declared __init__ of {cls.__name__} is out of date"
                return declared.items()
        return fields.items()
    if inspect.isfunction(cls.__init__):
        return [(one.name, one.annotation) for one in inspect.signature(cls.__init__).parameters.values()]
    return []


def test_every_duration_argument_is_annotated_to_accept_a_timedelta():
    accepts = {
        f"{owner.__qualname__}({name})": bool(re.search("timedelta|Duration", str(annotation)))
        for owner, name, annotation in public_arguments()
        if DURATION.fullmatch(name)
    }
    assert accepts.keys() >= {"App.pause(for_s)", "Options(wait_s)", "Rate(per_s)", "Workspace.exec(timeout_s)"}
    assert [name for name, accepted in accepts.items() if not accepted] == []


@pytest.mark.parametrize(
    "make",
    [
        rota.Again,
        rota.Fixed,
        rota.Retry,
        rota.Snooze,
        lambda time: rota.GiveBack(after_s=time),
        lambda time: rota.Exponential(time, 2 * time),
        lambda time: rota.Rate(5, per_s=time),
        lambda time: rota.ComputePolicy(fallback_after_s=time),
        lambda time: rota.Media(duration_s=time, tolerance_s=time),
        lambda time: rota.debounce_key("key", wait_s=time, at_most_s=time),
        lambda time: rota.throttle_key("key", window_s=time),
        lambda time: rota.NotNow("busy", after_s=time).after_s,
        lambda time: rota.testing.FakeClock().advance(time),
    ],
)
def test_a_timedelta_gives_the_same_value_as_its_seconds(make):
    assert make(MINUTE) == make(60.0)


def test_settings_convert_a_timedelta_to_their_unit(tmp_path):
    names = [one.name for one in dataclasses.fields(rota.Settings) if re.fullmatch(r".*(?<!_per)_(s|days)", one.name)]
    settings = rota.Settings(**dict.fromkeys(names, timedelta(hours=12)))
    assert {name: getattr(settings, name) for name in names} == {n: 0.5 if "_days" in n else 43_200 for n in names}
    loaded = load(flags={"lease_s": 2 * MINUTE, "keep_days": timedelta(weeks=1)}, environ={}, folder=tmp_path)
    assert (loaded.lease_s, loaded.keep_days) == (120, 7)


def test_a_session_rounds_up_the_durations_that_are_whole_seconds():
    time = timedelta(seconds=1.5)
    request = session_request("video", None, None, execution_id="1", timeout_s=time, idle_s=time, wait_s=time)
    assert (request.timeout_s, request.idle_s, request.wait_s) == (2, 2, 1.5)
    assert type(request.timeout_s) is int


def test_declarations_accept_a_timedelta():
    app = rota.App(settings=rota.Settings())
    options = {"lease_s": 2 * MINUTE, "heartbeat_s": MINUTE, "keep_s": MINUTE, "keep_failed_s": MINUTE}
    app.every(MINUTE, name="a", first_after_s=MINUTE, **options)(lambda: None)
    app.every(minutes=1, name="b", first_after_s=60)(lambda: None)
    assert app._passes["a"] == app._passes["b"]
    assert [getattr(app._handlers["a"].kind, name) for name in options] == [120, 60, 60, 60]
    with pytest.raises(rota.SettingsError, match="interval=-60"):
        app.every(-MINUTE)


async def test_calls_accept_a_timedelta():
    app = rota.App(settings=rota.Settings())

    class Linear:
        def wait_s(self, tries, *, random):
            return 2 * tries * MINUTE

    @app.job(retry=Linear())
    async def work(ctx: rota.Context):
        await ctx.run("ocr", timeout_s=MINUTE, wait_s=MINUTE)
        ctx.enqueue("next", delay_s=MINUTE)
        return rota.Retry() if ctx.job.tries == 1 else "done"

    with in_memory(app) as queue:
        queue.answer("ocr", duration_s=MINUTE)
        assert (await app.run("ocr", wait_s=MINUTE)).receipt.duration_s == 60
        job = await app.enqueue(work, delay_s=MINUTE)
        queue.assert_enqueued(work, delay_s=MINUTE)
        await app.move(job.id, delay_s=3 * MINUTE)
        queue.assert_enqueued(work, delay_s=180)
        await app.pause("other", for_s=MINUTE)
        assert [pause.until for pause in await app.pauses()] == [queue.clock.now + MINUTE]
        assert [ran.wait_s for ran in await queue.drain(for_s=10 * MINUTE)] == [120, None]
        assert [(one.call.timeout_s, one.call.wait_s) for one in queue.asked] == [(None, 60), (60, 60), (60, 60)]
        queue.assert_enqueued("next", delay_s=60)
