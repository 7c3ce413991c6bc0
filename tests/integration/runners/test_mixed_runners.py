"""A worker, a gateway and runners as processes. The runners have different ffmpegs, are stopped, or hang."""

import asyncio
import contextlib
import signal
import subprocess

import pytest

import rota
from rota.runners.gateway.io.devices import Devices
from rota.runners.media.io.tools import find_tools
from tests.integration.programs import ROTA, running
from tests.integration.runners.gateways import WAIT_S
from tests.integration.runners.runner_fabric import fabric_of
from tests.integration.runners.test_broken_runner import until
from tests.postgres_servers import unavailable
from tests.runners.sessions import found_tools

PROGRAM = """
import asyncio, pathlib, rota

app = rota.App()

async def encode(ctx, argv, until=None, timeout_s=None, op_timeout_s=None, check=True, wrap=False, label=None):
    limits = {} if timeout_s is None else {"timeout_s": timeout_s}
    async with ctx.session("video.compile", require_labels=[label] if label else [], **limits) as session:
        while until and not pathlib.Path(until).exists():
            await session.stat("out")
            await asyncio.sleep(0.05)
        try:
            done = await session.ffmpeg(argv, timeout_s=op_timeout_s, check=check)
        except rota.ProgramFailed as error:
            if wrap:
                raise ValueError("bad upload") from error
            raise
    if done.exit_code != 0:
        raise ValueError("bad upload")

@app.job("plain", retry=rota.Fixed(0.01))
async def plain(ctx, payload):
    await encode(ctx, **payload)
    return ctx.job.tries

@app.job("in_step", retry=rota.Fixed(0.01))
async def in_step(ctx, payload):
    async def work():
        await encode(ctx, **payload)
    try:
        await ctx.step("encode", work, raises=rota.ProgramFailed, max_tries=2)
    except rota.ProgramFailed:
        return "refused"
    return ctx.job.tries

@app.job("renamed")
async def renamed(ctx, payload):
    async with ctx.session("video.compile", name=f"run-{ctx.job.lease.epoch}") as session:
        await session.ffmpeg(**payload)

@app.job("timed", retry=rota.Fixed(0.01), timeout_s=5)
async def timed(ctx, payload):
    await encode(ctx, **payload)

@app.job("leased", retry=rota.Fixed(0.01), lease_s=5)
async def leased(ctx, payload):
    await encode(ctx, **payload)

@app.job("timed_step", retry=rota.Fixed(0.01))
async def timed_step(ctx, payload):
    async def work():
        await encode(ctx, **payload)
    await ctx.step("encode", work, timeout_s=5)
"""
TONE = ["-f", "lavfi", "-i", "sine=duration=0.1", "-f", "null", "-"]
BAD = ["-f", "lavfi", "-i", "sine=duration=0.1", "-map", "0:v", "-f", "null", "-"]
NEW = ["-f", "lavfi", "-i", "testsrc=duration=0.1", "-vf", "mpdecimate=keep=2", "-f", "null", "-"]
SCRIPT = """#!/bin/bash
if [ "$*" = -version ]; then {ffmpeg} -version; echo {build}; exit; fi
{script}
exec {ffmpeg} "$@"
"""


class Pool:
    def __init__(self, fabric, app, database, credential):
        self.fabric, self.app, self.database, self.credential = fabric, app, database, credential

    def worker(self, program=PROGRAM):
        (self.fabric.folder / "encoding.py").write_text(program)
        environ = self.fabric.environ | {"ROTA_GATEWAY_URL": self.fabric.settings.gateway_url, "ROTA_STOP_GRACE_S": "0"}
        command = [*ROTA, "worker", "encoding:app"]
        return self.fabric.stack.enter_context(running(command, folder=self.fabric.folder, environ=environ))

    async def runner(self, name, **environ):
        program = self.fabric._runner(
            name, ("--pool", "--label", name), {"ROTA_RUNNER_CREDENTIAL": self.credential, **environ}
        )
        await self.until(f"count(*) = 1 FROM rota.connected_runners WHERE runner_id = 'pool:{name}'")
        return program

    async def until(self, condition):
        await until(self.database, condition)

    async def is_open_on(self, name):
        await self.until(
            "count(*) > 0 FROM rota.runner_jobs JOIN rota.open_jobs ON id = job_id "
            f"WHERE accepted_at IS NOT NULL AND runner_id = 'pool:{name}'"
        )

    async def result(self, job):
        return await self.app.result(job, timeout_s=WAIT_S)

    async def sessions(self, job):
        """Returns the runner of each of the job's sessions, and the credits of all."""
        await self.until(f"bool_and(usage_recorded) FROM rota.runner_jobs WHERE execution_id = '{job.id}'")
        rows = await self.database.fetch(
            "SELECT substr(runner_id, 6), credits FROM rota.runner_jobs JOIN rota.usage_records USING (job_id) "
            f"WHERE execution_id = '{job.id}' ORDER BY created_at"
        )
        return [runner for runner, _ in rows], sum(credits for _, credits in rows)


@contextlib.asynccontextmanager
async def pool_of(dsn, folder):
    with fabric_of(dsn, folder / "fabric") as fabric:
        async with rota.App(settings=fabric.settings) as app:
            database = await app._database()
            yield Pool(fabric, app, database, str(await Devices(database).new_credential()))


def scripted_ffmpeg(folder, script=""):
    """Returns the folder of an ffmpeg that runs a bash script first. Each folder name is a build of its own."""
    tools = find_tools()
    folder.mkdir()
    (folder / "ffprobe").symlink_to(tools.ffprobe)
    (folder / "ffmpeg").write_text(SCRIPT.format(ffmpeg=tools.ffmpeg, build=folder.name, script=script))
    (folder / "ffmpeg").chmod(0o755)
    return str(folder)


async def test_a_stop_uses_no_try_and_bad_input_fails_once_each_build_has_refused_it(migrated_dsn, tmp_path):
    async with pool_of(migrated_dsn, tmp_path) as pool:
        pool.worker()
        stopped = await pool.runner("stopped", ROTA_RUNNER_SLOTS="3")
        waiting = {"argv": TONE, "until": "go"}
        jobs = [await pool.app.enqueue(task, waiting) for task in ("plain", "in_step")]
        jobs.append(await pool.app.enqueue("plain", waiting, max_tries=1))
        await pool.until("count(accepted_at) = 3 FROM rota.runner_jobs")
        stopped.signal(signal.SIGTERM)
        (pool.fabric.folder / "go").touch()
        await asyncio.gather(pool.runner("one"), pool.runner("two"))
        for job in jobs:
            assert await pool.result(job) == 1
            assert (await pool.sessions(job))[1] == 1
        await pool.until("bool_and(tries = 1) FROM rota.steps")

        for builds in (1, 2):
            if builds == 2:
                await pool.runner("other", ROTA_FFMPEG=scripted_ffmpeg(tmp_path / "other"))
            job = await pool.app.enqueue("plain", {"argv": BAD, "wrap": True})
            with pytest.raises(rota.JobFailed, match="bad upload"):
                await pool.result(job)
            runners, credits = await pool.sessions(job)
            assert len(runners) == len(set(runners)) == builds and credits == 1
        assert await pool.result(await pool.app.enqueue("in_step", {"argv": BAD})) == "refused"
        job = await pool.app.enqueue("renamed", {"argv": BAD})
        with pytest.raises(rota.JobFailed, match="ProgramFailed"):
            await pool.result(job)
        runners, credits = await pool.sessions(job)
        assert sorted(runners) in (["one", "other"], ["other", "two"]) and credits == 1
        assert await pool.database.fetch("SELECT FROM rota.failing_machines") == []


@pytest.fixture
def old_and_new():
    def accepts(tools):
        return subprocess.run([tools.ffmpeg, *NEW], capture_output=True, check=False).returncode == 0

    found = {accepts(tools): str(tools.ffmpeg) for tools in found_tools()}
    if len(found) < 2:
        unavailable("ffmpeg5" if True in found else "ffmpeg8", "needs an old and a recent ffmpeg")
    return found[False], found[True]


@pytest.mark.ci
async def test_input_that_needs_a_newer_ffmpeg_waits_for_it_while_it_is_connected(migrated_dsn, tmp_path, old_and_new):
    async with pool_of(migrated_dsn, tmp_path) as pool:
        pool.worker()
        new = await pool.runner("new", ROTA_FFMPEG=old_and_new[1])
        await pool.app.enqueue("plain", {"argv": TONE, "until": "go"})
        await pool.is_open_on("new")
        await pool.runner("old", ROTA_FFMPEG=old_and_new[0])
        await pool.runner("also-old", ROTA_FFMPEG=old_and_new[0])
        cases = [("plain", {}, 3), ("plain", {}, 1), ("in_step", {}, 3), ("plain", {"check": False}, 3)]
        jobs = [await pool.app.enqueue(task, {"argv": NEW, **more}, max_tries=tries) for task, more, tries in cases]
        await pool.until("count(*) = 4 FROM rota.session_callers WHERE state = 'queued' AND refusing_builds <> '{}'")
        (pool.fabric.folder / "go").touch()
        for job in jobs:
            assert await pool.result(job) == 1
            runners, credits = await pool.sessions(job)
            assert runners[1:] == ["new"] and credits == 1

        await pool.app.enqueue("plain", {"argv": NEW, "until": "never", "label": "new"})
        await pool.until("free_slots = 0 FROM rota.connected_runners WHERE runner_id = 'pool:new'")
        job = await pool.app.enqueue("plain", {"argv": NEW})
        await pool.until("count(*) = 1 FROM rota.session_callers WHERE state = 'queued' AND refusing_builds <> '{}'")
        new.signal(signal.SIGTERM)
        await pool.until("count(stopped_at) = 1 FROM rota.runner_connections WHERE gateway_instance = ''")
        assert (await pool.app.status(job)).state != "failed", "the runner may be restarting"
        await pool.database.fetch("UPDATE rota.runner_connections SET stopped_at = stopped_at - interval '1 minute'")
        with pytest.raises(rota.JobFailed, match="ProgramFailed"):
            await pool.result(job)
        assert await pool.database.fetch("SELECT FROM rota.failing_machines") == []


@pytest.mark.ci
async def test_a_hang_counts_however_it_is_ended_but_a_deployment_does_not(migrated_dsn, tmp_path):
    async with pool_of(migrated_dsn, tmp_path) as pool:
        worker = pool.worker()
        hanging = scripted_ffmpeg(tmp_path / "bin", 'case "$*" in *sine*) exec /bin/sleep 600;; esac')
        await pool.runner("hangs", ROTA_FFMPEG=hanging, ROTA_RUNNER_SLOTS="5")
        cases = [
            ("timed", {}),
            ("leased", {}),
            ("timed_step", {}),
            ("plain", {"timeout_s": 5}),
            ("plain", {"op_timeout_s": 5}),
        ]
        jobs = [await pool.app.enqueue(task, {"argv": TONE, **options}) for task, options in cases]
        await pool.until("count(accepted_at) = 5 FROM rota.runner_jobs")
        await pool.runner("good", ROTA_RUNNER_SLOTS="5")
        for job in jobs:
            await pool.result(job)
        await pool.until("count(DISTINCT work) = 5 FROM rota.machine_failures WHERE blamed")
        await pool.until("count(*) = 1 FROM rota.failing_machines WHERE resting_since IS NOT NULL")

        slow = ["-re", "-f", "lavfi", "-i", "anullsrc", "-t", "600", "-f", "null", "-"]
        job = await pool.app.enqueue("plain", {"argv": slow})
        await pool.until("count(progress) = 1 FROM rota.open_jobs WHERE place <> 'worker'")
        worker.signal(signal.SIGTERM)
        pool.worker()
        await pool.until(f"count(accepted_at) = 2 FROM rota.runner_jobs WHERE execution_id = '{job.id}'")
        assert await pool.database.fetch("SELECT FROM rota.failing_machines WHERE machine = 'pool:good'") == []
