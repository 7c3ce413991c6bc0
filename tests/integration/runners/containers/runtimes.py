"""Real container runtimes for the tests in this folder."""

import asyncio
import contextlib
import os
import time
from dataclasses import dataclass, replace
from pathlib import Path

from rota.runners.workspaces.io.detect import detect_runtime
from rota.runners.workspaces.ownership import creator_of
from rota.runners.workspaces.runtime import ContainerLimits
from rota.settings import Settings
from tests.workspace_image import DOCKER, environ_for

MIB = 1 << 20
LIMITS = ContainerLimits(pids=64, memory_bytes=128 * MIB, cpus=1)
WITHOUT_CGROUPS = "bubblewrap without cgroups"
RUNTIMES = ("podman", "bubblewrap", WITHOUT_CGROUPS, DOCKER)
_detected = {}


def settings_for(name, **changes):
    """Returns the settings for a runtime. Podman gets no configuration file, since it must work without one."""
    variables = {key: value for key, value in environ_for(name).items() if key.startswith("ROTA_")}
    return Settings(**{key.removeprefix("ROTA_").lower(): value for key, value in variables.items()} | changes)


async def runtime_named(name, scratch):
    if name == WITHOUT_CGROUPS:
        return replace(await runtime_named("bubblewrap", scratch), cgroup_parents={})
    if name not in _detected:
        _detected[name] = await detect_runtime(settings_for(name), scratch=scratch)
    assert _detected[name].runtime is not None, _detected[name].missing
    return _detected[name].runtime


@dataclass
class Result:
    exit_code: int
    limit: str | None
    stdout: str
    stderr: str


@dataclass
class Sandbox:
    """A started container and its folder."""

    container: object
    folder: Path

    async def run(self, *argv):
        stdout, stderr = bytearray(), bytearray()
        ended = await self.container.run(argv, stdout=stdout.extend, stderr=stderr.extend)
        return Result(ended.exit_code, ended.limit, stdout.decode(), stderr.decode())

    async def sh(self, script):
        return await self.run("sh", "-c", script)

    async def perl(self, script):
        return await self.run("perl", "-e", script)

    async def started(self, *argv):
        """Starts a command, and returns its task once it has printed something."""
        printed = asyncio.Event()
        task = asyncio.create_task(self.container.run(argv, stdout=lambda _: printed.set(), stderr=lambda _: None))
        await asyncio.wait_for(printed.wait(), 60)
        return task

    async def assert_idle_and_usable(self):
        assert await self.container.processes() == 0
        # The supervisor and the shell.
        assert await self.sh("set -- /proc/[0-9]*; echo $#") == Result(0, None, "2\n", "")


@contextlib.asynccontextmanager
async def sandbox_of(runtime, folder, limits=LIMITS):
    folder.mkdir(mode=0o700)
    container = await runtime.start(folder, limits)
    try:
        yield Sandbox(container, folder)
    finally:
        await container.stop()


async def cancel(task):
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()


async def until(condition):
    """Waits until an async function returns something true."""
    deadline = time.monotonic() + 60
    while not await condition():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.05)


async def names_in(runtime, pid=None):
    """Returns the names of the containers or cgroups that a process has in a runtime."""
    if runtime.name != "bubblewrap":
        names = (await runtime.call(["ps", "--all", "--format={{.Names}}"])).stdout.split()
    else:
        names = [name for parent in runtime.cgroup_parents.values() for name in os.listdir(parent)]
    return {name for name in names if (creator := creator_of(name)) and creator.pid == (pid or os.getpid())}
