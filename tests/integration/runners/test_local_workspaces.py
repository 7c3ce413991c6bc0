"""Workspaces and media sessions in local mode, in real Podman and bubblewrap containers."""

import asyncio
import json
import signal
import sys
from uuid import uuid4

import pytest

import rota
from rota.runners.local.io.from_settings import local_journals_of
from tests.integration.programs import running
from tests.integration.runners.local_apps import (
    ENDLESS,
    WAIT_S,
    eventually,
    ffmpeg_with,
    local_app,
    local_environ,
    runtime_settings,
    scratch_files,
)
from tests.workspace_image import environ_for

pytestmark = pytest.mark.ci

TINY = """
import { composition } from "rota-canvas";
export default composition({ width: 64, height: 36, fps: 10, durationInFrames: 5, defaultProps: {}, draw() {} });
"""
KILLED = """
import asyncio, sys, rota

async def main():
    app = rota.App()
    async with app.workspace(execution_id="killed") as workspace, app.session("video.compile") as session:
        await workspace.write("notes.txt", "kept")
        await session.ffmpeg(sys.argv[1:])

asyncio.run(main())
"""


@pytest.fixture
def bubblewrap(monkeypatch):
    return runtime_settings(environ_for("bubblewrap"), monkeypatch)


@pytest.mark.soak
async def test_a_workspace_runs_every_op_in_a_container(tmp_path, bubblewrap):
    async with local_app(tmp_path, **bubblewrap) as app:
        await app.objects.put("uploads/logo.bin", b"\xff" * 3_000_000)
        async with app.workspace() as workspace:
            await workspace.write("src/compositions/Tiny.ts", TINY)
            await workspace.stage("public/logo.bin", source="uploads/logo.bin")
            video = await workspace.render("Tiny", to="films/tiny.mp4", expect=rota.Media(width=64, height=36))
            async with workspace.stream("out/video.mp4") as chunks:
                assert b"".join([chunk async for chunk in chunks]) == await app.objects.read("films/tiny.mp4")
            await workspace.write("package.json", json.dumps({"scripts": {"build": f"id -u; ls {tmp_path}"}}))
            done = await workspace.exec("npm run build")
            assert done.exit_code != 0 and "No such file" in done.stderr and done.stdout.split()[-1] != "0"
            with pytest.raises(rota.OpFailed, match="exec_not_allowed"):
                await workspace.exec("npm install")
            assert await workspace.delete("public") and (await workspace.status()).ready
            assert "public" not in [entry.path for entry in await workspace.list(depth=1)]
            results = [workspace, done, video, await workspace.status(), *await workspace.list(depth=1)]
            assert not any(result.from_runner for result in results)
        assert [found.key for found in await app.objects.list()] == ["films/tiny.mp4", "uploads/logo.bin"]
        await eventually(lambda: not scratch_files(tmp_path))


@pytest.mark.soak
async def test_a_killed_process_leaves_nothing_running_and_its_journal_restores_the_workspace(tmp_path, monkeypatch):
    podman = environ_for("podman")
    runtime = runtime_settings(podman, monkeypatch)
    name = f"{uuid4()}.wav"
    argv, environ = [sys.executable, "-c", KILLED, *ENDLESS[:-1], name], local_environ(tmp_path, **podman)
    with running(argv, folder=tmp_path, environ=environ, name="killed") as killed:
        await eventually(lambda: name in scratch_files(tmp_path) or killed.popen.poll() is not None)
        assert ffmpeg_with(name).cwd() == "/workspace", killed.err
        killed.signal(signal.SIGKILL)
        killed.status()
    await eventually(lambda: not ffmpeg_with(name))
    async with local_app(tmp_path, **runtime) as app, app.workspace(execution_id="killed") as workspace:
        assert await workspace.read("notes.txt") == b"kept"
        assert name not in scratch_files(tmp_path)


async def test_a_job_keeps_its_workspace_across_tries_without_an_object_store(tmp_path, migrated_dsn, bubblewrap):
    async with local_app(tmp_path, dsn=migrated_dsn, objects=None, **bubblewrap) as app:

        @app.job("notes", max_tries=2, retry=rota.Fixed(0))
        async def notes(ctx: rota.Context) -> str:
            async with ctx.workspace() as workspace:
                if ctx.job.tries == 1:
                    await workspace.write("notes.txt", "first try")
                    raise RuntimeError("try again")
                async with workspace.stream("notes.txt") as chunks:
                    return b"".join([chunk async for chunk in chunks]).decode()

        worker = app.worker()
        task = asyncio.create_task(worker.run())
        try:
            assert await app.result(await app.enqueue("notes"), timeout_s=WAIT_S) == "first try"
            async with asyncio.timeout(WAIT_S):
                while [key async for key in local_journals_of(app.settings).keys("")]:
                    await asyncio.sleep(0.05)
        finally:
            worker.stop(now=True)
            await task


async def test_a_workspace_says_what_is_missing_and_finds_it_without_a_restart(tmp_path, bubblewrap):
    images = tmp_path / "images"
    settings = bubblewrap | {"runner_image_store": str(images)}
    async with local_app(tmp_path, **settings) as app:
        with pytest.raises(rota.SessionError, match="rota runner build-image") as raised:
            await app.workspace().__aenter__()
        assert raised.value.code == "no_container_runtime"
        images.symlink_to(bubblewrap["runner_image_store"])
        async with app.workspace() as workspace:
            assert (await workspace.status()).ready


async def test_a_workspace_requires_the_pinned_image(tmp_path, bubblewrap):
    async with local_app(tmp_path, workspace_image=f"sha256:{'0' * 64}", **bubblewrap) as app:
        with pytest.raises(rota.SessionError, match=bubblewrap["runner_image"]):
            await app.workspace().__aenter__()
