"""Test helpers: gateways on the test's event loop, a scripted runner, and an engine that uses plain HTTP.

The runner and the engine follow docs/protocol/runners.md and use none of Rota's protocol code.
"""

import asyncio
import base64
import json
import os
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any
from uuid import uuid4

import aiohttp
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed

from rota.io.postgres.database import Target
from rota.runners.gateway.io.main import Pace, Replica
from rota.settings import Settings

TOKEN = "engine token of the tests"
KEY = "a key for job tokens that is long enough"
WAIT_S = 60.0
"""The timeout for anything that is expected to happen."""
ACME = "acme"
_instances = count(1)


class LateReplica(Replica):
    """A replica that receives database notifications only when the test delivers them."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.pending: list[str] = []

    def _on_notification(self, notification: str) -> None:
        self.pending.append(notification)

    async def wait_for_announcement(self, other: Replica) -> None:
        """Waits until a notification that a runner connected to `other` is pending."""
        name = other.driver.gateway.rules.instance
        async with asyncio.timeout(WAIT_S):
            while not any(
                notification.startswith("connected:") and name in notification for notification in self.pending
            ):
                await asyncio.sleep(0.01)

    def deliver_pending(self) -> None:
        """Delivers the pending notifications in order."""
        payloads, self.pending = self.pending, []
        for notification in payloads:
            super()._on_notification(notification)

    def reconnect_listener(self) -> None:
        """Simulates a reconnect of the LISTEN connection, which loses the pending notifications."""
        self.pending.clear()
        self._connected()


@asynccontextmanager
async def gateway(
    dsn: str,
    *,
    pace: Pace | None = None,
    clock: Callable[[], float] | None = None,
    of: type[Replica] = Replica,
    **settings: Any,
) -> AsyncIterator[Replica]:
    """Runs a replica on a free port."""
    values: dict[str, Any] = {"gateway_port": 0, "gateway_token": TOKEN, "gateway_key": KEY}
    replica = of(
        Settings(**(values | settings)),
        Target(dsn),
        instance=f"gateway-{next(_instances)}",
        pace=pace or Pace(poll_s=0.2, reap_s=0.2, tidy_s=60, revocation_check_s=60),
        clock=clock,
    )
    await replica.start()
    try:
        yield replica
    finally:
        await replica.stop()


NO_POLLING = Pace(poll_s=3600, reap_s=3600, tidy_s=3600, revocation_check_s=3600)
"""Disables the periodic tasks, so that only notifications have an effect."""


class Engine:
    """An engine that uses only HTTP, as one in another language would."""

    def __init__(self, replica: Replica, *, token: str | None = TOKEN, tls: ssl.SSLContext | None = None) -> None:
        self.base = replica.server.serving.address
        self._headers = {} if token is None else {"Authorization": f"Bearer {token}"}
        self._http = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls or True))

    async def __aenter__(self) -> "Engine":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._http.close()

    async def request(self, method: str, path: str, *, headers: Any = None, **options: Any) -> tuple[int, Any]:
        """Sends a request and returns its status and body, decoded if it is JSON."""
        async with self._http.request(
            method, self.base + path, headers=self._headers | (headers or {}), **options
        ) as answer:
            text = await answer.text()
            return answer.status, json.loads(text) if answer.content_type == "application/json" else text

    async def create(self, execution: str | None = None, **body: Any) -> dict[str, Any]:
        """Creates a job and returns it."""
        defaults = {
            "target": "OrgRunner",
            "orgId": ACME,
            "jobType": "video.compile",
            "executionId": execution or str(uuid4()),
            "stepId": "s",
            "iteration": 0,
            "purpose": "compile",
            "spec": {"mode": "Reencode"},
        }
        status, job = await self.request("POST", "/internal/v1/jobs", json=defaults | body)
        assert status == 201, job
        return dict(job)

    async def job(self, job: dict[str, Any], *, wait: str | None = None) -> dict[str, Any]:
        status, found = await self.request(
            "GET", f"/internal/v1/jobs/{job['jobId']}", params={} if wait is None else {"wait": wait}
        )
        assert status == 200, found
        return dict(found)

    async def until(self, job: dict[str, Any], state: str) -> dict[str, Any]:
        """Waits until the job is in this state and returns it."""
        async with asyncio.timeout(WAIT_S):
            while (found := await self.job(job))["state"] != state:
                await asyncio.sleep(0.02)
        return found

    async def op(self, session_id: str, op: str, args: Any = None, **body: Any) -> tuple[int, Any]:
        return await self.request(
            "POST", f"/internal/v1/sessions/{session_id}/ops", json={"op": op, "args": args or {}} | body
        )


CAPABILITIES = {
    "protocolVersion": "1.0",
    "agentVersion": "1.0.0",
    "os": "linux",
    "arch": "amd64",
    "slots": 2,
    "container": "none",
    "runtimeImageDigest": None,
    "ffmpegVersion": "8.0",
    "fontsetVersion": "2025.1",
    "jobTypes": ["video.compile", "video.analyze.extract"],
    "maxOutputBytes": 8 * 2**30,
}


@dataclass
class Device:
    """A paired device: its id and its private key."""

    device_id: str
    key: Ed25519PrivateKey

    def auth(self, *, host: str = "127.0.0.1", ahead_s: float = 0, **changes: Any) -> dict[str, Any]:
        """Returns the `auth` object for one hello."""
        ts = (datetime.now(UTC) + timedelta(seconds=ahead_s)).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        proof = {"kind": "device", "deviceId": self.device_id, "ts": ts, "nonce": b64(os.urandom(16))} | changes
        text = f"reelbolt-runner-hello-v1|{proof['deviceId']}|{proof['ts']}|{proof['nonce']}|{host}"
        return {"sig": b64(self.key.sign(text.encode()))} | proof


def b64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


async def pair(replica: Replica, engine: Engine, *, org: str = ACME) -> Device:
    """Pairs a new device over HTTP."""
    code = await replica.driver.devices.new_code(org, "a desktop")
    key = Ed25519PrivateKey.generate()
    status, paired = await engine.request(
        "POST", "/v1/pair", json={"code": str(code), "publicKey": b64(key.public_key().public_bytes_raw())}
    )
    assert status == 201, paired
    return Device(paired["deviceId"], key)


@dataclass
class Runner:
    """A runner's connection, driven by the test."""

    socket: ClientConnection
    seen: list[dict[str, Any]] = field(default_factory=list)

    async def send(self, kind: str, payload: Any = None, **envelope: Any) -> None:
        await self.socket.send(
            json.dumps({"v": 1, "type": kind, "id": str(uuid4()), "payload": payload or {}} | envelope)
        )

    async def receive(self, kind: str) -> dict[str, Any]:
        """Returns the next message of this type. Skipped messages are appended to `seen`."""
        async with asyncio.timeout(WAIT_S):
            while True:
                message = json.loads(await self.socket.recv())
                if message["type"] == kind:
                    return dict(message)
                self.seen.append(message)

    async def closed(self) -> tuple[int, str]:
        """Waits until the gateway closes the connection, and returns the code and reason."""
        async with asyncio.timeout(WAIT_S):
            while True:
                try:
                    self.seen.append(json.loads(await self.socket.recv()))
                except ConnectionClosed as closed:
                    assert closed.rcvd is not None, "it was not closed by the gateway"
                    return closed.rcvd.code, closed.rcvd.reason

    async def hello(self, auth: dict[str, Any], **changes: Any) -> None:
        capabilities = CAPABILITIES | changes.pop("capabilities", {})
        await self.send("hello", {"protocolVersion": "1.0", "auth": auth, "capabilities": capabilities} | changes)

    async def take(self, *, free: int = 1) -> dict[str, Any]:
        """Sends `ready` and accepts the next job."""
        await self.send("ready", {"freeSlots": free})
        return await self.accept()

    async def accept(self) -> dict[str, Any]:
        assign = await self.receive("assign")
        await self.of_job("accept", assign)
        return assign

    async def of_job(self, kind: str, assign: dict[str, Any], session_id: str | None = None, **payload: Any) -> None:
        proof = {"leaseEpoch": assign["payload"]["leaseEpoch"], "jobToken": assign["payload"]["jobToken"]}
        envelope = {"jobId": assign["jobId"]} | ({} if session_id is None else {"sessionId": session_id})
        await self.send(kind, proof | payload, **envelope)

    async def answer(self, assign: dict[str, Any], result: Any) -> dict[str, Any]:
        """Answers the next op."""
        request = await self.receive("op.request")
        op_id = request["payload"]["opId"]
        await self.of_job("op.response", assign, request["sessionId"], opId=op_id, ok=True, result=result)
        return request


@asynccontextmanager
async def dialled(replica: Replica, **options: Any) -> AsyncIterator[Runner]:
    """Opens a connection without sending a hello. Pass `port` to go through a proxy, and `ssl` to use TLS."""
    port = options.pop("port", None) or replica.server.serving.port
    url = f"{'wss' if options.get('ssl') else 'ws'}://{options.pop('name', '127.0.0.1')}:{port}/v1/connect"
    options = {
        "subprotocols": ["reelbolt.runner.v1"],
        "max_size": None,
        "proxy": None,
        "host": "127.0.0.1",
        "port": port,
    } | options
    async with connect(url, **options) as socket:
        yield Runner(socket)


@asynccontextmanager
async def connected(
    replica: Replica,
    auth: dict[str, Any],
    *,
    port: int | None = None,
    tls: ssl.SSLContext | None = None,
    **hello: Any,
) -> AsyncIterator[Runner]:
    """Connects a runner and waits for its welcome, which is stored in `seen[0]`."""
    async with dialled(replica, port=port, ssl=tls) as runner:
        await runner.hello(auth, **hello)
        runner.seen.append(await runner.receive("welcome"))
        yield runner
