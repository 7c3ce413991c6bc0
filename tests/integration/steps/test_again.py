"""`rota.Again` carries new arguments in every isolation, while the messages and the stream continue."""

import pytest

import rota
from tests.integration.steps.again_program import raising, returning
from tests.integration.worker.test_worker import NEVER_S, bench, sleepy, working

pytestmark = pytest.mark.ci

__all__ = ["bench", "sleepy"]  # fixtures


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("function", "isolation"), [(returning, "async"), (raising, "thread"), (returning, "process"), (raising, "process")]
)
async def test_a_task_continues_from_its_new_arguments(bench, function, isolation):
    job = await bench.app.task(function, isolation=isolation, max_tries=1).aenqueue([])
    texts = ["short", "long" * 10_000]
    for text in [*texts, "end"]:
        await bench.app.send(job, "lines", text)
    async with working(bench.app):
        assert await bench.app.result(job, timeout_s=60) == texts
    assert [(item.offset, item.value) async for item in bench.app.stream(job)] == [(0, 0), (1, 1), (2, 2)]


async def test_a_round_with_new_arguments_does_not_wait_for_a_poll(sleepy):
    @sleepy.app.task
    async def count(number: int):
        return number if number == 10 else rota.Again(payload={"number": number + 1})

    job = await count.aenqueue(0)
    async with working(sleepy.app):
        assert await sleepy.app.result(job, timeout_s=NEVER_S) == 10
