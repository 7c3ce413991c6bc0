"""A runner on a Windows Python serves a gateway and a worker on Linux."""

import asyncio
import os
import signal
import subprocess
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

import rota
from rota.objects.io.from_settings import folder_of
from rota.runners.gateway.io.devices import Devices
from rota.runners.media.io.tools import find_tools
from tests.integration.programs import WAIT_S, until
from tests.integration.runners.runner_fabric import ORG, Fabric, fabric_of
from tests.wine.windows_python import ROTA, WindowsPython, windows_path

pytestmark = pytest.mark.soak

ENDLESS = ["-re", "-stream_loop", "-1", "-i", "in.mp4", "-c", "copy", "out.mkv"]


async def encode(ctx: rota.Context, key: str) -> str:
    async with ctx.session("video.compile", target="OrgRunner") as session:
        await session.stage("Filme/größe 1.mp4", source="film.mp4")
        await session.ffmpeg(["-i", "Filme/größe 1.mp4", "-t", "2", "-vf", "scale=160:90", "-c:v", "libx264", "o.mp4"])
        expected = rota.Media(duration_s=2, width=160, height=90)
        return (await session.publish("o.mp4", to=key, expect=expected)).key


async def endless(ctx: rota.Context, timeout_s: int) -> str:
    async with ctx.session("video.compile", target="OrgRunner") as session:
        await session.stage("in.mp4", source="film.mp4")
        try:
            await session.ffmpeg(ENDLESS, timeout_s=timeout_s)
        except rota.OpFailed as error:
            return error.code
        return "it ended"


async def briefly(ctx: rota.Context, seconds: int) -> int:
    async with ctx.session("video.compile", target="OrgRunner") as session:
        await session.stage("in.mp4", source="film.mp4")
        return (await session.ffmpeg([*ENDLESS[:-1], "-t", str(seconds), "out.mkv"])).exit_code


@dataclass
class Site:
    """A gateway and a worker, and a paired Windows machine."""

    wine: WindowsPython
    fabric: Fabric
    app: rota.App
    state: Path

    @property
    def environ(self):
        return {"ROTA_RUNNER_STATE": windows_path(self.state), "ROTA_RUNNER_FLOOR_MIB": "1"}

    async def rota(self, *args):
        return await asyncio.to_thread(self.wine.run, [*ROTA, *args], folder=self.fabric.folder, environ=self.environ)

    async def runner(self, *options, name="runner"):
        args = [*ROTA, "runner", "run", *options]
        program = self.fabric.stack.enter_context(
            self.wine.running(args, folder=self.fabric.folder, environ=self.environ, name=name)
        )
        await asyncio.to_thread(program.says, "connected")
        return program

    async def ffmpeg_starts(self):
        (process,) = await asyncio.to_thread(until, self.wine.ffmpegs, "ffmpeg starts")
        return process

    async def nothing_is_left(self):
        await asyncio.to_thread(until, lambda: not self.wine.ffmpegs(), "ffmpeg ends")
        await asyncio.to_thread(until, lambda: not self.session_files(), "the session's files are removed")

    def session_files(self):
        return [name for _, _, names in os.walk(self.state / "scratch") for name in names if name != "lock"]


@pytest.fixture(scope="module")
def film(tmp_path_factory):
    path = tmp_path_factory.mktemp("film") / "film.mp4"
    source = ["-f", "lavfi", "-i", "testsrc2=size=320x180:rate=25", "-t", "4", "-c:v", "mpeg4"]
    subprocess.run([find_tools().ffmpeg, "-v", "error", *source, path], check=True)
    return path.read_bytes()


@pytest.fixture
def paired(wine, film, migrated_dsn, tmp_path):
    @asynccontextmanager
    async def deploy():
        with fabric_of(migrated_dsn, tmp_path / "fabric") as fabric:
            await folder_of(fabric.settings).write("film.mp4", film, content_type="video/mp4")
            async with rota.App(settings=fabric.settings) as app:
                for function in (encode, endless, briefly):
                    app.job(function.__name__, max_tries=1)(function)
                site = Site(wine, fabric, app, tmp_path / "Jürgen's runner")
                code = await Devices(await app._database()).new_code(ORG, "desk")
                done = await site.rota("runner", "pair", str(code), "--gateway", f"ws://127.0.0.1:{fabric.port}")
                assert done.status == 0, done.err
                worker = app.worker()
                task = asyncio.create_task(worker.run())
                try:
                    yield site
                finally:
                    worker.stop(now=True)
                    await task

    return deploy


async def test_it_encodes_a_verified_video_and_stops_ffmpeg_at_a_timeout_a_cancel_and_its_own_death(paired):
    async with paired() as site:
        app, runner = site.app, await site.runner()
        assert "windows/amd64" in runner.out and "only the argv gate" in runner.out

        job = await app.enqueue("encode", "out/film.mp4", tenant=ORG)
        assert await app.result(job, timeout_s=WAIT_S) == "out/film.mp4"
        await site.nothing_is_left()

        job = await app.enqueue("endless", 3, tenant=ORG)
        await site.ffmpeg_starts()
        assert await app.result(job, timeout_s=WAIT_S) == "timeout"
        await site.nothing_is_left()

        job = await app.enqueue("endless", 600, tenant=ORG)
        await site.ffmpeg_starts()
        await app.cancel(job.id)
        with pytest.raises(rota.JobCancelled):
            await app.result(job, timeout_s=WAIT_S)
        await site.nothing_is_left()

        await app.enqueue("endless", 600, tenant=ORG)
        await site.ffmpeg_starts()
        runner.signal(signal.SIGKILL)
        await asyncio.to_thread(until, lambda: not site.wine.ffmpegs(), "ffmpeg ends with its runner")
        assert site.session_files()
        await site.rota("runner", "pause")
        await site.runner(name="second")
        await site.nothing_is_left()
        assert len(list((site.state / "scratch").iterdir())) == 1


async def test_ctrl_c_lets_a_session_finish_and_a_second_one_stops_it(paired):
    async with paired() as site:
        runner = await site.runner()
        job = await site.app.enqueue("briefly", 5, tenant=ORG)
        await site.ffmpeg_starts()
        runner.signal(signal.SIGINT)
        assert await site.app.result(job, timeout_s=WAIT_S) == 0
        assert await asyncio.to_thread(runner.status) == 0
        assert not list((site.state / "scratch").iterdir())

        runner = await site.runner(name="second")
        await site.app.enqueue("endless", 600, tenant=ORG)
        await site.ffmpeg_starts()
        runner.signal(signal.SIGINT)
        await asyncio.to_thread(runner.says, "press Ctrl-C again")
        runner.signal(signal.SIGINT)
        assert await asyncio.to_thread(runner.status) == 0
        await site.nothing_is_left()


async def test_its_owner_can_pause_it_and_replace_its_key_but_not_start_it_twice(paired):
    async with paired() as site:
        runner = await site.runner("--low-priority")
        second = await site.rota("runner", "run")
        assert second.status == 2 and "used by another runner" in second.err

        assert (await site.rota("runner", "rotate")).status == 0
        assert (await site.rota("runner", "pause")).status == 0
        await asyncio.to_thread(runner.says, "paused")
        job = await site.app.enqueue("encode", "out/film.mp4", tenant=ORG)
        with pytest.raises(TimeoutError):
            await site.app.result(job, timeout_s=2)
        assert "session begins" not in runner.out
        assert (await site.rota("runner", "resume")).status == 0
        assert await site.app.result(job, timeout_s=WAIT_S) == "out/film.mp4"


async def test_it_refuses_a_key_that_others_can_read(paired):
    async with paired() as site:
        # Wine stores an access control list as a mode.
        key = site.state / "device.json"
        assert key.stat().st_mode & 0o007 == 0
        key.chmod(0o644)
        done = await site.rota("runner", "run")
        assert done.status == 2 and "can be read by others" in done.err
