"""Starts, queries and stops the `host.py` processes of a measurement."""

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

from bench.report import NotMeasured

REPOSITORY: Final = Path(__file__).parents[2]
START_S: Final = 60.0
POLL_S: Final = 0.2


class Child:
    """One `host.py` process, with the message that it printed at startup."""

    def __init__(self, role: str, process: asyncio.subprocess.Process) -> None:
        self.role = role
        self.process = process
        self.startup: dict[str, Any] = {}

    async def request(self, command: str = "read") -> dict[str, Any]:
        """Sends a command and returns the reply. With an empty command, only reads the next message."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        if command:
            self.process.stdin.write(command.encode() + b"\n")
        line = await asyncio.wait_for(self.process.stdout.readline(), START_S)
        if not line:
            raise NotMeasured(f"the {self.role} process exited")
        reply: dict[str, Any] = json.loads(line)
        return reply

    async def kill(self) -> None:
        """Kills the process and waits for it to exit."""
        if self.process.returncode is None:
            self.process.kill()
        await self.process.wait()


@asynccontextmanager
async def child(role: str, parameters: dict[str, Any]) -> AsyncIterator[Child]:
    """Starts a process in the given role and kills it on exit."""
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "bench.runners.host",
        role,
        json.dumps(parameters),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        cwd=REPOSITORY,
    )
    started = Child(role, process)
    try:
        started.startup = await started.request("")
        yield started
    finally:
        await started.kill()


async def until(
    activity: str, condition: Callable[[list[dict[str, Any]]], bool], children: list[Child], *, timeout_s: float
) -> None:
    """Polls the processes until their replies satisfy `condition`.

    Raises:
        NotMeasured: The condition was not met within `timeout_s`. The message starts with `activity`.
    """
    deadline = asyncio.get_running_loop().time() + timeout_s
    while not condition(replies := [await process.request() for process in children]):
        if asyncio.get_running_loop().time() > deadline:
            raise NotMeasured(f"{activity} took longer than {timeout_s:g} s: {replies}")
        await asyncio.sleep(POLL_S)
