"""The `memory` workload: the peak memory of a fresh runner and a fresh engine while one file passes through them.

Run as a program, this module is that engine.
"""

import asyncio
import json
import os
import re
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

import uvloop

import rota
from bench.report import NotMeasured, Sample
from bench.runners.children import REPOSITORY

if TYPE_CHECKING:  # It imports pytest, which must not count towards the engine's memory.
    from bench.workspaces.deployment import Deployment

MIB: Final = 1 << 20
SOURCE: Final = "inputs/data.bin"
OUTPUT: Final = "outputs/data.bin"


async def measure(deployment: Deployment, name: str, size_mib: int) -> list[Sample]:
    """Stages and publishes a file of this size, renames it with a command, and streams it from a later block."""

    async def content() -> AsyncIterator[bytes]:
        block = os.urandom(MIB)
        for _ in range(size_mib):
            yield block

    await deployment.objects.write(SOURCE, content(), size_hint=size_mib * MIB)
    async with deployment.runner() as runner:
        engine = await asyncio.create_subprocess_exec(
            sys.executable, "-m", __name__, env=deployment.engine_environ, cwd=REPOSITORY, stdout=subprocess.PIPE
        )
        output, _ = await engine.communicate()
        if engine.returncode != 0:
            raise NotMeasured(f"the engine exited with status {engine.returncode}")
        samples = [Sample(f"runner.{name}", peak_mib(runner.pid)), Sample(f"engine.{name}", float(output.split()[-1]))]
    for key in (SOURCE, OUTPUT):
        await deployment.objects.delete(key)
    return samples


def peak_mib(pid: int) -> float:
    """Returns a process's peak resident memory. Unlike `getrusage`, this leaves out its parent's before the fork."""
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


async def _engine() -> None:
    execution_id = f"memory-{os.getpid()}"
    async with rota.App() as app:
        async with app.workspace(execution_id=execution_id, keep_journal=True) as workspace:
            staged = await workspace.stage("data.bin", source=SOURCE)
            await workspace.publish("data.bin", to=OUTPUT)
            await workspace.write("package.json", json.dumps({"scripts": {"build": "mv data.bin built.bin"}}))
            await workspace.exec("npm run build", check=True)
        async with app.workspace(execution_id=execution_id) as workspace, workspace.stream("built.bin") as chunks:
            assert sum([len(chunk) async for chunk in chunks]) == staged.bytes
    print(peak_mib(os.getpid()))


if __name__ == "__main__":
    uvloop.run(_engine())
