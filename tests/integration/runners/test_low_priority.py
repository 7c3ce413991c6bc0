"""A runner can run ffmpeg at a low priority, and keeps its own."""

import asyncio
import os
from pathlib import Path
from uuid import uuid4

import psutil
import pytest

import rota
from rota.runners.gateway.io.devices import Devices
from tests.integration.runners.local_apps import eventually, ffmpeg_with
from tests.integration.runners.runner_fabric import fabric_of


@pytest.mark.ci
async def test_only_ffmpeg_has_a_low_priority(migrated_dsn, tmp_path):
    with fabric_of(migrated_dsn, tmp_path) as fabric:
        async with rota.App(settings=fabric.settings) as app:
            credential, marker = str(await Devices(await app._database()).new_credential()), str(uuid4())
            environ = {"ROTA_RUNNER_CREDENTIAL": credential, "ROTA_RUNNER_CONTAINER": "none"}
            runner = fabric._runner("desk", ("--pool", "--low-priority"), environ)
            async with app.session("video.compile") as session:
                argv = ["-f", "lavfi", "-i", "anoisesrc", "-metadata", f"comment={marker}", "-f", "null", "-"]
                running = asyncio.ensure_future(session.ffmpeg(argv))
                await eventually(lambda: ffmpeg_with(marker))
                ffmpeg = ffmpeg_with(marker)
                group = Path(f"/proc/{ffmpeg.pid}/autogroup")
                assert ffmpeg.nice() == min(19, os.nice(0) + 10)
                assert not group.exists() or group.read_text().endswith("nice 10\n")
                assert psutil.Process(runner.pid).nice() == os.nice(0)
                ffmpeg.kill()
                await asyncio.gather(running, return_exceptions=True)
