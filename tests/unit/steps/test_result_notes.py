"""A step's result that JSON changes fails no job that ignores it, and misleads none that reads it."""

from base64 import b64decode
from dataclasses import dataclass
from random import Random
from typing import Any

import pydantic
import pytest

import rota
from rota.testing import in_memory


@dataclass(frozen=True, slots=True)
class Event:
    id: int


@dataclass(frozen=True, slots=True)
class Paid(Event):
    cents: int


@dataclass(frozen=True, slots=True)
class Refunded(Event):
    cents: int


class Pet(pydantic.BaseModel):
    pass


Cat, Dog = (pydantic.create_model(name, __base__=Pet, age=(int, ...)) for name in ("Cat", "Dog"))
OUTPUT = b"a b\nc\n"
AS_BYTES = [len, list, lambda it: it == OUTPUT, lambda it: it.strip(), lambda it: it.splitlines(), lambda it: it[0]]
# A type, a value, ways to read it, and whether they give the right answer.
CASES = [
    (bytes, OUTPUT, AS_BYTES, True),
    (Any, OUTPUT, AS_BYTES, False),
    (str, bytearray(OUTPUT), AS_BYTES, False),
    (Any, OUTPUT, [bool, lambda it: b64decode(it) if isinstance(it, str) else it], True),
    (Event, Paid(1, 5), [repr], True),
    (Event | None, Refunded(1, 5), [repr], True),
    (Pet, Dog(age=3), [repr], True),
    (Any, {1: "a", "1": "b"}, [len, str, lambda it: it.get(1)], False),
]


@pytest.mark.parametrize("seed", range(64))
async def test_a_result_is_right_or_fails_only_its_reader(seed):
    random, app, effects = Random(seed), rota.App(settings=rota.Settings()), []
    annotation, value, readers, is_right = CASES[seed % len(CASES)]
    read = random.choice(readers)
    expected, keys = read(value), random.choices([0, 1, "key"], k=random.randrange(3))
    for key in reversed(keys):
        annotation, value = {
            0: (list[annotation], [value]),
            1: (tuple[int, annotation], (7, value)),
            "key": (dict[str, annotation], {"key": value}),
        }[key]

    async def work():
        effects.append("ran")
        return value

    @app.job
    async def flow(ctx, reads: bool):
        result = await ctx.step("work", work, type=annotation)
        for key in keys:
            result = result[key]
        return not reads or read(result) == expected

    with in_memory(app, replay_steps=random.random() < 0.5) as queue:
        ignores, reads = await app.enqueue(flow, False), await app.enqueue(flow, True)
        await queue.drain()
        assert await app.result(ignores, timeout_s=0) and len(effects) == 2
        if is_right:
            assert await app.result(reads, timeout_s=0)
        else:
            assert "in the result of step 'work'" in queue.job(reads.id).last_error


async def test_declaring_the_type_repairs_a_stored_result():
    app, types = rota.App(settings=rota.Settings()), [bytes, None]

    @app.job
    async def flow(ctx):
        output = await ctx.step("work", lambda: OUTPUT, type=types.pop())
        await ctx.step("pass on", lambda: {"output": [output, None]})
        await ctx.sleep("deploy", 1)
        return len(output)

    with in_memory(app) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=1)
        assert await app.result(job, timeout_s=0) == len(OUTPUT)
