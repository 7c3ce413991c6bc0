"""Simulates thousands of runners in one event loop. Each implements only what docs/protocol/runners.md requires.

Half of them are desktop runners, which sign each hello, and the other half are pool runners. Each accepts one job and
keeps it. A runner that loses its connection reconnects with full jitter, as Rota's agent does, and lists its job in the
new hello.
"""

import asyncio
import base64
import os
import time
from dataclasses import dataclass, field
from itertools import count
from random import Random
from typing import Any, Final

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from bench.runners.connection import Connection
from rota.runners.agent.address import redial_wait_s
from rota.runners.codes import CloseCode
from rota.runners.frames import SUBPROTOCOL
from rota.runners.handshake import encoded, signed_text
from rota.runners.messages import HEARTBEAT_S
from rota.runners.timestamps import stamp

HEARTBEAT_BUCKETS: Final = 100
"""The heartbeat interval is divided into this many buckets, and each runner sends its heartbeat in one of them."""
LEASE_S: Final = 45.0
CAPABILITIES: Final = {
    "protocolVersion": "1.0",
    "agentVersion": "1.0.0",
    "os": "linux",
    "arch": "amd64",
    "slots": 1,
    "container": "none",
    "runtimeImageDigest": None,
    "ffmpegVersion": "8.0",
    "fontsetVersion": "1",
    "jobTypes": ["video.compile"],
    "maxOutputBytes": 8 * 2**30,
}


class CrowdConfig(msgspec.Struct, rename="camel"):
    """The configuration of one process of simulated runners.

    Attributes:
        port: The gateway's port on this machine.
        first: The number of the first runner.
        runners: The number of runners.
        key: The private key that all desktop runners share, in base64.
        credential: The pool credential.
        heartbeat_s: The heartbeat interval.
    """

    port: int
    first: int
    runners: int
    key: str
    credential: str
    heartbeat_s: float = float(HEARTBEAT_S)


@dataclass(slots=True)
class CrowdStats:
    """Counters for all runners of one process.

    Attributes:
        connected: Runners that are connected and have received their welcome.
        welcomes: Welcome messages received.
        held: Jobs that the runners hold.
        heartbeats: Heartbeats sent.
        answered: Heartbeat replies received.
        refused: Connections that the gateway closed because of its rate limit.
        refused_holding: Those refusals in which the runner held a job.
        lost: Jobs that a runner held and was ordered to stop.
        dials: Connection attempts.
        slowest_heartbeat_s: The longest wait for a heartbeat reply.
        connected_at: The wall-clock time of the latest welcome.
        closed: Closed connections by close code, excluding those that the runners aborted themselves.
    """

    connected: int = 0
    welcomes: int = 0
    held: int = 0
    heartbeats: int = 0
    answered: int = 0
    refused: int = 0
    refused_holding: int = 0
    lost: int = 0
    dials: int = 0
    slowest_heartbeat_s: float = 0.0
    connected_at: float = 0.0
    closed: dict[str, int] = field(default_factory=dict)


class Frame(msgspec.Struct, rename="camel"):
    """A frame received from the gateway."""

    type: str
    payload: dict[str, Any]
    job_id: str | None = None


class Crowd:
    """The simulated runners of one process."""

    def __init__(self, config: CrowdConfig, random: Random) -> None:
        self.config = config
        self.random = random
        self.stats = CrowdStats()
        self.key = Ed25519PrivateKey.from_private_bytes(base64.b64decode(config.key))
        self.loop = asyncio.get_running_loop()
        self.ids = count(1)
        self.stopping = False
        self.dialling: set[asyncio.Task[Any]] = set()
        self.runners = [Runner(self, number) for number in range(config.first, config.first + config.runners)]
        self._heartbeat_task = asyncio.create_task(self._send_heartbeats())

    def connect_all(self, within_s: float) -> None:
        """Connects all runners, spread evenly over `within_s` seconds."""
        for index, runner in enumerate(self.runners):
            self.loop.call_later(within_s * index / len(self.runners), runner.dial)

    def abort_all(self) -> None:
        """Aborts all connections at once. The runners then reconnect automatically."""
        for runner in self.runners:
            if runner.connection is not None:
                runner.connection.abort()

    async def stop(self) -> None:
        """Stops the heartbeats and disconnects all runners for good."""
        self.stopping = True
        tasks = {self._heartbeat_task, *self.dialling}
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        self.abort_all()
        await asyncio.sleep(0)

    async def _send_heartbeats(self) -> None:
        bucket_s = self.config.heartbeat_s / HEARTBEAT_BUCKETS
        for turn in count():
            await asyncio.sleep(bucket_s)
            for runner in self.runners[turn % HEARTBEAT_BUCKETS :: HEARTBEAT_BUCKETS]:
                runner.send_heartbeat()


class Runner:
    """One simulated runner."""

    __slots__ = (
        "_crowd",
        "_number",
        "connection",
        "failures",
        "heartbeat_at",
        "held",
        "leased_at",
        "retry_after_s",
        "welcomed",
    )

    def __init__(self, crowd: Crowd, number: int) -> None:
        self._crowd = crowd
        self._number = number
        self.connection: Connection | None = None
        self.welcomed = False
        self.held: dict[str, dict[str, Any]] = {}
        self.leased_at = 0.0
        self.heartbeat_at = 0.0
        self.failures = 0
        self.retry_after_s = 0.0

    def dial(self) -> None:
        """Connects to the gateway. The hello is sent once the WebSocket is open."""
        if self._crowd.stopping:
            return
        self._crowd.stats.dials += 1
        config = self._crowd.config
        self.connection = Connection(
            f"127.0.0.1:{config.port}",
            "/v1/connect",
            SUBPROTOCOL,
            on_open=self._hello,
            on_text=self._on_text,
            on_close=self._on_close,
        )
        task = self._crowd.loop.create_task(
            self._crowd.loop.create_connection(lambda: self.connection or asyncio.Protocol(), "127.0.0.1", config.port)
        )
        self._crowd.dialling.add(task)
        task.add_done_callback(self._dialled)

    def send_heartbeat(self) -> None:
        """Sends a heartbeat that lists the jobs held."""
        if self.welcomed:
            self.heartbeat_at = self._crowd.loop.time()
            self._crowd.stats.heartbeats += 1
            self._send("heartbeat", {"freeSlots": 1 - len(self.held), "running": self._running()})

    def _dialled(self, task: asyncio.Task[Any]) -> None:
        self._crowd.dialling.discard(task)
        if not task.cancelled() and task.exception() is not None:
            self._on_close(-1)

    def _hello(self) -> None:
        hello = {"protocolVersion": "1.0", "auth": self._auth(), "capabilities": CAPABILITIES}
        if self.held:
            hello["running"] = self._running()
        self._send("hello", hello)

    def _auth(self) -> dict[str, Any]:
        if self._number % 2:
            return {"kind": "pool", "credential": self._crowd.config.credential, "workerName": f"worker-{self._number}"}
        ts, nonce, device_id = stamp(time.time()), encoded(os.urandom(16)), f"device-{self._number}"
        text = signed_text(device_id=device_id, ts=ts, nonce=nonce, host="127.0.0.1")
        sig = encoded(self._crowd.key.sign(text))
        return {"kind": "device", "deviceId": device_id, "ts": ts, "nonce": nonce, "sig": sig}

    def _running(self) -> list[dict[str, Any]]:
        return [
            {"jobId": job_id, "leaseEpoch": lease_fields["leaseEpoch"]} for job_id, lease_fields in self.held.items()
        ]

    def _send(self, kind: str, payload: dict[str, Any], **envelope: Any) -> None:
        if self.connection is not None:
            frame = {"v": 1, "type": kind, "id": f"{self._number}-{next(self._crowd.ids)}", "payload": payload}
            self.connection.send(msgspec.json.encode(frame | envelope))

    def _on_text(self, text: bytes) -> None:
        frame = msgspec.json.decode(text, type=Frame)
        payload, stats, now = frame.payload, self._crowd.stats, self._crowd.loop.time()
        match frame.type:
            case "welcome" | "hello":  # The baseline's echo server sends the hello back.
                self.welcomed, self.failures, self.leased_at = True, 0, now
                stats.connected += 1
                stats.welcomes += 1
                stats.connected_at = time.time()
                if frame.type == "welcome":
                    self._send("ready", {"freeSlots": 1 - len(self.held)})
            case "assign":
                lease_fields = {"leaseEpoch": payload["leaseEpoch"], "jobToken": payload["jobToken"]}
                self.held[frame.job_id or ""] = lease_fields
                self.leased_at = now
                stats.held += 1
                self._send("accept", lease_fields, jobId=frame.job_id)
            case "heartbeat":
                stats.answered += 1
                stats.slowest_heartbeat_s = max(stats.slowest_heartbeat_s, now - self.heartbeat_at)
                self.leased_at = self.heartbeat_at
                for lease in payload.get("leases", ()):
                    if not lease["ok"]:
                        self._give_up(lease["jobId"])
            case "cancel":
                self._give_up(frame.job_id or "")
            case "bye":
                self.retry_after_s = float(payload.get("retryAfterSec") or 0)

    def _give_up(self, job_id: str) -> None:
        if self.held.pop(job_id, None) is not None:
            self._crowd.stats.lost += 1
            self._crowd.stats.held -= 1

    def _on_close(self, code: int) -> None:
        crowd, stats = self._crowd, self._crowd.stats
        stats.connected -= self.welcomed
        stats.refused += code == CloseCode.RATE_LIMITED
        stats.refused_holding += code == CloseCode.RATE_LIMITED and bool(self.held)
        if code:
            stats.closed[str(code)] = stats.closed.get(str(code), 0) + 1
        self.connection, self.welcomed = None, False
        if crowd.stopping:
            return
        left_s = self.leased_at + LEASE_S - crowd.loop.time() if self.held else None
        wait_s = redial_wait_s(crowd.random, self.failures, retry_after_s=self.retry_after_s, lease_left_s=left_s)
        self.failures, self.retry_after_s = self.failures + 1, 0.0
        crowd.loop.call_later(wait_s, self.dial)
