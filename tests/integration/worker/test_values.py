"""Subclasses and NumPy values pass through a real worker's steps, children, signals and results."""

import pytest

import rota
from tests.integration.worker.test_worker import made_bench, working
from tests.integration.worker.values_program import Declined, declare


@pytest.mark.soak
@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_a_workflow_gets_its_values(migrated_dsn, isolation):
    async with made_bench(migrated_dsn, poll_s=0.05) as bench:
        app = bench.app
        alone = await declare(app, isolation).aenqueue([7])
        job = await app.enqueue("order", tenant="acme")
        await app.signal(job, "answer", Declined(3, "funds"))
        async with working(app):
            assert await app.result(job, timeout_s=120) == 3
            assert await app.result(alone, timeout_s=120) == Declined(7, "funds")


def test_the_stored_sizes_of_a_tasks_arguments_add_up():
    task = rota.App(settings=rota.Settings()).task(name="pair")(lambda a, b: None)
    with pytest.raises(rota.PayloadError, match=r"payload of task 'pair' has 36,.* without exponents"):
        task.new([1e-300] * 60_000, [1e-300] * 60_000)
