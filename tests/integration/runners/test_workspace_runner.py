"""`rota runner run` with and without a container runtime, against a scripted and a real gateway."""

# ruff: noqa: F811 - the imported fixtures

import asyncio
import contextlib
import json
import signal
from pathlib import Path

import pytest

import rota
from rota.runners.client.io.http import GatewayClient
from rota.runners.codes import JobType
from rota.runners.gateway.io.devices import Devices
from tests.integration.programs import ROTA, nothing_runs, running
from tests.integration.runners.runner_fabric import TOKEN, fabric_of
from tests.integration.runners.stand_in_gateway import stand_in
from tests.integration.runners.test_runner_command import JOB, environ, welcomed
from tests.integration.runners.test_runner_tools import PROGRAM
from tests.integration.runners.test_workspace_commands import first_process_around, long_sleep, processes_with, until
from tests.integration.runners.workspace_ops import LIMIT_S
from tests.workspace_image import environ_for, runtime_environ  # noqa: F401

pytestmark = pytest.mark.ci

WORKSPACE = "remotion.workspace-session"
FIXTURES = Path(__file__).parents[2] / "protocol" / "fixtures" / "runners"


def runner(folder, gateway, **more):
    variables = environ(folder, gateway, ROTA_RUNNER_CREDENTIAL="secret", **more)
    return running([*ROTA, "runner", "run", "--pool"], folder=folder, environ=variables)


@contextlib.asynccontextmanager
async def pool_of_one(dsn, folder, **more):
    """Yields an engine, the only runner of a real gateway, and a client of that gateway."""
    variables = await asyncio.to_thread(environ_for, "podman") | more
    with fabric_of(dsn, folder) as fabric:
        client = GatewayClient(fabric.settings.gateway_url, token=TOKEN)
        async with rota.App(settings=fabric.settings) as app, contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(client.close)
            yield app, await fabric.pool_runner(Devices(await app._database()), **variables), client


def golden(name):
    return json.loads((FIXTURES / f"{name}.json").read_text())["payload"]


def shape(value):
    if isinstance(value, dict):
        return {name: shape(item) for name, item in value.items()}
    return shape(value[0]) if isinstance(value, list) else type(value)


@pytest.mark.soak
async def test_a_runner_answers_the_golden_requests_and_removes_a_cancelled_workspace(tmp_path, runtime_environ):
    async with stand_in() as gateway:
        with runner(tmp_path, gateway, **runtime_environ, ROTA_FFMPEG=str(tmp_path / "no-ffmpeg")) as program:
            connection = await welcomed(gateway)
            offered = connection.hello["payload"]["capabilities"]
            assert WORKSPACE in offered["jobTypes"] and offered["containerMode"] in ("rootful", "rootless", "vm")
            assert offered["container"] == runtime_environ["ROTA_RUNNER_CONTAINER"]
            assert offered["runtimeImageDigest"] == runtime_environ["ROTA_RUNNER_IMAGE"]
            assert (await connection.assign(JOB, job_type=WORKSPACE, spec={"executionId": "e"}))["type"] == "accept"

            async def write(path, content):
                return await connection.op(JOB, "writeFile", {"path": path, "content": content, "encoding": "utf8"})

            sleep = long_sleep()
            scripts = {"build": "true", "render": "echo video > main.mp4; true", "lint": sleep}
            digest = (await write("package.json", json.dumps({"scripts": scripts})))["result"]["sha256"]
            gateway.objects["in"] = json.dumps({"scripts": scripts}).encode()
            store = f"http://127.0.0.1:{gateway.port}/objects"
            own = {
                "render": {"putUrl": f"{store}/out"},
                "hydrate": {"manifest": [{"path": "copy", "sha256": digest, "url": f"{store}/in"}]},
            }
            for op in ("writeFile", "readFile", "listFiles", "deletePath", "exec", "status", "render", "hydrate"):
                reply = await connection.op(JOB, op, golden(f"op.request.{op}")["args"] | own.get(op, {}))
                for extension in ("outputTail", "changed"):
                    reply["result"].pop(extension, None)
                assert shape(reply) == shape(golden(f"op.response.{op}")), reply
                if op == "listFiles":
                    assert all(
                        entry in reply["result"]["entries"]
                        for entry in golden("op.response.listFiles")["result"]["entries"]
                    )
            assert gateway.objects["out"] == b"video\n"

            await connection.ask(JOB, "exec", {"command": "npm", "args": ["run", "lint"], "timeoutSec": 60}, op_id="x")
            await until(lambda: processes_with(sleep))
            container = first_process_around(processes_with(sleep)[0])
            await connection.send("cancel", {"reason": "user", "graceSec": 10}, job=JOB)
            assert (await connection.expect("complete"))["payload"]["outcome"] == "cancelled"
            assert not processes_with(sleep) and not container.is_running()
            await until(lambda: not list(tmp_path.glob("state/scratch/*/*/files")))
            program.signal(signal.SIGTERM)
            assert await asyncio.to_thread(program.status) == 0
            assert runtime_environ["ROTA_RUNNER_IMAGE"] in program.out
        nothing_runs(tmp_path)


async def test_a_broken_ffmpeg_withdraws_only_the_media_job_types(migrated_dsn, tmp_path):
    for name in ("ffmpeg", "ffprobe"):
        (tmp_path / name).write_text(PROGRAM)
        (tmp_path / name).chmod(0o755)
    native = {"ROTA_FFMPEG": str(tmp_path), "ROTA_RUNNER_FFMPEG_MODE": "native"}
    async with pool_of_one(migrated_dsn, tmp_path / "fabric", **native) as (app, program, gateway):

        async def offers(job_types):
            async with asyncio.timeout(LIMIT_S):
                while [set(found["jobTypes"]) for found in (await gateway.runners())["runners"]] != [job_types]:
                    await asyncio.sleep(0.05)

        await offers(set(JobType))
        (tmp_path / "ffmpeg").rename(tmp_path / "elsewhere")
        await offers({WORKSPACE})
        assert "no new media jobs" in await asyncio.to_thread(program.says, "ffmpeg unavailable")
        async with app.workspace(project="p", target="CloudPool") as workspace:
            assert (await workspace.status()).ready
        (tmp_path / "elsewhere").rename(tmp_path / "ffmpeg")
        await offers(set(JobType))


async def test_a_command_that_overfills_a_written_file_costs_only_its_own_session(migrated_dsn, tmp_path):
    limits = {"ROTA_RUNNER_QUOTA_MIB": "64", "ROTA_RUNNER_SLOTS": "2"}
    async with (
        pool_of_one(migrated_dsn, tmp_path, **limits) as (app, _, _),
        app.workspace(project="p", target="CloudPool") as larger,
        app.workspace(project="p", target="CloudPool") as workspace,
    ):
        await larger.write("kept", bytes(36 << 20))
        await workspace.write("log", "written")
        await workspace.write("package.json", json.dumps({"scripts": {"build": "head -c 32M /dev/zero >> log"}}))
        with pytest.raises(rota.OpFailed, match=r"not restored: 'log'.*its session ends"):
            await workspace.exec("npm run build")
        assert await workspace.read("log") == b"written"
        await larger.write("more", "fits")
        assert (len(workspace.recoveries), len(larger.recoveries)) == (1, 0)


@pytest.mark.soak
async def test_a_nul_character_reaches_the_runner_in_content_and_in_an_argument(migrated_dsn, tmp_path):
    async with (
        pool_of_one(migrated_dsn, tmp_path) as (app, _, _),
        app.workspace(project="p", target="CloudPool") as workspace,
    ):
        content = "subtitles".encode("utf-16-le")
        await workspace.write("utf-16.srt", content)
        assert await workspace.read("utf-16.srt") == content
        with pytest.raises(rota.OpFailed, match="NUL character"):
            await workspace.exec("npx", ["remotion", "still", "a\0b"])


async def test_a_runner_without_a_runtime_rejects_workspaces_and_says_why_if_one_was_wanted(tmp_path):
    async with stand_in() as gateway:
        for more, explained in [({}, False), ({"ROTA_RUNNER_CONTAINER": "bubblewrap"}, True)]:
            with runner(tmp_path, gateway, **more) as program:
                connection = await welcomed(gateway)
                offered = connection.hello["payload"]["capabilities"]
                assert (offered["container"], offered["runtimeImageDigest"]) == ("none", None)
                assert WORKSPACE not in offered["jobTypes"] and "containerMode" not in offered
                rejected = await connection.assign(JOB, job_type=WORKSPACE)
                assert rejected["payload"]["reason"] == "no_container_runtime"
                program.signal(signal.SIGTERM)
                assert await asyncio.to_thread(program.status) == 0
                assert ("rota runner build-image" in program.out + program.err) == explained
