"""A worker, a gateway and a runner: which ops keep their job and their session alive."""

import asyncio
import contextlib

import psutil
import pytest

import rota
from rota.objects.io.from_settings import folder_of
from rota.runners.gateway.io.devices import Devices
from tests.integration.runners.runner_fabric import fabric_of
from tests.integration.runners.test_end_to_end import WAIT_S, _until, video  # noqa: F401 - a fixture

pytestmark = pytest.mark.soak

LEASE_S = 12


def ffmpeg_writing(name, runner):
    for process in psutil.Process(runner.pid).children(recursive=True):
        with contextlib.suppress(psutil.Error):
            if process.name().startswith("ffmpeg") and f"./{name}" in process.cmdline():
                return process
    return None


async def test_a_silent_ffmpeg_and_a_full_session_live_on_but_a_stuck_ffmpeg_is_killed(migrated_dsn, tmp_path, video):  # noqa: F811
    """The three jobs run at the same time, because each has to outlast a real timeout."""
    with fabric_of(migrated_dsn, tmp_path / "fabric") as fabric:
        await folder_of(fabric.settings).write("in.mp4", video[1].read_bytes())
        app = rota.App(settings=fabric.settings)

        @app.job("run", limit=3, max_tries=1, lease_s=LEASE_S, heartbeat_s=1)
        async def run(ctx: rota.Context, commands: list[list[str]]) -> list[str]:
            outcomes = []
            async with ctx.session("video.compile", target="CloudPool") as session:
                await session.stage("in.mp4", source="in.mp4")
                for argv in commands:
                    try:
                        await session.ffmpeg(["-stream_loop", "-1", *argv])
                        outcomes.append("ok")
                    except rota.OpFailed as error:
                        outcomes.append(error.code)
            return outcomes

        async with app:
            devices = Devices(await app._database())
            runner = await fabric.pool_runner(devices, ROTA_RUNNER_SLOTS="3", ROTA_RUNNER_QUOTA_MIB="12")
            worker = app.worker()
            working = asyncio.create_task(worker.run())
            try:
                # The only frame of this output takes 16 s.
                tiles = ["-re", "-i", "in.mp4", "-vf", "scale=32:18,tile=16x10", "-frames:v", "1", "tiles.jpg"]
                silent = await app.enqueue("run", [tiles])
                stuck = await app.enqueue("run", [["-re", "-i", "in.mp4", "-t", "100", "-c", "copy", "stuck.mkv"]])
                raw = ["-t", "8.8", "-an", "-c:v", "rawvideo"]  # 7.2 MiB
                two, one = ["-i", "in.mp4", *raw, "1.nut", *raw, "2.nut"], ["-i", "in.mp4", *raw, "3.nut"]
                full = await app.enqueue("run", [two, one])
                await _until(lambda: ffmpeg_writing("stuck.mkv", runner))
                ffmpeg_writing("stuck.mkv", runner).suspend()
                assert await app.result(full, timeout_s=WAIT_S) == ["disk_full", "ok"]
                assert await app.result(silent, timeout_s=WAIT_S) == ["ok"]
                with pytest.raises(rota.JobFailed, match="progress"):
                    await app.result(stuck, timeout_s=WAIT_S)
                await _until(lambda: not ffmpeg_writing("stuck.mkv", runner))
            finally:
                worker.stop(now=True)
                await working
