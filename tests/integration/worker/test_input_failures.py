"""A session failure of the class `input` ends its job on the first try, wherever the handler runs."""

import asyncio

import pytest

import rota

pytestmark = pytest.mark.ci

WAIT_S = 60.0


def cut(_ctx, _payload):
    raise ExceptionGroup("cuts", [rota.ProgramFailed("Unreadable.", exit_code=1, stderr_tail="Invalid data")])


async def cut_async(ctx, payload):
    cut(ctx, payload)


@pytest.mark.matrix
@pytest.mark.parametrize(("handler", "options"), [(cut_async, {}), (cut, {}), (cut, {"isolation": "process"})])
async def test_a_wrapped_input_failure_is_not_retried(migrated_dsn, handler, options):
    async with rota.App(settings=rota.Settings(dsn=migrated_dsn, poll_s=0.1)) as app:
        app.job("cut", max_tries=2, retry=rota.Fixed(0.1), **options)(handler)
        job = await app.enqueue("cut")
        worker = app.worker()
        working = asyncio.create_task(worker.run())
        try:
            with pytest.raises(rota.JobFailed):
                await app.result(job, timeout_s=WAIT_S)
        finally:
            worker.stop(now=True)
            await working
        row = (await (await app._store()).show(job.id))[0]
    assert row.tries == 1 and "ExceptionGroup" in row.last_error
