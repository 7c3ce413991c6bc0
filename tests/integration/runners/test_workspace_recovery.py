"""Workspaces that survive their runner and their worker, with a real gateway, containers and stores."""

import asyncio
import json
import signal

import pytest

import rota
from tests.integration.programs import ROTA, running
from tests.integration.runners.workspace_deployment import WAIT_S, deploy, until
from tests.pages import ROOT, blocks_of

pytestmark = pytest.mark.ci

HANGS_ONCE = json.dumps(
    {
        "scripts": {
            "build": "test ! -e /tmp/old || { touch started; sleep 600; }; echo green >>made/link",
            "lint": "touch /tmp/old; mkdir made; echo blue >made/colour; ln -s colour made/link",
        }
    }
)
"""`build` hangs only in the container that ran `lint`."""
WORKER = """
import asyncio
import rota

app = rota.App()

@app.job(lease_s=5, retry=rota.Fixed(0.1))
async def edit(ctx: rota.Context) -> list[str]:
    async with ctx.workspace() as ws:
        await ws.write(f"notes/try-{ctx.job.tries}", "text")
        if ctx.job.tries == 1:
            await ws.delete("src")
            print("written", flush=True)
            await ws.write("package.json", '{"scripts": {"build": "sleep 600"}}')
            await ws.exec("npm run build")
        return [entry.path for entry in await ws.list() if entry.path.startswith(("notes/", "src"))]
"""


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("runtime", "store", "ending"), [("podman", "s3", signal.SIGKILL), ("bubblewrap", "folder", signal.SIGTERM)]
)
async def test_a_runner_ends_during_a_command(migrated_dsn, tmp_path, runtime, store, ending):
    async with deploy(migrated_dsn, tmp_path, runtime, store) as deployment:
        app, large = deployment.app, bytes(range(256)) * 20_000
        await app.objects.put("uploads/logo", b"logo")

        async def has_started():
            return any(deployment.fabric.folder.rglob("started"))

        async with app.workspace(project="shop/é %") as ws:
            await asyncio.gather(
                ws.write("package.json", HANGS_ONCE),
                ws.write("large", large),
                ws.delete("src"),
                ws.stage("public/logo", source="uploads/logo"),
            )
            await app.objects.delete("uploads/logo")
            await ws.exec("npm run lint", check=True)
            lost_job = ws.job_id
            build = asyncio.create_task(ws.exec("npm run build", check=True))
            await until(has_started)
            deployment.runner.signal(ending)
            await asyncio.to_thread(deployment.runner.status)
            await deployment.start_runner()
            await (await app._database()).fetch("UPDATE rota.open_jobs SET lease_until = now() WHERE id = $1", lost_job)
            await build

            assert [(recovery.op, recovery.files) for recovery in ws.recoveries] == [("exec", 4)]
            assert await ws.read("made/colour") == b"blue\ngreen\n"
            assert await ws.read("public/logo") == b"logo"
            assert "src" not in [entry.path for entry in await ws.list(depth=1)]
            async with ws.stream("large") as chunks:
                assert b"".join([chunk async for chunk in chunks]) == large
            with pytest.raises(rota.OpFailed, match="no such file"):
                await ws.read("started")
        assert await deployment.journal_keys() == []


@pytest.mark.soak
async def test_an_idle_session_is_rebuilt_but_a_cancelled_one_is_not(migrated_dsn, tmp_path):
    async with deploy(migrated_dsn, tmp_path, "bubblewrap", "folder") as deployment:
        app = deployment.app
        async with app.workspace(idle_s=2, execution_id="e", keep_journal=True) as ws:
            await ws.write("x", "1")

            async def has_expired():
                return (await app._sessions.client.job(ws.job_id)).ended

            await until(has_expired)
            assert await ws.read("x") == b"1"
            assert "session_idle" in ws.recoveries[-1].reason
        async with app.workspace(execution_id="e") as ws:
            assert await ws.read("x") == b"1"
            await app._sessions.client.cancel(ws.job_id)
            await until(has_expired)
            with pytest.raises(rota.SessionLost):
                await ws.read("x")
            assert ws.recoveries == ()


@pytest.mark.soak
async def test_a_killed_worker_is_continued_and_the_example_of_the_guide_renders(migrated_dsn, tmp_path):
    async with deploy(migrated_dsn, tmp_path, "podman", "folder") as deployment:
        app, folder = deployment.app, deployment.fabric.folder
        (guide,) = [block.text for block in blocks_of(ROOT / "docs/guide/workspaces.md") if block.program is not None]
        (folder / "jobs.py").write_text(guide + WORKER.replace("app = rota.App()", ""))
        environ = {f"ROTA_{name.upper()}": value for name, value in deployment.values.items()}

        def worker(name):
            return running([*ROTA, "worker", "jobs:app"], folder=folder, environ=environ, name=name)

        async def is_deleted():
            return not await deployment.journal_keys()

        job = await app.enqueue("edit")
        with worker("first") as first:  # leaving the block sends SIGKILL to the supervisor and its worker
            await asyncio.to_thread(first.says, "written")
        with worker("second"):
            assert await app.result(job, timeout_s=WAIT_S) == ["notes/try-1", "notes/try-2"]
            key = await app.result(await app.enqueue("teaser"), timeout_s=WAIT_S)
            assert (await app.objects.stat(key)).size_bytes > 0
            await until(is_deleted)
