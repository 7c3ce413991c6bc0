"""A program may annotate its functions with names that only a type checker imports."""

import __future__

import sys
import textwrap
import types

import pytest

import rota
from rota.io.postgres import password_function
from rota.testing import in_memory

HEADER = """
import dataclasses, datetime, decimal, functools, json, pydantic, rota
app = rota.App()
"""
# An undefined name, a submodule that is not imported, and a class that is generic only in its stubs.
UNRESOLVABLE = ["Missing", "list[Missing] | None", "json.missing.Type", "decimal.Decimal[int]"]
FLAGS = {"quoted": __future__.annotations.compiler_flag, "deferred": 0}


@pytest.fixture(params=FLAGS)
def load(request, monkeypatch):
    def load(source, hint="Missing"):
        module = types.ModuleType("hinted")
        monkeypatch.setitem(sys.modules, "hinted", module)
        text = HEADER + textwrap.dedent(source).replace("HINT", hint)
        exec(compile(text, "<hinted>", "exec", FLAGS[request.param]), vars(module))
        return module

    return load


PROGRAM = """
@app.lifespan
def resources() -> HINT:
    yield {"n": 1}

@app.middleware
def around(ctx: HINT) -> HINT:
    yield

@app.enqueue_middleware
def before(job: HINT) -> HINT:
    yield

class Policy:
    def wait_s(self, tries: int, *, random: HINT) -> float:
        return 0

def logged(function):
    @functools.wraps(function)
    def wrapper(*args: HINT, **kwargs: HINT) -> HINT:
        return function(*args, **kwargs)
    return wrapper

@app.job(retry=Policy())
@logged
def handler(ctx: HINT, payload: DefinedLater) -> HINT:
    return payload.day.year + ctx.state["n"]

class Handler:
    def __call__(self, ctx: HINT, payload: datetime.date) -> HINT:
        return payload.month

app.job("object")(Handler())
app.job("partial")(functools.partial(Handler().__call__))

def first_day(session: HINT) -> datetime.date:
    return datetime.date(2030, 1, 7)

@app.job
async def stepped(ctx: HINT) -> HINT:
    return (await ctx.step("day", first_day, None)).day

class Model(pydantic.BaseModel):
    n: int

    def model_dump(self, **options: HINT) -> HINT:
        return super().model_dump(**options)

@app.task
@logged
def task(model: Model) -> HINT:
    return model.n

@app.cron("0 * * * *")
def hourly(ctx: HINT) -> HINT:
    return "cron"

@app.every(3600)
def periodic(ctx: HINT) -> HINT:
    return "every"

@dataclasses.dataclass
class DefinedLater:
    day: datetime.date
"""


@pytest.mark.parametrize("hint", UNRESOLVABLE)
def test_functions_run_and_their_other_annotations_apply(load, hint):
    program = load(PROGRAM, hint)
    with in_memory(program.app, schedules=True) as queue:
        payloads = {"handler": {"day": "2030-02-03"}, "object": "2030-02-03", "partial": "2030-04-03", "stepped": None}
        for kind, payload in payloads.items():
            program.app.sync.enqueue(kind, payload)
        program.task.enqueue(program.Model(n=5))
        results = {run.job.kind: run.returned for run in queue.sync.drain(for_s=7200, reraise=True)}
    assert results == {
        "handler": 2031,
        "object": 2,
        "partial": 4,
        "stepped": 7,
        "task": 5,
        "hourly": "cron",
        "periodic": "every",
    }


async def test_a_password_function_gets_its_arguments(load):
    program = load("def password(user: HINT) -> HINT: return user.upper()")
    assert await password_function._call("hinted:password", program.password, {"user": "a", "host": "b"}) == "A"


def test_a_payload_type_that_is_not_defined_counts_as_any(load):
    program = load("@app.job\ndef work(ctx, payload: HINT): pass")
    assert program.app._handlers["work"].decode('{"a": 1}') == {"a": 1}


def test_a_payload_type_that_cannot_be_evaluated_is_named(load):
    program = load("@app.job\ndef work(ctx, payload: HINT): pass", "'list[int'")
    with pytest.raises(rota.SettingsError, match="of task 'work' cannot be evaluated"):
        _ = program.app._handlers


def test_a_context_is_recognized_by_the_text_of_its_annotation(load):
    load("@app.job\ndef work(run: Context): pass")
    with pytest.warns(UserWarning, match="gets the job's context"):
        load("@app.job\ndef loadContext(user: User): pass")
    with pytest.raises(rota.SettingsError, match=r"call rota\.current"):
        load("del rota\n@app.task\ndef work(run: rota.Context): pass")
