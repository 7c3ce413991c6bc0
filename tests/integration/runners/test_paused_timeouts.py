"""A job's timeout pauses while it waits for a runner. The gateway and the runners are real processes."""

import asyncio

import pytest

import rota
from rota.runners.gateway.io.devices import Devices
from tests.integration.runners.runner_fabric import fabric_of
from tests.integration.runners.test_waiting_jobs import site_of, until
from tests.integration.worker.test_worker import made_bench, working
from tests.workspace_rig import rig_in

pytestmark = pytest.mark.ci

TIMEOUT_S = 2
ABSENT_S = TIMEOUT_S + 1
WAIT_S = 100


async def test_jobs_outlast_a_pool_that_starts_from_zero(migrated_dsn, tmp_path):
    async with site_of(migrated_dsn, tmp_path, timeout_s=TIMEOUT_S, max_tries=1) as site:
        await site.add(3)
        await until(lambda: len(site.held) == 3)
        await asyncio.sleep(ABSENT_S)
        await site.fabric.pool_runner(site.devices, ROTA_RUNNER_SLOTS="1")
        await site.has("place = 'worker' AND finished_at IS NOT NULL", 3)
        assert len(site.done) == 3


@pytest.mark.parametrize("wait_s", [WAIT_S, pytest.param(1, marks=pytest.mark.soak)])
async def test_a_retry_waits_for_the_busy_runner(migrated_dsn, tmp_path, wait_s):
    holds, release, has_hung = asyncio.Event(), asyncio.Event(), asyncio.Event()
    with fabric_of(migrated_dsn, tmp_path) as fabric:
        async with rota.App(settings=fabric.settings) as app:

            @app.job
            async def hold(ctx):
                async with ctx.session("video.compile"):
                    holds.set()
                    await release.wait()

            @app.job(timeout_s=TIMEOUT_S, max_tries=2, retry=rota.Fixed(0.1))
            async def hangs_once(ctx):
                async with ctx.session("video.compile", wait_s=wait_s if has_hung.is_set() else WAIT_S):
                    if not has_hung.is_set():
                        has_hung.set()
                        await asyncio.Event().wait()
                    return ctx.job.tries, release.is_set()

            devices = Devices(await app._database())
            async with working(app), asyncio.timeout(WAIT_S):
                await fabric.pool_runner(devices, "busy", ROTA_RUNNER_SLOTS="1")
                await app.enqueue(hold)
                await holds.wait()
                await fabric.pool_runner(devices, "idle", ROTA_RUNNER_SLOTS="1")
                job = await app.enqueue(hangs_once)
                await has_hung.wait()
                await asyncio.sleep(TIMEOUT_S + ABSENT_S)
                release.set()
                assert await app.result(job) == (2, True)


async def test_a_rebuild_pauses_the_timeouts_of_a_job_and_its_step_but_a_command_does_not(migrated_dsn, tmp_path):
    async with rig_in(tmp_path) as rig, made_bench(migrated_dsn) as bench:
        app, engine = bench.app, rig.process().engine
        create = engine.client.create
        app.use_sessions(engine)
        rig.command = lambda *_: asyncio.Event().wait()

        async def create_late(body):
            await asyncio.sleep(ABSENT_S)
            return await create(body)

        async def read(ws):
            return b"".join(await asyncio.gather(ws.read("note"), ws.read("note"))).decode()

        @app.job(timeout_s=TIMEOUT_S, max_tries=1)
        async def edit(ctx):
            async with ctx.workspace() as ws:
                await ws.write("note", "kept")
                rig.kill_runner()
                engine.client.create = create_late
                texts.append(await ctx.step("read", read, ws, timeout_s=TIMEOUT_S, max_tries=1))
                await ws.exec("npm run build")

        texts = []
        async with working(app):
            with pytest.raises(rota.JobFailed, match="exceeded its timeout"):
                await app.result(await app.enqueue(edit), timeout_s=WAIT_S)
        assert texts == ["keptkept"]
