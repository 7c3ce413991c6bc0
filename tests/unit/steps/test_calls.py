"""What a step call accepts and returns, and how bad input fails the job."""

import asyncio
import functools
import re
from collections.abc import Awaitable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Self
from uuid import UUID

import pytest
from pydantic import BaseModel, ConfigDict, SecretStr, computed_field

import rota
from rota.slots.messages import Receipt
from rota.steps import replay
from rota.testing import in_memory

WHEN = datetime(2030, 1, 1, tzinfo=UTC)
COMPLETED = rota.Completed(b"\xff", Receipt(ended_by="exit", exit=0))


@dataclass
class Size:
    width: int

    def halves(self) -> list[Self] | None:
        return [type(self)(self.width // 2)] * 2


class Square(Size):
    pass


class Account(BaseModel):
    model_config = ConfigDict(extra="forbid")
    name: str

    @computed_field
    def upper(self) -> str:
        return self.name.upper()


class Login(BaseModel):
    password: SecretStr


class Camera:
    def __call__(self) -> Size:
        return Size(1)

    async def measure(self, width) -> "list[Size]":
        return [Size(width)]


def later() -> Awaitable[Size]:
    return asyncio.sleep(0, Size(2))


def account() -> Account:
    return Account(name="ann")


def maybe_snoozes() -> Size | rota.Snooze:
    return Size(3)


def unresolved() -> "Missing":  # noqa: F821
    return Size(6)


def wrong() -> Size:
    return {"width": "wide"}


def generator():
    yield 1


def raising(error):
    raise error


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


async def run(app, body, *, for_s=None, **options):
    """Runs `body` as a handler until its job has ended or waits, and returns the job's row."""

    async def flow(ctx):
        return await body(ctx)

    app.job(**options)(flow)
    with in_memory(app) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=for_s)
        return queue.job(job.id)


@pytest.mark.parametrize(
    ("function", "options", "expected"),
    [
        (lambda: (1, {"b": 1, "a": WHEN}), {}, (1, {"b": 1, "a": WHEN})),
        (unresolved, {}, Size(6)),
        (lambda: WHEN, {"type": datetime}, WHEN),
        (Camera(), {}, Size(1)),
        (functools.partial(Camera().measure, width=4), {}, [Size(4)]),
        (functools.partial(Size, 5), {}, Size(5)),
        (later, {}, Size(2)),
        (account, {}, Account(name="ann")),
        (maybe_snoozes, {}, Size(3)),
        (functools.partial(Account.model_validate, {"name": "ann"}), {}, Account(name="ann")),
        (Size(4).halves, {}, [Size(2)] * 2),
        (Square(4).halves, {}, [Square(2)] * 2),
        (lambda: COMPLETED, {"type": rota.Completed}, COMPLETED),
        (lambda: [COMPLETED, None], {"type": list[rota.Completed | None]}, [COMPLETED, None]),
    ],
)
async def test_every_run_gets_the_result_as_decoded_by_its_type(app, function, options, expected):
    results = []

    async def body(ctx):
        results.append(await ctx.step("result", function, **options))
        await ctx.sleep("replay", timedelta(seconds=1))

    await run(app, body, for_s=1)
    assert repr(results) == repr([expected, expected])


async def twice(ctx):
    await ctx.step("it", int)
    await ctx.sleep("it", 1)


async def forgets_await(ctx):
    ctx.sleep("it", 1)


async def in_a_task_group(ctx):
    async with asyncio.TaskGroup() as group:
        group.create_task(ctx.step("it", object))


BAD_INPUT = {
    "used twice": twice,
    "was never awaited": forgets_await,
    "is a object": in_a_task_group,
    "needs a function, and got a coroutine": lambda ctx: ctx.step("it", asyncio.sleep(0)),
    r"cannot be stored: \$.a is nan": lambda ctx: ctx.step("it", lambda: {"a": float("nan")}),
    "at most 1,048,576": lambda ctx: ctx.step("it", lambda: "x" * 2**20),
    "is a secret": lambda ctx: ctx.step("it", lambda: Login(password="hunter2")),
    r"does not fit its type: \$.width": lambda ctx: ctx.step("it", wrong),
    "is a generator": lambda ctx: ctx.step("it", generator),
    "The type 'int'": lambda ctx: ctx.step("it", int, type="int"),
    "The type 5": lambda ctx: ctx.wait("it", type=5),
    r"no option 'base'.*partial\(function, base=": lambda ctx: ctx.step("it", int, "7", base=8),
    "max_tries=0": lambda ctx: ctx.step("it", int, max_tries=0),
    "retry without wait_s": lambda ctx: ctx.step("it", int, retry="5"),
    "cannot use a str as conn": lambda ctx: ctx.step("it", int, conn="postgresql://"),
    "inside step 'outer'": lambda ctx: ctx.step("outer", lambda: ctx.step("it", int)),
    "ctx.enqueue is called inside": lambda ctx: ctx.step("it", lambda: ctx.enqueue("mail")),
    "would block": lambda ctx: ctx.step_sync("it", int),
    "cannot sleep for -1": lambda ctx: ctx.sleep("it", -1),
    "cannot sleep for '1h'": lambda ctx: ctx.sleep("it", "1h"),
    "without a time zone": lambda ctx: ctx.sleep("it", WHEN.replace(tzinfo=None)),
    "timeout_s=nan": lambda ctx: ctx.wait("it", timeout_s=float("nan")),
    "is not a task": lambda ctx: ctx.spawn("it", later),
    "no option 'width'": lambda ctx: ctx.spawn("it", "mail", width=1),
    "payload cannot be stored": lambda ctx: ctx.spawn("it", "mail", object()),
    "needs a list": lambda ctx: ctx.join("it", ctx.id),
    "is not a job id": lambda ctx: ctx.join("it", [7]),
    "joins a coroutine": lambda ctx: ctx.join("it", [ctx.spawn("child", "mail")]),
    "joins the job itself": lambda ctx: ctx.join("it", [ctx.id]),
    "no job 00000000": lambda ctx: ctx.join("it", [UUID(int=7)]),
}


@pytest.mark.parametrize("problem", BAD_INPUT)
async def test_bad_input_fails_the_job_at_once_and_names_the_step(app, problem):
    row = await run(app, BAD_INPUT[problem])
    assert (row.state, row.tries) == ("failed", 1)
    assert row.last_error.startswith("StepError: ") and "'it'" in row.last_error
    assert re.search(problem, row.last_error)


@pytest.mark.parametrize("name", ["", "x" * 201, "a\0b", 7, later])
async def test_an_invalid_name_fails_the_job(app, name):
    row = await run(app, lambda ctx: ctx.step(name, int))
    assert row.state == "failed" and "step name" in row.last_error


@pytest.mark.parametrize(("limit", "problem"), [("STEPS_MAX", "one too many"), ("RESULTS_BYTES_MAX", "3 bytes")])
async def test_the_limits_of_a_job_include_its_earlier_runs(app, monkeypatch, limit, problem):
    monkeypatch.setattr(replay, limit, 2)

    async def body(ctx):
        for number in (1, 2, 3):
            await ctx.step(f"step-{number}", int)
            if number == ctx.job.tries == 1:
                return rota.Retry(0)

    row = await run(app, body)
    assert row.state == "failed" and "'step-3'" in row.last_error and problem in row.last_error


@pytest.mark.parametrize(
    ("deployed", "problem"),
    [
        (lambda ctx: ctx.step("it", int, type=Size), "The stored result of step 'it' does not fit its type"),
        (lambda ctx: ctx.wait("it"), "Step 'it' was stored by ctx.step, but the task uses its name for ctx.wait"),
        (lambda ctx: ctx.join("none", [UUID(int=7)]), "that it did not join in an earlier run"),
    ],
)
async def test_a_stored_step_that_does_not_match_new_code_fails_the_job(app, deployed, problem):
    async def body(ctx):
        if ctx.job.tries > 1:
            return await deployed(ctx)
        assert (await ctx.step("it", int), await ctx.join("none", [])) == (0, [])
        return rota.Retry(0)

    row = await run(app, body)
    assert (row.state, row.tries) == ("failed", 2) and problem in row.last_error


@pytest.mark.parametrize(
    ("raised", "state", "wait_s", "error"),
    [
        (ConnectionError("reset"), "queued", 30, "Step 'it' failed (try 1 of 3): ConnectionError: reset"),
        (rota.Retry(7, "busy"), "queued", 7, "Step 'it' failed (try 1 of 3): busy"),
        (rota.Snooze(9, "later"), "queued", 9, "later"),
        (rota.NotNow("no slot", after_s=11), "queued", 11, "no slot"),
        (rota.Fail("void"), "failed", 0, "StepFailed: Step 'it' failed after 1 try: void"),
        (KeyError("bug"), "failed", 0, "StepFailed: Step 'it' failed after 1 try: KeyError: 'bug'"),
        (StopIteration(), "failed", 0, "StepFailed: Step 'it' failed after 1 try: RuntimeError"),
    ],
)
async def test_what_a_step_raises_decides_its_retry(app, raised, state, wait_s, error):
    row = await run(app, lambda ctx: ctx.step("it", raising, raised), retry_on=ConnectionError)
    assert (row.state, row.tries) == (state, int(state == "failed"))
    assert (row.run_after - row.created_at).total_seconds() == wait_s and row.last_error.startswith(error)


async def test_a_checked_join_fails_the_job_without_a_retry(app):
    app.job("child")(lambda: rota.Fail("no frames"))

    async def body(ctx):
        await ctx.join("parts", [await ctx.spawn("part", "child")], check=True)

    row = await run(app, body)
    assert (row.state, row.tries) == ("failed", 1) and "(child) of step 'parts' failed: no frames" in row.last_error


async def test_enqueue_middleware_runs_once_for_a_child(app):
    kinds = []

    @app.enqueue_middleware
    def count(job):
        kinds.append(job.kind)
        yield

    app.job("child")(lambda: 5)

    async def body(ctx):
        child = await ctx.spawn("part", "child")
        return await ctx.join("parts", [child, str(child.id)], type=float)

    assert ((await run(app, body)).result, kinds) == ("[5.0,5.0]", ["flow", "child"])


async def test_again_changes_the_idempotency_keys(app):
    keys = []

    async def body(ctx):
        keys.append(await ctx.step("key", lambda: ctx.current_step.key, type=UUID))
        return rota.Again() if len(keys) == 1 else ctx.current_step

    row = await run(app, body)
    assert len(set(keys)) == 2 and "ctx.current_step was read outside a step" in row.last_error


async def test_a_step_without_a_name_says_so(app):
    row = await run(app, lambda ctx: ctx.step(account, 1))
    assert "Invalid step name account: the first argument is the step's name" in row.last_error


async def test_a_replay_ignores_a_duration_that_has_become_negative(app):
    async def body(ctx):
        left_s = 10 if ctx.job.lease.epoch == 1 else -1
        await asyncio.gather(ctx.sleep("sleep", left_s), ctx.wait("wait", timeout_s=left_s))
        await ctx.sleep("replay", 1)

    row = await run(app, body, for_s=11)
    assert row.state == "done", row.last_error


async def test_every_run_learns_whether_a_spawn_created_its_child(app):
    created = []

    async def body(ctx):
        children = [await ctx.spawn(name, "other", dedupe=rota.open_key("k")) for name in ("first", "second")]
        created.append([child.created for child in children])
        await ctx.sleep("pause", 1)

    await run(app, body, for_s=1)
    assert created == [[True, False]] * 2
