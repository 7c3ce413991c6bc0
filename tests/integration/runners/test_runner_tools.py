"""What a real runner and its callers see when its ffmpeg crashes, disappears and comes back."""

import asyncio

import pytest

import rota
from rota.runners.gateway.io.devices import Devices
from tests.integration.runners.runner_fabric import fabric_of

pytestmark = pytest.mark.ci

PROGRAM = '#!/bin/sh\n[ "$1" = -version ] && echo ffmpeg version 1 && exit\necho Assertion failed >&2; kill -ABRT $$\n'
ARGV = ["-f", "lavfi", "-i", "sine", "out.wav"]


async def test_a_runner_gets_no_jobs_while_its_ffmpeg_is_gone_and_reports_a_crash_as_an_exit(migrated_dsn, tmp_path):
    for name in ("ffmpeg", "ffprobe"):
        (tmp_path / name).write_text(PROGRAM)
        (tmp_path / name).chmod(0o755)
    with fabric_of(migrated_dsn, tmp_path / "fabric") as fabric:
        async with rota.App(settings=fabric.settings) as app:
            runner = await fabric.pool_runner(Devices(await app._database()), ROTA_FFMPEG=str(tmp_path))
            async with app.session("video.compile", target="CloudPool") as session:
                with pytest.raises(rota.ProgramFailed, match=r"crashed with signal 6.*Assertion failed") as crash:
                    await session.ffmpeg(ARGV)
                assert crash.value.retryable
                (tmp_path / "ffmpeg").rename(tmp_path / "elsewhere")
                assert "No such file" in await asyncio.to_thread(runner.says, "ffmpeg unavailable")
            with pytest.raises(rota.NoRunner):
                async with app.session("video.compile", target="CloudPool", wait_s=2):
                    pass
            (tmp_path / "elsewhere").rename(tmp_path / "ffmpeg")
            async with app.session("video.compile", target="CloudPool") as session:
                assert (await session.ffmpeg(ARGV, check=False)).exit_code in (-6, 134)
