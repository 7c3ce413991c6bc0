"""Starts `minimal_runner.mjs`, a runner in JavaScript that uses Node's built-in WebSocket client."""

import asyncio
import re
import shutil
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from tests.postgres_servers import unavailable

SCRIPT = Path(__file__).with_name("minimal_runner.mjs")
NODE_MIN = 26


def node() -> str:
    """Returns the path of a recent enough Node."""
    found = shutil.which("node")
    version = found and subprocess.run([found, "--version"], capture_output=True, text=True, check=True).stdout
    if not found or not version or int(re.findall(r"\d+", version)[0]) < NODE_MIN:
        unavailable("node", f"node {NODE_MIN} or later is missing (found {version or 'none'})")
    return str(found)


@asynccontextmanager
async def minimal_runner(
    base: str, code: str, *, image: str | None = None
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Runs the script against the gateway at `base`. It exits when its only session is closed.

    With `image`, it claims to have that runtime image, and takes workspaces too.
    """
    process = await asyncio.create_subprocess_exec(
        node(),
        SCRIPT,
        base,
        code,
        *([image] if image else []),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
