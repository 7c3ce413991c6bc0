"""Servers for object store tests: a served folder, an S3-compatible server, a scripted raw server; and a small disk."""

import asyncio
import contextlib
import json
import shutil
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path

import pytest
import uvicorn
from starlette.applications import Starlette
from starlette.routing import Mount

from rota.io.net.loopback import free_port
from rota.objects.credentials import Credentials
from rota.objects.io.folder import FolderStore
from rota.objects.io.folder_server import FolderServer
from rota.objects.io.s3_client import S3Settings
from tests.postgres_servers import unavailable

START_S_MAX = 60.0


class _ServerWithoutSignals(uvicorn.Server):
    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


@contextlib.asynccontextmanager
async def served(app: Starlette) -> AsyncIterator[str]:
    """Serves an app on loopback and yields its URL."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        server = _ServerWithoutSignals(
            uvicorn.Config(app, log_config=None, access_log=False, lifespan="off", timeout_graceful_shutdown=1)
        )
        serving = asyncio.create_task(server.serve([listening]))
        try:
            yield f"http://127.0.0.1:{listening.getsockname()[1]}"
        finally:
            server.should_exit = True
            await serving


@contextlib.asynccontextmanager
async def folder_store(
    folder: Path, *, clock: Callable[[], float] = time.time, upload_bytes_max: int = 1 << 30
) -> AsyncIterator[FolderStore]:
    """Yields a folder store whose presigned URLs are served."""
    app = Starlette()
    async with served(app) as address:
        store = FolderStore(folder, base_url=f"{address}/objects", clock=clock)
        app.routes.append(Mount("/objects", FolderServer(store, upload_bytes_max=upload_bytes_max).app()))
        yield store


RawHandler = Callable[[bytes, asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


@contextlib.asynccontextmanager
async def raw_server(handler: RawHandler) -> AsyncIterator[str]:
    """Runs a TCP server that passes each request's head to `handler`, which may respond in any way."""
    tasks: set[asyncio.Task[None]] = set()

    async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        tasks.add(task)
        try:
            await handler(await reader.readuntil(b"\r\n\r\n"), reader, writer)
            await writer.drain()
        except OSError, asyncio.IncompleteReadError, asyncio.CancelledError:
            pass  # the client disconnected, or the test is over
        finally:
            writer.close()
            with contextlib.suppress(OSError, asyncio.CancelledError):
                await writer.wait_closed()
            tasks.discard(task)

    server = await asyncio.start_server(connected, "127.0.0.1", 0)
    try:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()
        leftover = list(tasks)
        for task in leftover:
            task.cancel()
        await asyncio.gather(*leftover, return_exceptions=True)


@contextlib.contextmanager
def small_disk(folder: Path, options: str = "size=2m") -> Iterator[Path]:
    """Mounts a tmpfs, of 2 MiB by default. Mounting needs root, so the test is skipped if it fails."""
    folder.mkdir()
    done = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", options, "tmpfs", folder], capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        pytest.skip(f"no disk can be mounted here: {done.stderr.strip()}")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "-l", folder], check=True)


class S3Server:
    """SeaweedFS with one bucket, `media`."""

    def __init__(self, folder: Path) -> None:
        # Try the place where `./dev` installs conda-forge's build, then PATH.
        program = shutil.which("weed", path=Path(sys.prefix, "seaweedfs", "bin")) or shutil.which("weed")
        if program is None:
            unavailable("s3", "SeaweedFS is missing: put `weed` on PATH, or micromamba for `./dev` to install it")
        # Set every port that this version has, since the defaults would collide with another server.
        usage = subprocess.run([program, "mini", "-h"], capture_output=True, text=True, check=False)
        known = set((usage.stdout + usage.stderr).split())
        keys = {"accessKey": "FIXTUREKEY", "secretKey": "fixture-secret"}
        config = folder / "s3.json"
        config.write_text(
            json.dumps(
                {"identities": [{"name": "tests", "credentials": [keys], "actions": ["Admin", "Read", "Write"]}]}
            )
        )
        (folder / "data").mkdir()
        self._ports = [free_port() for _ in range(16)]
        ports = iter(self._ports)
        port = next(ports)
        names = (
            "admin.port", "admin.port.grpc", "filer.port", "filer.port.grpc", "master.port", "master.port.grpc",
            "s3.port.grpc", "s3.port.https", "s3.port.iceberg", "s3.port.lance", "volume.port", "volume.port.grpc",
            "webdav.port",
        )  # fmt: skip
        self.settings = S3Settings(
            endpoint=f"http://127.0.0.1:{port}",
            bucket="media",
            credentials=Credentials(keys["accessKey"], keys["secretKey"]),
        )
        with (folder / "log").open("wb") as log:
            self._process = subprocess.Popen(
                [
                    program, "-logtostderr", "mini", "-dir", folder / "data",
                    "-ip", "127.0.0.1", "-ip.bind", "127.0.0.1", "-master.telemetry=false",
                    "-s3.config", config, "-s3.port", str(port), "-webdav=false", "-admin.ui=false", "-s3.iam=false",
                    *(word for name in names if f"-{name}" in known for word in (f"-{name}", str(next(ports)))),
                ],
                stdout=log, stderr=log, stdin=subprocess.DEVNULL, cwd=folder,
            )  # fmt: skip
        self._wait(folder)

    def _wait(self, folder: Path) -> None:
        until = time.monotonic() + START_S_MAX
        while True:
            with contextlib.suppress(OSError), urllib.request.urlopen(f"{self.settings.endpoint}/healthz", timeout=5):
                return
            if self._process.poll() is not None or time.monotonic() > until:
                self.stop()
                raise AssertionError(f"the S3 server did not start:\n{(folder / 'log').read_text()[-2000:]}")
            time.sleep(0.05)

    def stop(self) -> None:
        """Kills the server. Its data is disposable."""
        self._process.kill()
        self._process.wait()
        # SeaweedFS has no option to move most of its Unix sockets out of /tmp.
        for port in self._ports:
            for leftover in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):
                leftover.unlink(missing_ok=True)
