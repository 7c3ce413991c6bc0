"""The Node runner, written only from the protocol pages, holds workspaces behind a real gateway."""

import hashlib

import pytest

import rota
from rota.runners.gateway.io.devices import Devices
from tests.integration.runners.gateways import ACME, Engine, gateway
from tests.integration.runners.minimal_runner import minimal_runner
from tests.integration.runners.runner_fabric import ORG, fabric_of
from tests.integration.runners.stand_in_gateway import stand_in

pytestmark = pytest.mark.ci

WORKSPACE = "remotion.workspace-session"
IMAGE = "sha256:" + "ab" * 32


def described(data):
    return {"bytes": len(data), "sha256": hashlib.sha256(data).hexdigest()}


async def test_it_answers_every_workspace_op_and_runs_no_code(migrated_dsn):
    async with stand_in() as store, gateway(migrated_dsn) as replica, Engine(replica) as engine:
        store.objects["logo"] = b"\x89PNG"
        objects = f"http://127.0.0.1:{store.port}/objects"
        code = await replica.driver.devices.new_code(ACME, "a desktop")
        async with minimal_runner(replica.server.serving.address, str(code), image=IMAGE):
            job = await engine.create(jobType=WORKSPACE, spec={"template": {"name": "canvas", "version": "1"}})
            session = (await engine.until(job, "Running"))["sessionId"]

            async def op(name, **args):
                """Returns the result, or the error's code."""
                status, answer = await engine.op(session, name, args)
                assert status == 200, answer
                return answer["result"] if answer["ok"] else answer["error"]["code"]

            assert await op("writeFile", path="./src/a.ts", content="é", encoding="utf8") == described("é".encode())
            assert await op("writeFile", path="../a", content="", encoding="utf8") == "invalid_path"
            assert await op("writeFile", path="b", content="!", encoding="base64") == "invalid_args"
            assert (await op("readFile", path="src/a.ts", maxBytes=2))["content"] == "w6k="
            assert await op("readFile", path="src/a.ts", maxBytes=1) == "file_too_large"
            assert await op("stage", url=f"{objects}/logo", path="src/art/logo", maxBytes=9) == described(b"\x89PNG")
            listed = (await op("listFiles", path="src", depth=1))["entries"]
            assert [(entry["path"], entry["bytes"]) for entry in listed] == [("src/a.ts", 2), ("src/art", 0)]
            await op("publish", path="src/a.ts", putUrl=f"{objects}/out", maxBytes=9, contentType="text/plain")
            assert store.objects["out"] == "é".encode()

            assert await op("exec", command="npm", args=["install"], timeoutSec=9) == "exec_not_allowed"
            assert await op("exec", command="npm", args=["run", "build"], timeoutSec=9) == "container_unavailable"
            render = {"compositionId": "Main", "args": [], "putUrl": f"{objects}/video", "outputName": "a.mp4"}
            assert await op("render", **render) == "container_unavailable"
            assert await op("status") == {"workspaceReady": False, "diskUsedBytes": 6, "openProcesses": 0}

            logo = {"url": f"{objects}/logo", "sha256": described(b"\x89PNG")["sha256"]}
            manifest = [logo | {"path": "src/art/logo"}, logo | {"path": "copy"}]
            assert await op("hydrate", manifest=manifest) == {"restored": 1, "skipped": 1}
            assert await op("hydrate", manifest=[logo | {"path": "c", "sha256": "0" * 64}]) == "stage_failed"
            assert await op("deletePath", path="src") == {"deleted": True}
            assert await op("deletePath", path="src") == {"deleted": False}
            assert [entry["path"] for entry in (await op("listFiles"))["entries"]] == ["copy"]
            assert await op("close") == {}
            await engine.until(job, "Succeeded")


@pytest.mark.soak
async def test_the_engine_rebuilds_a_workspace_on_a_second_runner(migrated_dsn, tmp_path):
    with fabric_of(migrated_dsn, tmp_path / "fabric") as fabric:
        async with rota.App(settings=fabric.settings) as app:
            devices, base = Devices(await app._database()), f"http://127.0.0.1:{fabric.port}"
            codes = [str(await devices.new_code(ORG, name)) for name in ("first", "second")]
            async with (
                minimal_runner(base, codes[0], image=IMAGE) as first,
                app.workspace(target="OrgRunner", tenant=ORG) as workspace,
            ):
                for path, content in (("src/a", "old"), ("src/a", b"\xff new"), ("tmp/b", "b")):
                    await workspace.write(path, content)
                await workspace.delete("tmp")
                first.kill()
                await first.wait()
                async with minimal_runner(base, codes[1], image=IMAGE):
                    listed = [(entry.path, entry.kind) for entry in await workspace.list()]
                    assert listed == [("src", "directory"), ("src/a", "file")]
                    assert [(rebuild.op, rebuild.files) for rebuild in workspace.recoveries] == [("listFiles", 1)]
                    async with workspace.stream("src/a") as chunks:
                        assert b"".join([chunk async for chunk in chunks]) == b"\xff new"
                    await workspace.close()
