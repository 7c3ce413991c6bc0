"""Workspaces whose engines and runners are of different releases, with a real gateway and containers."""

import json
import signal

import pytest

from rota.io.net.loopback import free_port
from tests.compat.deployment import CURRENT, Deployment
from tests.integration.programs import ROTA, run
from tests.integration.runners.local_apps import local_environ
from tests.workspace_image import environ_for

pytestmark = pytest.mark.soak

ENGINE = """
import asyncio, json, sys
import rota

async def main(execution_id, *scripts):
    # An older release cannot start on this schema, and an engine needs only the gateway.
    async with rota.App().workspace(execution_id=execution_id, keep_journal=True) as ws:
        for script in scripts:
            await ws.write("package.json", json.dumps({"scripts": {"build": script}}))
            await ws.exec("npm run build", check=True)
        return {entry.path: entry.bytes for entry in await ws.list() if entry.path.startswith("out/")}

try:
    print(json.dumps(asyncio.run(main(*sys.argv[1:]))))
except rota.JournalCorrupt:
    print('"refused"')
"""
BUILDS = (
    "mkdir out; head -c 5M /dev/zero >out/large; head -c 300K /dev/zero >out/packed",
    "echo >out/old; echo >out/small",
    "rm out/old; ln out/small out/twin",
)
BUILT = {"out/large": 5 << 20, "out/packed": 300 << 10, "out/small": 1, "out/twin": 1}


@pytest.fixture
def open_workspace(tmp_path, migrated_dsn, environ_of, runner):
    """Returns a function that runs one block on an engine of some release, and returns the files in `out`."""
    with Deployment(tmp_path / "site", migrated_dsn) as deployment:
        deployment.start_gateway(free_port())
        credential = deployment.json("runner", "credential")["credential"]
        environ = environ_for("podman") | environ_of(runner) | {"ROTA_RUNNER_CREDENTIAL": credential}
        process = deployment.start("pool", "runner", "run", "--pool", **environ)

        def block(release, execution_id, *scripts):
            argv = [ROTA[0], "-c", ENGINE, execution_id, *scripts]
            done = run(argv, folder=deployment.folder, environ=deployment.environ | environ_of(release))
            assert done.status == 0, done.err
            return json.loads(done.out)

        yield block
        process.signal(signal.SIGTERM)  # it removes its containers
        process.status()


@pytest.mark.parametrize("runner", ["0.3.0", CURRENT])
def test_each_engine_restores_a_journal_whole_or_refuses_it(open_workspace):
    assert open_workspace(CURRENT, "new", *BUILDS) == BUILT
    assert open_workspace("0.2.0", "new") == open_workspace("0.3.0", "new") == "refused"
    assert open_workspace(CURRENT, "new") == BUILT

    assert open_workspace("0.3.0", "old", *BUILDS) == BUILT
    assert open_workspace(CURRENT, "old") == open_workspace("0.3.0", "old") == BUILT
    assert open_workspace(CURRENT, "old", "touch out/more") == open_workspace(CURRENT, "old") == BUILT | {"out/more": 0}


@pytest.mark.parametrize("runner", ["0.2.0"])
def test_a_runner_that_cannot_report_changes_runs_commands(open_workspace):
    assert open_workspace(CURRENT, "new", *BUILDS) == BUILT
    assert open_workspace(CURRENT, "new") == "refused"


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


def test_a_worker_of_the_previous_release_continues_a_workspace(site, environ_of):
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

    start("0.4.0")
    assert site.outcomes() == [("done", ["0.4.0", True]), ("done", ["0.4.0", False])]
