"""Durable steps that use sessions and workspaces, with a real gateway, runner, containers and object store."""

import asyncio
import contextlib
import json
import logging
import time

import pytest

import rota
from rota.interfaces.sessions import Published
from rota.objects.io.from_settings import store_of
from rota.queue.job import State
from rota.runners.journal.io.sweep import JournalSweeper
from rota.testing import in_memory
from tests.integration.programs import ROTA, running
from tests.integration.runners.local_apps import COMPILE, ENDLESS, TONE, local_app, runtime_settings
from tests.integration.runners.test_local_workspaces import TINY
from tests.integration.runners.workspace_deployment import WAIT_S, deploy, until
from tests.pages import ROOT, blocks_of
from tests.workspace_image import environ_for

pytestmark = pytest.mark.soak

YEAR_S = 365 * 24 * 3600
CRASHING = """
import asyncio, pathlib, rota

app = rota.App()

@app.job(lease_s=5, retry=rota.Fixed(0.1))
async def edit(ctx: rota.Context) -> list[str]:
    async with ctx.workspace() as ws:
        await ctx.step("write", ws.write, f"notes/run-{ctx.job.lease.epoch}", "text")
        if pathlib.Path("hang").exists():
            print("recorded", flush=True)
            await asyncio.sleep(600)
        return [entry.path for entry in await ws.list("notes")]
"""


@pytest.fixture
async def deployment(migrated_dsn, tmp_path):
    async with deploy(migrated_dsn, tmp_path, "bubblewrap", "folder") as deployed:
        yield deployed


@contextlib.asynccontextmanager
async def working(app):
    worker = app.worker()
    task = asyncio.create_task(worker.run())
    try:
        yield
    finally:
        worker.stop(now=True)
        await task


async def row_when(app, job, condition):
    store = await app._store()
    async with asyncio.timeout(WAIT_S):
        while not condition(row := (await store.show(job.id))[0]):
            await asyncio.sleep(0.05)
    return row


def is_waiting(row):
    return row.state is State.QUEUED and row.lease_epoch > 0 and row.run_after > row.now


async def ended_sessions(app, job):
    """Waits until the job's sessions have ended, and returns their states."""
    query = "SELECT j.state FROM rota.jobs j JOIN rota.runner_jobs r ON r.job_id = j.id WHERE r.execution_id = $1"
    async with asyncio.timeout(WAIT_S):
        while True:
            states = [
                row["state"] for row in await (await app._database()).fetch(f"{query} ORDER BY j.id", str(job.id))
            ]
            if not {"queued", "leased"} & set(states):
                return states
            await asyncio.sleep(0.05)


async def sweep_next_year(app):
    store = store_of(app.settings)
    try:
        await JournalSweeper(store, await app._database()).sweep(now=time.time() + YEAR_S)
    finally:
        await store.close()


async def test_a_suspension_inside_a_block_ends_the_session_without_a_failure(deployment, caplog):
    app = deployment.app

    @app.job(max_tries=1)
    async def pause(ctx: rota.Context, how: str) -> None:
        async with ctx.workspace() if "workspace" in how else ctx.session(COMPILE) as session:
            if "gather" in how:
                await asyncio.gather(ctx.wait("go"), ctx.sleep("long", YEAR_S))
            elif "ffmpeg" in how:
                async for _ in session.ffmpeg(ENDLESS):
                    await ctx.wait("go")
            await ctx.wait("go")

    states = {
        "session": "done",
        "workspace": "done",
        "session with gather": "done",
        "workspace with gather": "done",
        "session with ffmpeg running": "cancelled",
    }
    async with working(app):
        for how, state in states.items():
            job = await app.enqueue(pause, how)
            row = await row_when(app, job, is_waiting)
            assert (how, row.tries, row.last_error, await ended_sessions(app, job)) == (how, 0, None, [state])
    assert [r.getMessage() for r in caplog.records if r.name == "rota.engine" and r.levelno >= logging.WARNING] == []


async def test_a_step_with_a_session_waits_for_a_runner_and_is_retried_but_not_for_bad_input(deployment):
    app, waits_s = deployment.app, [0.1]
    await app.objects.put("broken.mp4", b"no media")

    @app.job(max_tries=1, retry=rota.Fixed(0))
    async def tone(ctx: rota.Context) -> list:
        async def make() -> Published:
            target = "CloudPool" if len(waits_s) > 1 else "OrgRunner"
            async with ctx.session(COMPILE, name="tone", target=target, wait_s=waits_s[-1]) as session:
                if ctx.current_step.tries == 1:
                    raise RuntimeError("The next try needs a session of its own, although it has the same name")
                await session.ffmpeg([*TONE, "tone.wav"])
                return await session.publish("tone.wav", to="tone.wav")

        async def convert() -> None:
            async with ctx.session(COMPILE) as session:
                await session.stage("in.mp4", source="broken.mp4")
                await session.ffmpeg(["-i", "in.mp4", "out.wav"])

        published = await ctx.step("make", make, max_tries=2)
        with pytest.raises(rota.StepFailed):
            await ctx.step("convert", convert, max_tries=5)
        return [published.key, published.bytes]

    store = await app._store()
    async with working(app):
        job = await app.enqueue(tone, tenant="without-runners")
        row = await row_when(app, job, is_waiting)
        assert row.tries == 0 and "runner" in row.last_error
        assert [(step.state, step.tries) for step in await app.steps(job)] == [("waiting", 0)]
        waits_s.append(WAIT_S)
        await store.retry(job.id)
        assert await app.result(job, timeout_s=WAIT_S) == ["tone.wav", (await app.objects.stat("tone.wav")).size_bytes]
    steps = (await store.steps.load(job.id)).steps
    assert [(step.name, step.state, step.tries) for step in steps] == [("make", "done", 2), ("convert", "failed", 1)]


async def test_files_outlast_a_long_sleep_a_failure_a_restart_and_again(deployment):
    app, endings, seen = deployment.app, ["fail", "fail", "again", "done"], []

    @app.job(max_tries=1)
    async def edit(ctx: rota.Context) -> object:
        async with ctx.workspace() as ws:
            written = await ctx.step("write", ws.write, f"notes/{len(seen)}", "text")
            if not seen:
                await ctx.wait("go")
            seen.append([entry.path for entry in await ws.list("notes")])
        return {"fail": rota.Fail("on purpose"), "again": rota.Again(0), "done": written.bytes}[endings.pop(0)]

    async def fail_and_sweep():
        await row_when(app, job, lambda row: row.state is State.FAILED)
        await sweep_next_year(app)

    store = await app._store()
    async with working(app):
        job = await app.enqueue(edit)
        await row_when(app, job, is_waiting)
        await sweep_next_year(app)
        (marker,) = [key for key in await deployment.journal_keys() if key.startswith("workspace-journals/")]
        assert json.loads(await app.objects.read(marker))["entries"] == 1
        await app.signal(job, "go")
        await fail_and_sweep()
        await store.retry(job.id)
        await fail_and_sweep()
        await store.retry(job.id, from_step="write")
        assert await app.result(job, timeout_s=WAIT_S) == 4
    assert seen == [["notes/0"], ["notes/0"], ["notes/0", "notes/2"], ["notes/0", "notes/2", "notes/3"]]
    await sweep_next_year(app)
    assert await deployment.journal_keys() == []


async def test_the_journal_of_a_cancelled_job_with_steps_is_deleted_with_the_job(deployment):
    app = deployment.app

    @app.job
    async def edit(ctx: rota.Context) -> None:
        async with ctx.workspace() as ws:
            await ctx.step("write", ws.write, "notes", "text")
        await ctx.sleep("long", YEAR_S)

    async with working(app):
        job = await app.enqueue(edit)
        await row_when(app, job, is_waiting)
    await app.cancel(job)
    await sweep_next_year(app)
    assert await deployment.journal_keys()
    await (await app._database()).fetch("DELETE FROM rota.ended_jobs WHERE id = $1", job.id)
    await sweep_next_year(app)
    assert await deployment.journal_keys() == []


async def test_another_worker_finds_the_files_of_a_step_that_a_killed_worker_recorded(deployment):
    app, folder = deployment.app, deployment.fabric.folder
    (folder / "jobs.py").write_text(CRASHING)
    (folder / "hang").touch()
    environ = {f"ROTA_{name.upper()}": value for name, value in deployment.values.items()}

    def worker(name):
        return running([*ROTA, "worker", "jobs:app"], folder=folder, environ=environ, name=name)

    async def is_deleted():
        return not await deployment.journal_keys()

    job = await app.enqueue("edit", max_tries=20)
    with worker("first") as first:  # leaving the block sends SIGKILL
        await asyncio.to_thread(first.says, "recorded")
    (step,) = (await (await app._store()).steps.load(job.id)).steps
    (folder / "hang").unlink()
    with worker("second"):
        notes = await app.result(job, timeout_s=WAIT_S)
        assert max(int(path.removeprefix("notes/run-")) for path in notes) == step.epoch
        await until(is_deleted)
    assert (await (await app._database()).fetch("SELECT sum(reserved + settled) FROM rota.runner_credits"))[0][0] == 5


async def test_the_example_of_the_guide_renders_in_memory_with_a_replay_after_each_step(tmp_path, monkeypatch):
    (text,) = [block.text for block in blocks_of(ROOT / "docs/guide/workspaces.md") if "ctx.step" in block.text]
    async with local_app(tmp_path, **runtime_settings(environ_for("bubblewrap"), monkeypatch)) as app:
        exec(text, {"__name__": "guide", "rota": rota, "app": app})
        with in_memory(app, replay_steps=True) as queue:
            job = await app.enqueue("reviewed", {"source": TINY})
            assert (await queue.drain())[-1].state == "queued"
            await app.signal(job, "approval")
            assert (await queue.drain())[-1].result == f"teasers/{job.id}.mp4"
        assert (await app.objects.stat(f"teasers/{job.id}.mp4")).size_bytes > 0
