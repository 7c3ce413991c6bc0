"""The tries of steps in a real worker: stored exceptions, and the threads of plain functions."""

import pytest

from tests.integration.steps import tries_program as program
from tests.integration.steps.test_isolations import result_of
from tests.integration.worker.test_worker import bench, working

__all__ = ["bench"]  # a fixture


@pytest.mark.parametrize(("isolation", "joins"), [("thread", False), ("thread", True), ("process", False)])
async def test_a_named_exception_is_stored_and_its_changes_are_rolled_back(bench, isolation, joins):
    await bench.conn.execute("CREATE TABLE data (id serial)")
    bench.app.job("flow", isolation=isolation)(program.declines)
    job = (await bench.app.enqueue("flow", joins)).id
    async with working(bench.app):
        assert await result_of(bench, job) == 1
    assert await bench.value("SELECT count(*) FROM data") == 0
    # A worker that does not know `raises` raises StepFailed for this state.
    assert await bench.value("SELECT state FROM rota.steps WHERE name = 'debit'") == "failed"
