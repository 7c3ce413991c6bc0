"""Fixtures for the tests that run on Linux, macOS and Windows. They use nothing of the other folders.

python -m pytest --confcutdir tests/desktop tests/desktop
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import psutil
import pytest

from rota.runners.agent.io.sessions.media import MediaLimits, MediaSession
from rota.runners.agent.io.sessions.transfers import Transfers, TransferSettings
from rota.runners.media.io.native import launcher
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.tools import find_tools
from rota.runners.messages import OpError

MIB = 1024 * 1024
WAIT_S = 60.0
"""Generous: only a failing test waits that long."""


@dataclass
class Session:
    """A media session with this machine's ffmpeg."""

    folder: Path
    tools: ToolRunner
    transfers: Transfers
    quota_bytes: int = 256 * MIB
    progress: list = field(default_factory=list)
    cancelled: asyncio.Event = field(default_factory=asyncio.Event)

    async def op(self, name, *, timeout_s=WAIT_S, **args):
        if "argv" in args:
            args["timeoutSec"] = int(WAIT_S)
        media = MediaSession(self.folder, self.tools, MediaLimits(64 * MIB, self.quota_bytes), self.transfers)
        return await media.run(
            name,
            args,
            timeout_s=timeout_s,
            progress=lambda *report: self.progress.append(report),
            cancelled=self.cancelled,
        )

    async def ok(self, name, **args):
        reply = await self.op(name, **args)
        assert not isinstance(reply, OpError), reply
        return reply

    async def fails(self, name, code, **args):
        """Returns the message of an op that must fail with this code."""
        reply = await self.op(name, **args)
        assert isinstance(reply, OpError) and reply.code == code, reply
        assert self.folder.name not in reply.message
        return reply.message

    async def write(self, path, content="text"):
        await self.ok("writeFile", path=path, content=content, encoding="utf8")

    async def read(self, path):
        return (await self.ok("read", path=path, maxBytes=MIB)).content

    async def paths(self):
        return [entry.path for entry in (await self.ok("listFiles")).entries]

    async def ffmpeg_starts(self):
        """Returns the process of the running op, which has opened its output."""
        async with asyncio.timeout(WAIT_S):
            while not self.progress:
                await asyncio.sleep(0.02)
        for process in psutil.process_iter():
            with suppress(psutil.Error, OSError):
                if "ffmpeg" in (argv := process.cmdline() or [""])[0] and argv[-1].endswith(self.output):
                    return process
        raise AssertionError("ffmpeg does not run")

    @property
    def output(self):
        """A file name that no other test uses."""
        return f"{self.folder.parent.name}-{psutil.Process().pid}.mkv"


@pytest.fixture(scope="session")
def ffmpeg_here():
    tools = find_tools()
    return tools, launcher.working_sandbox(tools.ffmpeg, tools.ffprobe)


@pytest.fixture
def tool_options():
    return {}


@pytest.fixture
async def session(tmp_path, ffmpeg_here, tool_options):
    folder = tmp_path / "Jürgen's session"
    folder.mkdir()
    tools, transfers = ToolRunner(*ffmpeg_here, **tool_options), Transfers(TransferSettings())
    yield Session(folder, tools, transfers)
    await transfers.close()
    await tools.close()
