"""Workspaces whose engines and runners are of different releases, with a real gateway and containers."""

import json
import signal
from contextlib import contextmanager
from itertools import permutations

import pytest

from bench.upgrade.deployment import LAST_RELEASE
from rota.io.net.loopback import free_port
from tests.compat.deployment import CURRENT, Deployment, each_release, environ_of, upgrade, use_release
from tests.integration.programs import ROTA, run
from tests.integration.runners.local_apps import local_environ
from tests.workspace_image import environ_for

pytestmark = pytest.mark.soak

ENGINE = """
import asyncio, json, sys
import rota

async def main(execution_id, *scripts):
    async with rota.App().workspace(execution_id=execution_id, keep_journal=True) as ws:
        for script in scripts:
            await ws.write("package.json", json.dumps({"scripts": {"build": script}}))
            await ws.exec("npm run build", check=True)
        return {entry.path: entry.bytes for entry in await ws.list() if entry.path.startswith("out/")}

print(json.dumps(asyncio.run(main(*sys.argv[1:]))))
"""
BUILDS = (
    "mkdir out; head -c 5M /dev/zero >out/large; head -c 300K /dev/zero >out/packed",
    "echo >out/old; echo >out/small",
    "rm out/old; ln out/small out/twin",
)
BUILT = {"out/large": 5 << 20, "out/packed": 300 << 10, "out/small": 1, "out/twin": 1}


@contextmanager
def serving(site, runner):
    """Runs a gateway of the site's release, and a runner."""
    gateway = site.start_gateway(free_port())
    credential = site.json("runner", "credential")["credential"]
    environ = environ_for("podman") | environ_of(runner) | {"ROTA_RUNNER_CREDENTIAL": credential}
    process = site.start("pool", "runner", "run", "--pool", **environ)
    try:
        yield
    finally:
        for program in (process, gateway):
            program.signal(signal.SIGTERM)  # A runner then removes its containers.
            program.status()


def open_workspace(site, engine, execution_id, *scripts):
    """Runs one block on an engine of some release, and returns the files in `out`."""
    argv = [ROTA[0], "-c", ENGINE, execution_id, *scripts]
    done = run(argv, folder=site.folder, environ=site.environ | environ_of(engine))
    assert done.status == 0, done.err
    return json.loads(done.out)


@each_release(since="0.3.0")
def test_the_journal_of_a_release_is_restored_whole_and_continued(dsn, tmp_path, release):
    with Deployment(tmp_path / "site", dsn) as site:
        use_release(site, release)
        site.json("migrate", "up")
        with serving(site, release):
            assert open_workspace(site, release, "old", *BUILDS) == BUILT
        upgrade(site)
        with serving(site, CURRENT):
            assert open_workspace(site, CURRENT, "old") == BUILT
            assert open_workspace(site, CURRENT, "old", "touch out/more") == BUILT | {"out/more": 0}
            assert open_workspace(site, CURRENT, "old") == BUILT | {"out/more": 0}


@pytest.mark.parametrize("runner", [LAST_RELEASE, CURRENT])
def test_the_last_release_and_this_one_restore_each_others_journals(migrated_dsn, tmp_path, runner):
    with Deployment(tmp_path / "site", migrated_dsn) as site, serving(site, runner):
        for writer, reader in permutations([LAST_RELEASE, CURRENT]):
            assert open_workspace(site, writer, writer, *BUILDS) == BUILT
            assert open_workspace(site, reader, writer) == BUILT


STUDIO = """
    import json

    @app.task(fleet_limit=10)
    async def review(script: str):
        ctx = rota.current()

        async def build() -> None:
            async with ctx.workspace() as ws:
                await ws.write("package.json", json.dumps({"scripts": {"build": script}}))
                if script:
                    await ws.exec("npm run build", check=True)

        await ctx.step("build", build)
        await ctx.wait("approval")
        async with ctx.workspace() as ws:
            return [os.environ["RELEASE"], "built" in [entry.path for entry in await ws.list(depth=1)]]
"""


def test_a_worker_of_the_last_release_continues_a_workspace(site_of):
    site = site_of(CURRENT)

    def start(release):
        environ = local_environ(site.folder) | environ_for("bubblewrap") | environ_of(release)
        return site.worker(RELEASE=release, ROTA_POLL_S="0.2", **environ)

    site.write(STUDIO)
    site.run("review.enqueue('touch built'); review.enqueue('')")
    new = start(CURRENT)
    site.wait_until("count(*) = 2 FROM rota.open_jobs WHERE state = 'queued' AND lease_epoch > 0 AND run_after > now()")
    new.signal(signal.SIGTERM)
    new.status()
    built, written = (str(job) for (job,) in site.sql("SELECT id FROM rota.jobs ORDER BY id"))
    for job in (built, written):
        site.run(f"app.sync.signal({job!r}, 'approval')")

    start(LAST_RELEASE)
    assert site.outcomes() == [("done", [LAST_RELEASE, True]), ("done", [LAST_RELEASE, False])]
