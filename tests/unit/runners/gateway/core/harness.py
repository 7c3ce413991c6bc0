"""Drives the gateway's state machine in tests, with a manual clock and shortcuts for common event sequences."""

from dataclasses import replace
from random import Random
from typing import Any

import msgspec

from rota.runners import messages
from rota.runners.frames import Frame
from rota.runners.gateway.core import events
from rota.runners.gateway.core.admission import Rules
from rota.runners.gateway.core.events import Identity, Job, Lease
from rota.runners.gateway.core.machine import Gateway
from rota.runners.messages import Held, Limits, Requires
from rota.runners.token import TokenKeys

WALL = 1_800_000_000.0
KEYS = TokenKeys([b"k" * 32])
JOB, OTHER = "0197c7a0-0000-7000-8000-0000000000a1", "0197c7a0-0000-7000-8000-0000000000a2"
SESSION = "0197c7a0-0000-7000-8000-0000000000c1"
POOL = Identity("worker-1", "CloudPool", None)
DESKTOP = Identity("device-1", "Desktop", "org-1")
CAPABILITIES = messages.Capabilities(
    protocol_version="1.0",
    agent_version="1.2.0",
    os="linux",
    arch="amd64",
    slots=2,
    container="none",
    runtime_image_digest=None,
    ffmpeg_version="8.0",
    fontset_version="1",
    job_types=("video.compile",),
    max_output_bytes=1000,
)


def job_of(job_id: str = JOB, epoch: int = 1, **options: Any) -> Job:
    job = Job(
        Lease(job_id, epoch),
        SESSION[:-2] + job_id[-2:],
        "org-1",
        "CloudPool",
        "video.compile",
        1,
        600,
        Limits(max_output_bytes=1000, idle_timeout_sec=120),
        Requires(),
        {"executionId": "e"},
    )
    return replace(job, **options)


class Harness:
    """A `Gateway` with a clock. Call it with an event; `commands` holds the latest output.

    The `at` argument of its methods is a connection number.
    """

    def __init__(self, **rules: Any) -> None:
        self.core = Gateway(Rules("gateway-0", **rules), KEYS, Random(1))
        self.now = 0.0
        self.commands: list[Any] = []

    def __call__(self, event: Any) -> list[Any]:
        self.commands = self.core.handle(event, self.now, WALL + self.now)
        return self.commands

    def receive(
        self, message: Any, *, job_id: str | None = None, session_id: str | None = None, at: int = 1
    ) -> list[Any]:
        return self(events.Received(at, Frame("m", message, job_id, session_id)))

    def wait(self, seconds: float) -> list[Any]:
        """Advances the clock, posting every tick that is due, and returns the resulting commands."""
        until, commands = self.now + seconds, []
        while (at := self.core.next_at()) is not None and at <= until:
            self.now = max(self.now, at)
            commands += self(events.Tick())
        self.now, self.commands = until, commands
        return commands

    def hello(self, at: int = 1, *, running: tuple[Held, ...] = (), **changes: Any) -> list[Any]:
        self(events.Opened(at, "gateway.invalid"))
        auth = messages.PoolAuth(credential="secret", worker_name="worker-1")
        capabilities = msgspec.structs.replace(CAPABILITIES, **changes)
        return self.receive(
            messages.Hello(protocol_version="1.0", auth=auth, capabilities=capabilities, running=running or None), at=at
        )

    def connect(self, at: int = 1, identity: Identity = POOL, **changes: Any) -> list[Any]:
        self.hello(at, **changes)
        return self(events.Verified(at, identity))

    def offer(self, job: Job | None = None, at: int = 1) -> str:
        """Offers a job to a runner and returns its token."""
        self.receive(messages.Ready(free_slots=1), at=at)
        commands = self(events.Claimed(at, (job or job_of(),)))
        return str(messages_of(commands)[0].job_token)

    def run(self, job: Job | None = None) -> dict[str, Any]:
        """Offers a job and accepts it. Returns the epoch and token for later messages."""
        token = self.offer(job)
        proof = {"lease_epoch": 1, "job_token": token}
        self.receive(messages.Accept(**proof), job_id=JOB)
        return proof

    def request_op(
        self, request_id: int = 1, op_id: str | None = "op-1", op: str = "stat", timeout_s: int | None = 30
    ) -> list[Any]:
        return self(events.OpRequested(request_id, SESSION[:-2] + "a1", op_id, op, {"path": "a"}, timeout_s))

    def answer(self, proof: dict[str, Any], op_id: str = "op-1", **options: Any) -> list[Any]:
        fields = {"ok": True, "result": {"x": 1}, **options}
        response = messages.OpResponse(op_id=op_id, **proof, **fields)
        return self.receive(response, job_id=JOB, session_id=SESSION[:-2] + "a1")


def messages_of(commands: list[Any]) -> list[Any]:
    return [command.frame.message for command in commands if isinstance(command, events.Send)]


def of(kind: type, commands: list[Any]) -> list[Any]:
    return [command for command in commands if isinstance(command, kind)]


def closes(commands: list[Any]) -> list[int]:
    return [int(command.code) for command in of(events.Close, commands)]


MINE = (Held(job_id=JOB, lease_epoch=1),)
HEARTBEAT = messages.RunnerHeartbeat(free_slots=0, running=MINE)


def with_session(idle_s=1800):
    """Returns a gateway whose runner has accepted a long job, and the epoch and token for its messages."""
    gateway = Harness()
    gateway.connect()
    return gateway, gateway.run(job_of(timeout_s=14_400, limits=Limits(max_output_bytes=1, idle_timeout_sec=idle_s)))
