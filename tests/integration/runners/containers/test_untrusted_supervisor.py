"""The runner stays in control whatever a container's process 1 sends. A script plays that process."""

import os
import signal
import sys
from dataclasses import dataclass

import psutil
import pytest

from rota.runners.failures import OpFailure
from rota.runners.workspaces import frames
from rota.runners.workspaces.io import container, supervisor
from rota.runners.workspaces.io.container import SupervisedContainer
from tests.integration.runners.containers.runtimes import Sandbox, cancel

pytestmark = pytest.mark.ci


def frame(kind, payload):
    return frames.HEADER.pack(kind, len(payload)) + payload


REPORT = b"0\x000\x000\x000"


@dataclass
class Script:
    """A launch that answers the setup and then runs `answer`. It ignores everything else, also the end of stdin."""

    answer: str
    monitored = None
    pid = None
    removed = False

    def prepare(self):
        setup_bytes = len(supervisor.SCRIPT + frames.setup_frame(None))
        code = f"""
import os, sys, time
sys.stdin.buffer.read({setup_bytes})
os.write(1, {frame(frames.USAGE, REPORT)!r})
sys.stdin.buffer.read(1)
{self.answer}
time.sleep(600)
"""
        return [sys.executable, "-I", "-S", "-c", code]

    async def kill(self, pid):
        self.pid = pid
        container.EXIT_TIMEOUT_S = 60  # Only the wait for a voluntary exit is short.
        os.kill(pid, signal.SIGKILL)

    async def remove(self, *, clean_exit):
        self.removed = True


@pytest.fixture(autouse=True)
def short_timeouts(monkeypatch):
    monkeypatch.setattr(supervisor, "ANSWER_TIMEOUT_S", 0.1)
    monkeypatch.setattr(container, "EXIT_TIMEOUT_S", 0.1)


@pytest.mark.parametrize(
    "sent",
    [
        frames.HEADER.pack(b"1", 1 << 31),
        frame(b"?", b""),
        frame(frames.USAGE, REPORT),
        frame(frames.EXITED, b"\xff"),
        frame(frames.EXITED, b"999" + REPORT[1:]),
        frame(frames.EXITED, REPORT + b"\0name without content"),
    ],
)
async def test_an_invalid_frame_ends_the_container(sent, tmp_path):
    script = Script(f"os.write(1, {sent!r})")
    sandbox = Sandbox(await SupervisedContainer.start(lambda: script, tmp_path, None), tmp_path)
    with pytest.raises(OpFailure, match="invalid frame"):
        await sandbox.run("true")
    assert script.removed and not psutil.pid_exists(script.pid)


async def test_a_supervisor_that_only_floods_is_killed_on_cancellation(tmp_path):
    script = Script(f"while True: os.write(1, {frame(b'1', b'x' * 999)!r}); os.write(2, bytes(999))")
    sandbox = Sandbox(await SupervisedContainer.start(lambda: script, tmp_path, None), tmp_path)
    running = await sandbox.started("true")
    assert await sandbox.container.reached_limit() is None
    await cancel(running)
    assert script.removed and not psutil.pid_exists(script.pid)
