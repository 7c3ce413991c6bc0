"""Compares the speed of video encoders in a runner's sandbox with their speed in a plain ffmpeg process.

A sandboxed run goes through the runner's own code, so it includes starting the sandbox and watching the limits.
"""

import asyncio
import os
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from bench.machine import BackgroundLoad
from bench.report import Line, NotMeasured, Sample, Target
from rota.errors import MediaError
from rota.runners.failures import OpFailure
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.sandbox_probe import detect_sandbox
from rota.runners.media.io.tools import Tools, find_tools
from rota.runners.media.sandbox import Sandbox, SandboxLayer

ENCODERS: Final = {
    "x264": "-c:v libx264 -preset medium",
    "x265": "-c:v libx265 -preset veryfast",
    "VP9": "-c:v libvpx-vp9 -deadline good -cpu-used 5 -row-mt 1 -crf 32 -b:v 0",
}
SANDBOXES: Final = (SandboxLayer.BUBBLEWRAP, SandboxLayer.LANDLOCK)
TIMEOUT_S: Final = 600.0
LINES: Final = tuple(
    Line(
        "encode",
        f"{name} in {layer} : plain ffmpeg",
        f"encode.{name}.{layer}",
        f"encode.{name}.plain",
        "frames/s",
        1,
        Target(f"{name} in {layer} / plain ffmpeg", 0.9),
    )
    for name in ENCODERS
    for layer in SANDBOXES
)


async def measure(load: BackgroundLoad, encoder: str, frames: int) -> list[Sample]:
    """Measures one encoder's frames per second without a sandbox, and in each sandbox that this machine has.

    Raises:
        NotMeasured: ffmpeg is not installed, or lacks the encoder.
    """
    try:
        tools = find_tools()
    except MediaError as error:
        raise NotMeasured(str(error)) from None
    argv = f"-v error -y -f lavfi -i testsrc2=s=1280x720 -frames:v {frames} {ENCODERS[encoder]} out.mkv".split()
    # The runner uses Landlock only if bubblewrap does not work.
    detected = [await asyncio.to_thread(detect_sandbox, tools.ffmpeg, bubblewrap=path) for path in (None, os.devnull)]
    sandboxes = {layer: sandbox for sandbox in detected for layer in SANDBOXES if layer in sandbox.layers}
    since = load.reading()
    with tempfile.TemporaryDirectory(prefix="rota-bench-") as folder:
        seconds = {"plain": await asyncio.to_thread(_plain_s, tools, argv, Path(folder))}
        for layer, sandbox in sandboxes.items():
            seconds[layer] = await _sandboxed_s(tools, sandbox, argv, Path(folder))
    share = load.share(since)
    return [Sample(f"encode.{encoder}.{where}", frames / elapsed_s, share) for where, elapsed_s in seconds.items()]


def _plain_s(tools: Tools, argv: Sequence[str], folder: Path) -> float:
    started_at = time.perf_counter()
    done = subprocess.run([tools.ffmpeg, *argv], cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    if done.returncode != 0:
        raise NotMeasured(f"ffmpeg failed: {done.stderr.decode(errors='replace').strip()}")
    return time.perf_counter() - started_at


async def _sandboxed_s(tools: Tools, sandbox: Sandbox, argv: Sequence[str], folder: Path) -> float:
    runner, output = ToolRunner(tools, sandbox), bytearray()

    async def run(arguments: Sequence[str]) -> float:
        started_at = time.perf_counter()
        result = await runner.run(
            "ffmpeg",
            arguments,
            folder=folder,
            timeout_s=TIMEOUT_S,
            bytes_left=lambda: 1 << 30,
            stdout=lambda _: None,
            stderr=output.extend,
        )
        if result.exit_code != 0:
            raise NotMeasured(f"ffmpeg failed in the sandbox: {output.decode(errors='replace').strip()}")
        return time.perf_counter() - started_at

    try:
        await run(["-version"])  # A runner starts its helper processes once, not for each command.
        return await run(argv)
    except OpFailure as failure:
        raise NotMeasured(str(failure)) from None
    finally:
        await runner.close()
