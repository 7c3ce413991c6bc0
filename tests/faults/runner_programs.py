"""Gateway and runner processes for fault tests: start, kill and suspend them, and read their logs."""

import asyncio
import json
import signal
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import psutil

from rota.io.logs.rotating import FILE_NAME
from tests.faults.together import eventually
from tests.integration.programs import Program

if TYPE_CHECKING:
    from tests.faults.runner_sites import RunnerSite

TOKEN = "engine-token-of-tests"
KEY = "a key for job tokens of the fault tests"

Place = Callable[[Sequence[str]], list[str]]
"""Wraps a command line so that it runs in a particular network namespace."""


def here(argv: Sequence[str]) -> list[str]:
    """Runs the command in the tests' own namespace."""
    return list(argv)


@dataclass
class Gateway:
    """A replica process, which can be restarted on the same port."""

    site: "RunnerSite"
    port: int
    place: Place
    names: str = "127.0.0.1"
    program: Program | None = None

    @property
    def address(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    @property
    def running(self) -> Program:
        assert self.program is not None, "it was started"
        return self.program

    async def start(self) -> None:
        """Starts the replica and waits until it listens."""
        self.program = self._launch({})
        await asyncio.to_thread(self.program.says, "gateway at")

    async def spare(self, gate: Path) -> Program:
        """Starts a standby process, which takes over the port once the file `gate` exists."""
        program = self._launch({"FAULTS_GATE": str(gate)})
        await asyncio.to_thread(program.says, "waits at the gate")
        return program

    async def promote(self, program: Program) -> None:
        """Makes a standby process the current one, and waits until it listens."""
        self.program = program
        await asyncio.to_thread(program.says, "gateway at")

    def _launch(self, more: dict[str, str]) -> Program:
        environ = {
            "ROTA_DSN": self.site.dsn,
            "ROTA_GATEWAY_TOKEN": TOKEN,
            "ROTA_GATEWAY_KEY": KEY,
            "ROTA_GATEWAY_NAMES": self.names,
            "ROTA_LOG_FORMAT": "json",
        }
        args = ("gateway", "--port", str(self.port))
        return self.site.start(args, name="gateway", place=self.place, environ=environ | more)

    async def instance(self) -> str:
        """Returns the instance name of the current process."""
        (started,) = await eventually(lambda: self.events("gateway started"), "the gateway logs its start")
        return str(started["instance"])

    def events(self, event: str) -> list[dict[str, Any]]:
        """Returns the current process's log events with this name."""
        return _events(self.running.errors, event)

    async def kill(self) -> None:
        """Kills the process with SIGKILL."""
        self.running.signal(signal.SIGKILL)
        await asyncio.to_thread(self.running.status)

    async def stop(self) -> None:
        """Sends SIGTERM and asserts exit status 0."""
        self.running.signal(signal.SIGTERM)
        assert await asyncio.to_thread(self.running.status) == 0, self.running.err


@dataclass
class Agent:
    """A runner process. `runner_id` is its id at the gateways."""

    site: "RunnerSite"
    runner_id: str
    org: str
    folder: Path
    url: str
    environ: dict[str, str]
    options: tuple[str, ...]
    place: Place
    program: Program | None = None

    @property
    def target(self) -> str:
        """The target that the runner serves."""
        return "CloudPool" if self.options else "OrgRunner"

    @property
    def running(self) -> Program:
        assert self.program is not None, "it was started"
        return self.program

    async def start(self) -> None:
        """Starts the runner and waits until a gateway has welcomed it."""
        before = len(self.logged("connected"))
        args = ("runner", "run", *self.options)
        self.program = self.site.start(args, name=self.folder.name, place=self.place, environ=self.environ)
        await self.wait_for_log("connected", count=before + 1)

    def logged(self, event: str) -> list[dict[str, Any]]:
        """Returns the runner's log events with this name."""
        return _events(self.folder / "log" / FILE_NAME, event)

    async def wait_for_log(self, event: str, *, count: int = 1) -> list[dict[str, Any]]:
        """Waits until the runner has logged this event `count` times."""
        return list(
            await eventually(
                lambda: len(found := self.logged(event)) >= count and found, f"{self.folder.name} logs {event}"
            )
        )

    def sessions(self) -> list[Path]:
        """Returns the runner's session folders."""
        return [path for path in (self.folder / "scratch").glob("runner-*/*") if path.is_dir()]

    async def kill(self) -> None:
        """Kills the process with SIGKILL."""
        self.running.signal(signal.SIGKILL)
        await asyncio.to_thread(self.running.status)

    async def sleep(self) -> None:
        """Suspends the process with SIGSTOP and waits until it has stopped."""
        process = psutil.Process(self.running.pid)
        self.running.signal(signal.SIGSTOP)
        await eventually(lambda: process.status() == psutil.STATUS_STOPPED, "the runner is suspended")

    def wake(self) -> None:
        """Resumes the process."""
        self.running.signal(signal.SIGCONT)


def _events(path: Path, event: str) -> list[dict[str, Any]]:
    """Returns the JSON log lines with this event name, skipping a partly written last line."""
    text = path.read_text(encoding="utf-8", errors="replace") if path.exists() else ""
    lines = [line for line in text.splitlines() if line.startswith("{") and line.endswith("}")]
    return [entry for line in lines if (entry := json.loads(line))["event"] == event]
