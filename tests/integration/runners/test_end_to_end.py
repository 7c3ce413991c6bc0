"""End-to-end tests in which handlers cut real media on runners.

The gateway, a pool runner and a paired runner are separate processes. The gateway serves a folder store, and the
queue's worker runs in the test.
"""

import asyncio
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import psutil
import pytest

import rota
from rota.demo.runners.handlers import Cut, make_app
from rota.interfaces.sessions import Target
from rota.objects.io.from_settings import folder_of
from rota.queue.job import State
from rota.runners.gateway.io.devices import Devices
from rota.runners.media.io.tools import Tools, find_tools
from tests.integration.programs import nothing_runs
from tests.integration.runners.runner_fabric import ORG, Fabric, fabric_of
from tests.pages import ROOT, blocks_of

WAIT_S = 60.0
"""Generous: only a failing test waits that long."""


@pytest.fixture(scope="module")
def video(tmp_path_factory: pytest.TempPathFactory) -> tuple[Tools, Path]:
    """An eight-second test video with audio."""
    tools = find_tools()
    path = tmp_path_factory.mktemp("film") / "film.mp4"
    subprocess.run(
        [tools.ffmpeg, "-v", "error", "-f", "lavfi", "-i", "testsrc2=size=320x180:rate=10", "-f", "lavfi", "-i",
         "sine=frequency=440", "-t", "8", "-c:v", "mpeg4", "-c:a", "aac", path],
        check=True,
    )  # fmt: skip
    return tools, path


class Deployment:
    """An app with a worker, its gateway and runners, and a store that holds the test video."""

    def __init__(self, fabric: Fabric, app: rota.App, devices: Devices) -> None:
        self.fabric, self.app, self.devices = fabric, app, devices
        self.store = folder_of(fabric.settings)

    async def keys(self) -> list[str]:
        return [key async for key in self.store.keys("")]

    async def runner_jobs(self) -> list[tuple[str, str, str, str]]:
        """Returns the target, state, job type and tenant of each ended runner job."""
        rows = await (await self.app._database()).fetch(
            "SELECT place, state, kind, tenant FROM rota.ended_jobs WHERE place <> 'worker' ORDER BY place"
        )
        return [(row["place"], row["state"], row["kind"], row["tenant"]) for row in rows]


@asynccontextmanager
async def deploy(dsn: str, folder: Path, video: Path) -> AsyncIterator[Deployment]:
    with fabric_of(dsn, folder) as fabric:
        await folder_of(fabric.settings).write("uploads/film.mp4", video.read_bytes(), content_type="video/mp4")
        async with make_app(fabric.settings) as app:
            app.task("cut_of_the_guide", lease_s=60)(_cut_of_the_guide())
            app.job("long", max_tries=3, lease_s=60, retry=rota.Fixed(0.1))(long)
            worker = app.worker()
            task = asyncio.create_task(worker.run())
            try:
                yield Deployment(fabric, app, Devices(await app._database()))
            finally:
                worker.stop(now=True)
                await task
    nothing_runs(folder)


def _cut_of_the_guide() -> Callable[..., Any]:
    """Returns the task's function from the example in docs/guide/runners.md."""
    (program,) = [block.text for block in blocks_of(ROOT / "docs/guide/runners.md") if block.program == "cutting.py"]
    names: dict[str, Any] = {}
    exec(program, names)
    return names["cut"].function  # type: ignore[no-any-return]


async def long(ctx: rota.Context, target: Target) -> str:
    """A handler whose ffmpeg run takes minutes on the first try and finishes immediately on the second."""
    async with ctx.session("video.compile", target=target) as session:
        await session.stage("in.mp4", source="uploads/film.mp4")
        pace = ["-re", "-stream_loop", "100"] if ctx.job.tries == 1 else []
        await session.ffmpeg([*pace, "-i", "in.mp4", "-c", "copy", "out.mkv"])
        return (await session.publish("out.mkv", to="films/out.mkv")).key


async def test_pool_and_paired_runners_produce_outputs_that_are_verified_and_promoted(
    migrated_dsn: str, tmp_path: Path, video: tuple[Tools, Path]
) -> None:
    tools, source = video
    async with deploy(migrated_dsn, tmp_path / "fabric", source) as deployment:
        app = deployment.app
        await deployment.fabric.pool_runner(deployment.devices)
        await deployment.fabric.desktop(deployment.devices)
        desktop = await app.enqueue("cut", Cut("uploads/film.mp4", "films/desk.mp4", "OrgRunner"), tenant=ORG)
        guided = await app.enqueue("cut_of_the_guide", {"upload": "uploads/film.mp4"})
        result = await app.result(desktop, timeout_s=WAIT_S)
        assert (result["key"], result["source_s"]) == ("films/desk.mp4", 8.0)
        assert await app.result(guided, timeout_s=WAIT_S) == f"films/{guided.id}.mp4"
        # Only the outputs of the sessions remain, and all runner jobs have succeeded.
        assert await deployment.keys() == [
            f"films/{guided.id}.mp4",
            "films/desk.mp4",
            "uploads/film.mp4",
        ]
        await _until(lambda: _count(deployment, 2))
        assert sorted(await deployment.runner_jobs()) == [
            ("CloudPool", "done", "video.compile", "default"),
            ("OrgRunner", "done", "video.compile", ORG),
        ]
        out = tmp_path / "desk.mp4"
        out.write_bytes(b"".join([chunk async for chunk in deployment.store.read("films/desk.mp4")]))
    length_s = subprocess.run(
        [tools.ffprobe, "-v", "error", "-show_entries", "format=duration", "-of", "csv=p=0", out],
        check=True,
        capture_output=True,
        text=True,
    ).stdout
    assert 3.9 < float(length_s) < 4.3


@pytest.mark.soak
async def test_cancelling_a_job_cancels_its_session_and_stops_ffmpeg(
    migrated_dsn: str, tmp_path: Path, video: tuple[Tools, Path]
) -> None:
    async with deploy(migrated_dsn, tmp_path / "fabric", video[1]) as deployment:
        runner = await deployment.fabric.pool_runner(deployment.devices)
        job = await deployment.app.enqueue("long", "CloudPool", tenant=ORG)
        await _until(lambda: _ffmpegs_of(runner.pid))
        assert await deployment.app.cancel(job.id) is State.LEASED
        with pytest.raises(rota.JobCancelled):
            await deployment.app.result(job, timeout_s=WAIT_S)
        await _until(lambda: not _ffmpegs_of(runner.pid))
        await _until(lambda: _count(deployment, 1))
        assert [row[1] for row in await deployment.runner_jobs()] == ["cancelled"]
        assert await deployment.keys() == ["uploads/film.mp4"]


@pytest.mark.soak
async def test_a_revoked_device_loses_its_session_and_the_job_is_retried_elsewhere(
    migrated_dsn: str, tmp_path: Path, video: tuple[Tools, Path]
) -> None:
    async with deploy(migrated_dsn, tmp_path / "fabric", video[1]) as deployment:
        first = await deployment.fabric.desktop(deployment.devices, "desk-1")
        job = await deployment.app.enqueue("long", "OrgRunner", tenant=ORG)
        await _until(lambda: _ffmpegs_of(first.pid))
        (device,) = await deployment.devices.devices(ORG)
        await deployment.devices.revoke(device.device_id)
        await deployment.fabric.desktop(deployment.devices, "desk-2")
        assert await deployment.app.result(job, timeout_s=WAIT_S) == "films/out.mkv"
        (row,) = await (await deployment.app._store()).show(job.id)
        assert row.tries == 2


async def _count(deployment: Deployment, count: int) -> bool:
    return len(await deployment.runner_jobs()) == count


def _ffmpegs_of(pid: int) -> list[int]:
    found = []
    for process in psutil.Process(pid).children(recursive=True):
        try:
            if "-progress" in process.cmdline():
                found.append(process.pid)
        except psutil.NoSuchProcess:
            continue
    return found


async def _until(condition: Callable[[], Any]) -> None:
    async with asyncio.timeout(WAIT_S):
        while True:
            found = condition()
            if await found if isinstance(found, Awaitable) else found:
                return
            await asyncio.sleep(0.05)
