"""The engine against an internal API that has only the protocol's required routes, and ignores `until`."""

import asyncio

import pytest
from aiohttp import web

import rota
from rota.objects.io.folder import FolderStore
from tests.integration.runners.fake_internal_api import FakeGateway, failed
from tests.integration.runners.test_engine import MEDIA, FakeRunner, engine_of, session_request


class MinimalGateway(FakeGateway):
    def app(self):
        app = web.Application(middlewares=[self._middleware])
        app.add_routes(
            [
                web.post("/internal/v1/jobs", self._create),
                web.get("/internal/v1/jobs/{id}", self._read),
                web.delete("/internal/v1/jobs/{id}", self._cancel),
                web.post("/internal/v1/sessions/{id}/ops", self._op),
            ]
        )
        return app

    def _poll_done(self, job_id, request):
        return self._ended(job_id)


async def test_each_output_gets_its_own_staging_key(tmp_path):
    runner = FakeRunner(FolderStore(tmp_path, base_url="https://objects.invalid"))
    gateway = MinimalGateway(publish=runner.publish)
    gateway.runner = False
    async with engine_of(gateway, tmp_path) as engine:

        async def accept():
            await gateway.until(lambda: gateway.jobs)
            await gateway.set(next(iter(gateway.jobs)), state="Running", sessionId="s")

        accepting = asyncio.create_task(accept())
        async with engine.session(session_request()) as session:
            outputs = [await session.publish("cut.bin") for _ in range(2)]
        await accepting
    assert [output.bytes for output in outputs] == [len(MEDIA)] * 2
    numbers = {int(url.partition("?")[0].partition(f"/runner-staging/{session.job_id}/")[2]) for url in runner.urls}
    assert len(numbers) == 2
    assert gateway.states() == ["Succeeded"]


@pytest.mark.parametrize("error", [rota.OpFailed, rota.VerificationFailed])
async def test_a_failure_that_cannot_be_recorded_cancels_the_job(tmp_path, error):
    runner = FakeRunner(FolderStore(tmp_path, base_url="https://objects.invalid"))
    gateway = MinimalGateway(
        publish=(lambda _args: failed("invalid_path")) if error is rota.OpFailed else runner.publish
    )
    async with engine_of(gateway, tmp_path) as engine:
        with pytest.raises(error):
            async with engine.session(session_request()) as session:
                await session.publish("cut.bin", bytes_max=1)
        await gateway.until(lambda: gateway.states() == ["Cancelled"])


async def test_a_session_that_requires_labels_creates_no_job_where_they_would_be_ignored(tmp_path):
    gateway = MinimalGateway()
    async with engine_of(gateway, tmp_path) as engine:
        with pytest.raises(rota.NoRunner, match="Upgrade the gateway"):
            await engine.session(session_request(require_labels=("gpu",))).__aenter__()
    assert not gateway.jobs
