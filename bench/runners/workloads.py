"""The `op` and `assign` workloads and their baselines.

Each measurement runs in a single event loop: the engine (the gateway's client), the gateway and the runner, or their
counterparts in the baseline.
"""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from itertools import count
from typing import Any
from uuid import uuid4

import aiohttp
import asyncpg
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route, WebSocketRoute
from starlette.websockets import WebSocket
from websockets.asyncio.client import ClientConnection, connect

from bench.report import Sample, quantile
from rota.io.net.server import HttpServer, ListenAddress
from rota.io.net.websocket_server import QuietWebSocket
from rota.io.postgres.database import Target
from rota.io.postgres.migrate import up
from rota.runners.client.io.http import GatewayClient
from rota.runners.gateway.io.main import Replica
from rota.settings import Settings

TOKEN = "a token of the bench"
SLOTS = 100
ASSIGN_TIMEOUT_S = 60.0
CAPABILITIES = {
    "protocolVersion": "1.0",
    "agentVersion": "1.0.0",
    "os": "linux",
    "arch": "amd64",
    "slots": SLOTS,
    "container": "none",
    "runtimeImageDigest": None,
    "ffmpegVersion": "8.0",
    "fontsetVersion": "1",
    "jobTypes": ["video.compile"],
    "maxOutputBytes": 8 * 2**30,
}
STAT_RESULT = {"exists": True, "bytes": 1}


class Runner:
    """A runner that immediately accepts every job and answers every op.

    Args:
        socket: The connection to the gateway.
        keep_jobs: If true, jobs stay running. Otherwise each job is completed as soon as it is accepted.
    """

    def __init__(self, socket: ClientConnection, *, keep_jobs: bool) -> None:
        self._socket = socket
        self._keep_jobs = keep_jobs
        self._assigned: dict[str, asyncio.Future[float]] = {}

    async def assigned(self, job_id: str) -> float:
        """Waits until the job is assigned and returns the time of the assignment."""
        return await self._assigned.setdefault(job_id, asyncio.get_running_loop().create_future())

    async def send(self, kind: str, payload: dict[str, Any], **envelope: Any) -> None:
        frame = {"v": 1, "type": kind, "id": str(uuid4()), "payload": payload, **envelope}
        await self._socket.send(json.dumps(frame))

    async def run(self, credential: str, welcomed: asyncio.Event) -> None:
        auth = {"kind": "pool", "credential": credential, "workerName": "bench"}
        await self.send("hello", {"protocolVersion": "1.0", "auth": auth, "capabilities": CAPABILITIES})
        lease_fields: dict[str, dict[str, Any]] = {}
        async for text in self._socket:
            message = json.loads(text)
            payload, job_id = message["payload"], message.get("jobId")
            match message["type"]:
                case "welcome":
                    await self.send("ready", {"freeSlots": SLOTS})
                    welcomed.set()
                case "assign":
                    assigned_at = self._assigned.setdefault(job_id, asyncio.get_running_loop().create_future())
                    assigned_at.set_result(time.perf_counter())
                    lease_fields[job_id] = {"leaseEpoch": payload["leaseEpoch"], "jobToken": payload["jobToken"]}
                    await self.send("accept", lease_fields[job_id], jobId=job_id)
                    if not self._keep_jobs:
                        await self.send("complete", {**lease_fields.pop(job_id), "outcome": "succeeded"}, jobId=job_id)
                        await self.send("ready", {"freeSlots": SLOTS})
                case "op.request":
                    answer = {**lease_fields[job_id], "opId": payload["opId"], "ok": True, "result": STAT_RESULT}
                    await self.send("op.response", answer, jobId=job_id, sessionId=message["sessionId"])


@asynccontextmanager
async def gateway_with_runner(dsn: str, *, keep_jobs: bool) -> AsyncIterator[tuple[GatewayClient, Runner]]:
    """Starts a gateway, and yields a client of its internal API and a connected runner."""
    await up(Target(dsn))
    settings = Settings(gateway_port=0, gateway_token=TOKEN, gateway_key="a key of the bench that is long enough")
    replica = Replica(settings, Target(dsn), instance="bench")
    await replica.start()
    client = GatewayClient(replica.server.serving.address, token=TOKEN)
    try:
        credential = str(await replica.driver.devices.new_credential())
        url = replica.server.serving.address.replace("http", "ws", 1) + "/v1/connect"
        async with connect(url, subprotocols=["reelbolt.runner.v1"], proxy=None) as socket:
            runner, welcomed = Runner(socket, keep_jobs=keep_jobs), asyncio.Event()
            task = asyncio.create_task(runner.run(credential, welcomed))
            await asyncio.wait_for(welcomed.wait(), 30)
            try:
                yield client, runner
            finally:
                task.cancel()
                await asyncio.wait({task})
    finally:
        await client.close()
        await replica.stop()


async def _create(client: GatewayClient) -> str:
    body = {"target": "CloudPool", "orgId": "bench", "jobType": "video.compile", "executionId": str(uuid4())}
    return (await client.create(body)).job_id


async def _session(client: GatewayClient, job_id: str) -> str:
    while True:
        session_id = (await client.job(job_id)).open_session
        if session_id is not None:
            return session_id
        await asyncio.sleep(0.01)


async def _p50_ms(times: int, work: Callable[[], Awaitable[float]]) -> float:
    for _ in range(max(1, times // 10)):
        await work()
    return quantile([await work() for _ in range(times)], 0.5) * 1000


async def ops(dsn: str, times: int) -> list[Sample]:
    """Measures the latency of one op, from the engine's call to the response."""
    async with gateway_with_runner(dsn, keep_jobs=True) as (client, _):
        session_id = await _session(client, await _create(client))
        numbers = count()

        async def timed_call() -> float:
            started_at = time.perf_counter()
            args = {"path": "in.mp4"}
            await client.op(session_id, op_id=f"op-{next(numbers)}", op="stat", args=args, timeout_s=30)
            return time.perf_counter() - started_at

        return [Sample("op.rota", await _p50_ms(times, timed_call))]


async def echoes(times: int) -> list[Sample]:
    """The baseline for ops: an HTTP request relayed over a WebSocket and echoed back, on the same stack."""
    sockets: list[WebSocket] = []
    answers: asyncio.Queue[str] = asyncio.Queue()
    connected = asyncio.Event()

    async def relay(request: Request) -> Response:
        await sockets[0].send_text((await request.body()).decode())
        return Response(await answers.get(), media_type="application/json")

    async def hold(websocket: WebSocket) -> None:
        await websocket.accept()
        sockets.append(websocket)
        connected.set()
        async for text in websocket.iter_text():
            answers.put_nowait(text)

    serving = HttpServer("The echo", ListenAddress(), ws=QuietWebSocket)
    await serving.start(Starlette(routes=[Route("/echo", relay, methods=["POST"]), WebSocketRoute("/hold", hold)]))
    body = json.dumps({"opId": "op-1", "op": "stat", "args": {"path": "in.mp4"}, "timeoutSec": 30})

    async def answer(socket: ClientConnection) -> None:
        async for text in socket:
            await socket.send(text)

    async def timed_call() -> float:
        started_at = time.perf_counter()
        async with http.post(serving.address + "/echo", data=body) as response:
            await response.read()
        return time.perf_counter() - started_at

    try:
        async with (
            connect(serving.address.replace("http", "ws", 1) + "/hold", proxy=None) as socket,
            aiohttp.ClientSession() as http,
        ):
            task = asyncio.create_task(answer(socket))
            await asyncio.wait_for(connected.wait(), 30)
            p50_ms = await _p50_ms(times, timed_call)
            task.cancel()
            await asyncio.wait({task})
            return [Sample("op.echo", p50_ms)]
    finally:
        await serving.stop()


async def assigns(dsn: str, times: int) -> list[Sample]:
    """Measures the latency from the engine's call that creates a job to the `assign` message at a free runner."""
    async with gateway_with_runner(dsn, keep_jobs=False) as (client, runner):

        async def timed_call() -> float:
            started_at = time.perf_counter()
            job_id = await _create(client)
            return await asyncio.wait_for(runner.assigned(job_id), ASSIGN_TIMEOUT_S) - started_at

        return [Sample("assign.rota", await _p50_ms(times, timed_call))]


async def notifies(dsn: str, times: int) -> list[Sample]:
    """The baseline for assignments: an INSERT and a NOTIFY on one connection, then a claim on the listening one."""
    adding, claiming = await asyncpg.connect(dsn), await asyncpg.connect(dsn)
    notifications: asyncio.Queue[None] = asyncio.Queue()
    try:
        await adding.execute("CREATE TABLE raw (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, taken boolean)")
        await claiming.add_listener("raw", lambda *_: notifications.put_nowait(None))

        async def timed_call() -> float:
            started_at = time.perf_counter()
            async with adding.transaction():
                await adding.execute("INSERT INTO raw (taken) VALUES (false)")
                await adding.execute("NOTIFY raw")
            await notifications.get()
            await claiming.fetch(
                "UPDATE raw SET taken = true WHERE id = "
                "(SELECT id FROM raw WHERE NOT taken ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id"
            )
            return time.perf_counter() - started_at

        return [Sample("assign.raw", await _p50_ms(times, timed_call))]
    finally:
        await adding.close()
        await claiming.close()
