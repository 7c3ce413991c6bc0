"""`rota dev --compute` runs commands, sessions and workspaces without any setting."""

import json
import shutil
import signal

import pytest

from tests.integration.cli.test_dev_reload import result_of
from tests.integration.rota_calls import folder, rota
from tests.workspace_image import environ_for

pytestmark = pytest.mark.ci

__all__ = ["folder", "rota"]  # fixtures

PROGRAM = """
import asyncio, json
import rota

app = rota.App()

@app.job(max_tries=1)
async def media(ctx):
    async with ctx.session("video.compile") as session:
        await session.ffmpeg(["-f", "lavfi", "-i", "sine=d=0.1", "a.wav"])
        await session.publish("a.wav", to="a.wav")
    return int((await ctx.run("count", input=b"four")).output)

@app.job(max_tries=1)
async def build(ctx):
    reports, halfway = [], asyncio.Event()

    def watch(report):
        reports.append(report)
        if report.fraction == 0.5:
            halfway.set()
        raise ValueError("this does not fail the command")

    async def work():
        async with ctx.workspace(on_progress=watch) as ws:
            scripts = {"lint": "printf clean", "render": "echo 1/2 >&2; sleep 3600; true"}
            await ws.write("package.json", json.dumps({"scripts": scripts}))
            await ws.exec("npm run lint", check=True)
            rendering = asyncio.create_task(ws.render("Main"))
            await halfway.wait()
            rendering.cancel()
            await asyncio.wait([rendering])
        return [[report.op, line] for report in reports for line in report.lines if line[0] != ">"]

    return await ctx.step("work", work)
"""


def enqueue(rota, psql, kind):
    return psql(rota.dsn, f"SELECT id FROM rota.enqueue('{kind}', tenant => 'acme')")


@pytest.mark.soak
def test_output_reaches_the_handler_and_the_log_while_the_command_runs(rota, psql):
    (rota.folder / "shop.py").write_text(PROGRAM)
    with rota.start("dev", "shop:app", "--compute", "--no-console", environ=environ_for("bubblewrap")) as dev:
        dev.says("worker started")
        job = enqueue(rota, psql, "build")
        assert result_of(psql, rota.dsn, job) == "done|1|" + json.dumps([["exec", "clean"], ["render", "1/2"]])
        dev.signal(signal.SIGINT)
        assert dev.status() == 0
    log = rota("jobs", "show", job, "--logs").out
    assert (log.count("exec: clean"), log.count("render: 1/2")) == (1, 1)


def test_without_a_sandbox_only_workspaces_wait_and_say_why(rota, psql, tmp_path):
    (rota.folder / "shop.py").write_text(PROGRAM)
    for program in filter(shutil.which, ("wc", "ffmpeg", "ffprobe", "ldd")):
        (tmp_path / program).symlink_to(shutil.which(program))
    environ = {"PATH": str(tmp_path), "ROTA_RUNNER_IMAGE_STORE": str(tmp_path / "images"), "ROTA_STOP_GRACE_S": "0"}
    with rota.start("dev", "shop:app", "--compute", "--no-console", environ=environ) as dev:
        assert "ctx.workspace is unavailable: Workspaces need a sandbox" in dev.says("worker started")
        enqueue(rota, psql, "build")
        assert result_of(psql, rota.dsn, enqueue(rota, psql, "media")) == "done|1|4"
        assert rota("--env-file", ".rota-compute/env", "objects", "get", "a.wav", "copy.wav").status == 0
        assert (rota.folder / "copy.wav").read_bytes().startswith(b"RIFF")
        dev.says("A pool runner is connected, but it has no container runtime")
        dev.signal(signal.SIGTERM)
        assert dev.status() == 0
