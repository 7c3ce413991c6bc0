"""Keeps the workers and the sender of the Celery program running, so that all rounds use the same processes."""

import asyncio
import compileall
import contextlib
import json
import sys
import tempfile
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any, Final

from bench import processes
from bench.report import NotMeasured
from bench.upgrade.deployment import RELEASES, extract_release

PATIENCE_S: Final = 180.0
CURRENT: Final = "current"
ON_ROTA: Final = {"broker_url": "redis://", "broker_transport": "rota.contrib.celery:Transport"}
COMMANDS: Final = {
    "rota_worker": "rota worker bench.hosted.program:app",
    "celery_worker": "celery --app=bench.hosted.program worker --hostname=worker{number}",
}


def source_of(version: str, folder: Path) -> Path:
    """Returns the compiled source of this checkout, or of a release or a commit, which it writes into the folder."""
    if version == CURRENT:
        source = processes.REPOSITORY / "src"
    else:
        source = extract_release(folder / "source", RELEASES.get(version, version))
    compileall.compile_dir(source, quiet=1)
    return source


class Deployment(contextlib.AsyncExitStack):
    """The processes of one system, which end with the `async with` block."""

    def __init__(
        self, parent: Path, settings: Mapping[str, Any], *, dsn: str, source: Path, python: str = sys.executable
    ) -> None:
        super().__init__()
        self._folder = Path(tempfile.mkdtemp(dir=parent))
        self._settings = {"CELERY": json.dumps(settings)}
        self._python = ["env", f"ROTA_DSN={dsn}", python, "-m"]
        self._source = source
        self._sender: asyncio.Future[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = asyncio.Future()

    async def run(self, module: str) -> None:
        """Runs `python -m` with these arguments to its end."""
        async with self._running(module, "setup") as process:
            if await process.wait():
                raise self._failure(f"{module} failed")

    async def start(self, command: str, *, workers: int, concurrency: int) -> None:
        """Starts the sender and the workers, and waits until they are ready."""
        path = self._folder / "sender.sock"
        listener = await asyncio.start_unix_server(lambda *streams: self._sender.set_result(streams), path)
        self.callback(listener.close)
        await self.enter_async_context(self._running(f"bench.hosted.sender {path.name}", "sender"))
        for number in range(workers):
            module = f"{COMMANDS[command].format(number=number)} --concurrency={concurrency}"
            await self.enter_async_context(self._running(module, f"worker-{number}"))
        await self.call("wait_for_workers", workers)
        self.callback(self._sender.result()[1].close)

    async def call(self, function: str, *args: float) -> Any:
        """Calls a function of `sender.py` in the sender's process."""
        with contextlib.suppress(TimeoutError, ConnectionError):
            async with asyncio.timeout(PATIENCE_S):
                reader, writer = await self._sender
                writer.write(json.dumps([function, *args]).encode() + b"\n")
                if reply := await reader.readline():
                    return json.loads(reply)
        raise self._failure(f"{function} did not finish")

    def _failure(self, message: str) -> NotMeasured:
        logs = [f"{log.name}: {processes.tail(log)}" for log in sorted(self._folder.glob("*.log"))]
        return NotMeasured("\n".join([message, *logs]))

    @contextlib.asynccontextmanager
    async def _running(self, module: str, name: str) -> AsyncIterator[asyncio.subprocess.Process]:
        command, log = [*self._python, *module.split()], self._folder / f"{name}.log"
        async with processes.running(command, self._settings, log=log, source=self._source) as process:
            try:
                yield process
            finally:
                if process.returncode is None:
                    processes.kill_tree(process.pid)
