"""A timeout pauses while its job or step does nothing but wait for an exec server or a runner."""

import time
from pathlib import Path

import pytest

from tests.integration.programs import until
from tests.integration.runners.local_apps import local_environ
from tests.integration.sites import Site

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
def test_only_the_jobs_that_do_other_work_time_out(migrated_dsn, tmp_path, machine):
    with Site(tmp_path / "site", migrated_dsn, {"MACHINE": machine, "ROTA_TIMEOUT_GRACE_S": "0.5"}) as site:
        site.write(HOLDERS, header=PROGRAM.read_text())
        only_wait, also_work = (site.run(f"print(*{name})").split() for name in ("ONLY_WAIT", "ALSO_WORK"))
        environ = exec_environ(site) if machine == "exec" else local_environ(site.folder, ROTA_LOCAL_SLOTS="1")
        site.worker("--alone", "--concurrency", "50", **environ)
        site.sql("SELECT rota.enqueue(%s)", f"hold_{machine}")
        until((site.folder / "held").exists, "the only slot is taken")

        for kind in [*only_wait, *also_work, "hangs_after_its_wait"]:
            site.sql("SELECT rota.enqueue(%s, max_tries => 1)", kind)
        until(lambda: all((site.folder / f"{kind}.started").exists() for kind in only_wait), "all tasks wait")
        time.sleep(BUSY_S)
        site.wait_until(f"count(*) >= {len(also_work)} FROM rota.jobs WHERE state = 'failed'")
        (site.folder / "free").touch()

        site.outcomes()
        errors = dict(site.sql("SELECT kind, last_error FROM rota.jobs WHERE state <> 'done'"))
        assert errors.keys() == {*also_work, "hangs_after_its_wait"}, errors
        assert all("timeout" in error.lower() for error in errors.values()), errors
