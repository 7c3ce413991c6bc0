"""Unusual or almost valid input from engines and runners is accepted or refused at once, and never causes a hang."""

import asyncio
import io
import json
from collections.abc import AsyncIterator
from typing import Any
from uuid import uuid4

import pytest
from yarl import URL

from rota.runners.gateway.io.main import Replica
from tests.integration.runners.gateways import TOKEN, WAIT_S, Device, Engine, Runner, connected, gateway, pair


@pytest.fixture
async def replica(migrated_dsn: str) -> AsyncIterator[Replica]:
    async with gateway(migrated_dsn) as started:
        yield started


@pytest.fixture
async def engine(replica: Replica) -> AsyncIterator[Engine]:
    async with Engine(replica) as made:
        yield made


@pytest.fixture
async def device(replica: Replica, engine: Engine) -> Device:
    return await pair(replica, engine)


def job_body(**changes: Any) -> dict[str, Any]:
    return {
        "target": "OrgRunner",
        "orgId": "acme",
        "jobType": "video.compile",
        "executionId": str(uuid4()),
        "spec": {},
    } | changes


def deep(frame: Any, levels: int) -> bytes:
    """Encodes a frame or body with `"@"` replaced by lists nested `levels` deep."""
    return json.dumps(frame).replace('"@"', "[" * levels + "]" * levels).encode()


async def session_of(engine: Engine, runner: Runner) -> tuple[dict[str, Any], str]:
    job = await engine.create()
    assign = await runner.take()
    return assign, str((await engine.until(job, "Running"))["sessionId"])


async def test_a_too_deeply_nested_body_is_refused(engine: Engine) -> None:
    path = "/internal/v1/jobs"
    for levels, status in ((150, 201), (250, 400), (900, 400), (100_000, 400)):
        found, answer = await engine.request("POST", path, data=io.BytesIO(deep(job_body(spec={"a": "@"}), levels)))
        assert found == status, answer
    found, answer = await engine.request(
        "POST", f"/internal/v1/sessions/{uuid4()}/ops", data=deep({"op": "stat", "args": {"a": "@"}}, 250)
    )
    assert (found, answer["code"]) == (400, "invalid_request")


@pytest.mark.ci
async def test_a_too_deeply_nested_result_is_not_stored(engine: Engine, replica: Replica, device: Device) -> None:
    async with connected(replica, device.auth()) as runner:
        job = await engine.create()
        assign = await runner.take()
        proof = {"leaseEpoch": assign["payload"]["leaseEpoch"], "jobToken": assign["payload"]["jobToken"]}
        frame = {"v": 1, "type": "complete", "id": "1", "jobId": assign["jobId"]}
        for levels in (935, 250, 150):  # at 935 levels the gateway could decode a result but not encode it again
            payload = proof | {"outcome": "succeeded", "result": {"a": "@"}}
            await runner.socket.send(deep(frame | {"payload": payload}, levels).decode())
        found = await engine.until(job, "Succeeded")
        assert json.dumps(found["result"]).count("[") == 150


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("broken", [{"ok": True, "opId": 7}, {"ok": True}, {"ok": "yes"}, {"huge": "x" * 4_194_304}])
async def test_an_invalid_op_response_fails_the_op(
    engine: Engine, replica: Replica, device: Device, broken: dict[str, Any]
) -> None:
    async with connected(replica, device.auth()) as runner:
        assign, session = await session_of(engine, runner)
        op_task = asyncio.create_task(engine.op(session, "stat", {"path": "a"}, opId="op-1"))
        await runner.receive("op.request")
        await runner.of_job("progress", assign, stage=5)  # also invalid, but must not fail the op
        await runner.of_job("op.response", assign, session, **{"opId": "op-1", **broken})
        status, answer = await asyncio.wait_for(op_task, WAIT_S)
        code = "message_too_large" if "huge" in broken else "bad_message"
        assert (status, answer["ok"], answer["error"]["code"], answer["error"]["retryable"]) == (
            200,
            False,
            code,
            False,
        )
        # The session and the connection are still usable.
        op_task = asyncio.create_task(engine.op(session, "stat", {"path": "a"}, opId="op-2"))
        await runner.answer(assign, {"exists": False, "bytes": 0})
        assert (await op_task)[1]["ok"]


@pytest.mark.ci
async def test_names_that_a_runner_would_reject_are_refused(engine: Engine, replica: Replica, device: Device) -> None:
    for field in ("orgId", "jobType", "executionId"):
        status, answer = await engine.request("POST", "/internal/v1/jobs", json=job_body(**{field: "a\nb"}))
        assert (status, answer["code"]) == (400, "invalid_request"), field
    async with connected(replica, device.auth()) as runner:
        assign, session = await session_of(engine, runner)
        for changes in ({"opId": "a\nb"}, {"opId": "a\x7f"}, {"opId": "x" * 10_000}, {"op": "st\tat"}):
            status, answer = await engine.op(session, **({"op": "stat"} | changes))  # type: ignore[arg-type]
            assert (status, answer["code"]) == (400, "invalid_request"), changes
        op = asyncio.create_task(engine.op(session, "stat", {"path": "a"}, opId="ü💥"))
        await runner.answer(assign, {"exists": False, "bytes": 0})
        assert (await op)[1]["opId"] == "ü💥"


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
async def test_invalid_names_in_paths_are_refused(engine: Engine, method: str) -> None:
    collection = "executions" if method == "DELETE" else "organisations"
    address = URL(f"{engine.base}/internal/v1/{collection}/a%00b", encoded=True)
    path = str(address)[len(engine.base) :]
    status, answer = await engine.request(method, path, json={"disabled": True} if method == "PUT" else None)
    assert (status, answer["code"]) == (400, f"invalid_{collection[:-1]}")


@pytest.mark.ci
async def test_a_job_or_op_too_large_for_a_frame_fails_at_once(
    engine: Engine, replica: Replica, device: Device
) -> None:
    text = "x" * (4 * 1024 * 1024 - 300)
    body = io.BytesIO(json.dumps(job_body(spec={"text": text})).encode())
    status, job = await engine.request("POST", "/internal/v1/jobs", data=body)
    assert status == 201
    async with connected(replica, device.auth()) as runner:
        await runner.send("ready", {"freeSlots": 1})
        error = (await engine.until(job, "Failed"))["error"]
        assert (error["class"], error["code"], error["retryable"]) == ("input", "message_too_large", False)
        job = await engine.create()
        assign = await runner.accept()  # its slot is still free
        session = (await engine.until(job, "Running"))["sessionId"]
        content = {"op": "write", "args": {"path": "a", "content": text + "x" * 400}}
        path = f"/internal/v1/sessions/{session}/ops"
        status, answer = await engine.request("POST", path, data=io.BytesIO(json.dumps(content).encode()))
        assert (status, answer["code"]) == (413, "too_large")
        op = asyncio.create_task(engine.op(session, "stat", {"path": "a"}))
        await runner.answer(assign, {"exists": False, "bytes": 0})
        assert (await op)[0] == 200


@pytest.mark.ci
async def test_a_runner_may_write_ids_in_upper_case(engine: Engine, replica: Replica, device: Device) -> None:
    async with connected(replica, device.auth()) as runner:
        assign, session = await session_of(engine, runner)
        assign["jobId"] = assign["jobId"].upper()
        held = [{"jobId": assign["jobId"], "leaseEpoch": assign["payload"]["leaseEpoch"]}]
        await runner.send("heartbeat", {"freeSlots": 0, "running": held})
        assert [item["ok"] for item in (await runner.receive("heartbeat"))["payload"]["leases"]] == [True]
        op = asyncio.create_task(engine.op(session, "stat", {"path": "a"}))
        request = await runner.receive("op.request")
        await runner.of_job(
            "op.response", assign, request["sessionId"].upper(), opId=request["payload"]["opId"], ok=True, result={}
        )
        assert (await op)[0] == 200
    async with connected(replica, device.auth(), running=held) as runner:
        assert len(runner.seen[0]["payload"]["resumed"]) == 1
        await runner.of_job("complete", assign, outcome="succeeded")
        await engine.until({"jobId": assign["jobId"]}, "Succeeded")


async def test_the_bearer_scheme_is_required_and_case_insensitive(engine: Engine) -> None:
    for header, status in (
        (f"bearer {TOKEN}", 200),
        (f"BEARER  {TOKEN}", 200),
        (TOKEN, 401),
        (f"Basic {TOKEN}", 401),
        ("Bearer", 401),
    ):
        found, _ = await engine.request("GET", "/internal/v1/runners", headers={"Authorization": header})
        assert found == status, header
