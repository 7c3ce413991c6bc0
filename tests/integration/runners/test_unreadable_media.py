"""Media that ffmpeg cannot read fails its job on the first try, with a real worker, gateway, runner and ffmpeg."""

import asyncio

import pytest

import rota
from rota.objects.io.from_settings import folder_of
from rota.runners.gateway.io.devices import Devices
from tests.integration.runners.runner_fabric import fabric_of

pytestmark = pytest.mark.soak

WAIT_S = 60.0
OUTCOME = """
    SELECT j.state, r.failure_class, r.failure_code FROM rota.ended_jobs j JOIN rota.runner_jobs r ON r.job_id = j.id
"""


async def test_unreadable_media_is_not_retried_and_is_recorded_as_bad_input(migrated_dsn, tmp_path):
    tries = []
    with fabric_of(migrated_dsn, tmp_path) as fabric:
        await folder_of(fabric.settings).write("uploads/film.mp4", b"\0\0\0\x18ftypmp42" + bytes(500))
        async with rota.App(settings=fabric.settings) as app:

            @app.job(max_tries=3, lease_s=60, retry=rota.Fixed(0.1))
            async def cut(ctx, payload):
                tries.append(ctx.job.tries)
                async with ctx.session("video.compile") as session:
                    await session.stage("in.mp4", source="uploads/film.mp4")
                    await session.ffmpeg(["-i", "in.mp4", "out.mkv"])

            database = await app._database()
            await fabric.pool_runner(Devices(database))
            worker = app.worker()
            working = asyncio.create_task(worker.run())
            try:
                with pytest.raises(rota.JobFailed, match="ProgramFailed"):
                    await app.result(await app.enqueue(cut), timeout_s=WAIT_S)
                async with asyncio.timeout(WAIT_S):
                    while not (rows := await database.fetch(OUTCOME)):
                        await asyncio.sleep(0.05)
            finally:
                worker.stop(now=True)
                await working
    assert tries == [1]
    assert [tuple(row) for row in rows] == [("failed", "input", "program_failed")]
