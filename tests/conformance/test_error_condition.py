"""The condition `error` of `app.jobs` selects the same jobs in both stores."""

import pytest

import rota
from rota.errors import SettingsError
from rota.testing import drain, in_memory
from tests.conformance.queues import empty


async def test_it_is_plain_text_in_any_letter_case(target) -> None:
    app = rota.App(settings=rota.Settings(dsn=target and target.dsn))

    @app.task(max_tries=1)
    async def call(answer: str) -> None:
        raise rota.Fail(answer)

    if target is None:
        with in_memory(app) as queue:
            await check(app, queue.drain)
        return
    async with app:
        await empty(await app._database())
        await check(app, lambda: drain(app))


async def check(app: rota.App, run_jobs) -> None:
    async def ids(**conditions):
        return [job.id for job in await app.jobs.list(**conditions)]

    busy = await app.enqueue("call", {"answer": "HTTP 503: 100% busy"})
    unpaid = await app.enqueue("call", {"answer": "HTTP 402: no_funds"})
    await run_jobs()
    await app.enqueue("call", {"answer": "HTTP 200"})
    assert await ids(error="http") == [unpaid.id, busy.id]
    assert await ids(error="%") == [busy.id]
    assert await ids(error="no_") == [unpaid.id]
    assert await ids(error="5_3") == await ids(error="5.3") == []
    await app.jobs.retry(error="503")
    assert await ids(state="failed") == [unpaid.id]
    for blank in (None, "", " ", 503):
        with pytest.raises(SettingsError, match="Invalid error="):
            await app.jobs.cancel(error=blank)
