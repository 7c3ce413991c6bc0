"""A timeout pauses while a call of its job or step waits for an exec server or a runner."""

import asyncio
import time
from pathlib import Path

import pytest

import rota
from tests.integration.programs import until
from tests.integration.runners.local_apps import local_environ
from tests.integration.sites import Site
from tests.integration.worker.test_worker import made_bench, working
from tests.workspace_rig import rig_in

PROGRAM = Path(__file__).with_name("machine_waits_program.py")
BUSY_S = 3.0
"""More than the tasks' timeout and its grace period."""
SERVICES = """
[waitgroups.scarce]
processes = 1
[waitgroups.plenty]
processes = 10
[services.hold]
command = ["sh", "-c", "touch {folder}/held; while [ ! -e {folder}/free ]; do sleep 0.1; done"]
waitgroup = "scarce"
[services.busy]
command = ["true"]
waitgroup = "scarce"
[services.copy]
command = ["cat"]
waitgroup = "plenty"
[services.hang]
command = ["sleep", "600"]
waitgroup = "plenty"
"""
HOLDERS = """
@app.job
async def hold_exec(ctx):
    await ctx.run("hold")

@app.job
async def hold_runner(ctx):
    async with ctx.session("video.compile"):
        Path("held").touch()
        while not Path("free").exists():
            await asyncio.sleep(0.1)

@app.job(timeout_s=TIMEOUT_S, max_tries=1)
async def hangs_after_its_wait(ctx):
    await use(ctx)
    await asyncio.sleep(600)
"""


def exec_environ(site):
    (site.folder / "exec.toml").write_text(SERVICES.format(folder=site.folder))
    address = site.folder / "address"
    site.start("execserver", "--config", "exec.toml", "--port", "0", "--address-file", str(address))
    until(lambda: address.exists() and address.read_text(), "the exec server's address")
    return {"ROTA_EXEC_ADDRESSES": address.read_text().strip()}


@pytest.mark.parametrize("machine", ["exec", pytest.param("runner", marks=pytest.mark.ci)])
def test_a_timeout_runs_only_while_none_of_its_calls_waits(migrated_dsn, tmp_path, machine):
    with Site(tmp_path / "site", migrated_dsn, {"MACHINE": machine, "ROTA_TIMEOUT_GRACE_S": "0.5"}) as site:
        site.write(HOLDERS, header=PROGRAM.read_text())
        succeed, time_out = (site.run(f"print(*{name})").split() for name in ("SUCCEED", "TIME_OUT"))
        environ = exec_environ(site) if machine == "exec" else local_environ(site.folder, ROTA_LOCAL_SLOTS="1")
        site.worker("--alone", "--concurrency", "50", **environ)
        site.sql("SELECT rota.enqueue(%s)", f"hold_{machine}")
        until((site.folder / "held").exists, "the only slot is taken")

        for kind in [*succeed, *time_out, "hangs_after_its_wait"]:
            site.sql("SELECT rota.enqueue(%s, max_tries => 1)", kind)
        until(lambda: all((site.folder / f"{kind}.started").exists() for kind in succeed), "all tasks wait")
        time.sleep(BUSY_S)
        site.wait_until(f"count(*) >= {len(time_out)} FROM rota.jobs WHERE state = 'failed'")
        (site.folder / "free").touch()

        site.outcomes()
        errors = dict(site.sql("SELECT kind, last_error FROM rota.jobs WHERE state <> 'done'"))
        assert errors.keys() == {*time_out, "hangs_after_its_wait"}, errors
        assert all("timeout" in error.lower() for error in errors.values()), errors


async def test_a_session_can_outlast_a_paused_timeout_and_a_policy_function_cannot(migrated_dsn, tmp_path):
    async with rig_in(tmp_path) as rig, made_bench(migrated_dsn) as bench:
        app, engine = bench.app, rig.process().engine
        app.use_sessions(engine)

        @app.job(timeout_s=600, max_tries=1)
        async def lifetime(ctx):
            async with ctx.session("video.compile", timeout_s=3600) as session:
                return session.channel.request.timeout_s

        async def hang(tenant):
            await asyncio.Event().wait()

        async with working(app):
            assert await app.result(await app.enqueue(lifetime), timeout_s=100) == 3600
            engine.use_policy(lambda: hang)
            with pytest.raises(rota.JobFailed, match="exceeded its timeout"):
                await app.result(await app.enqueue(lifetime, timeout_s=0.2), timeout_s=100)
