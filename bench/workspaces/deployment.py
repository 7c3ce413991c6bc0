"""What the workloads run on: SeaweedFS, a gateway and runners with Podman, each in its own process."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Final

import pytest

import rota
from bench.report import NotMeasured
from bench.runners.children import POLL_S, START_S
from rota.io.net.loopback import free_port
from rota.io.postgres.database import Target
from rota.io.postgres.migrate import up
from rota.objects.io.from_settings import store_of
from rota.objects.store import ObjectStore
from rota.runners.client.io.http import GatewayClient
from rota.runners.codes import JobType
from rota.runners.gateway.io.devices import Devices
from rota.settings.loading import load
from tests.integration.object_servers import S3Server
from tests.workspace_image import environ_for

TOKEN: Final = "a token of the bench"
PROJECT: Final = "bench"
STOP_S: Final = 30.0


@dataclass(slots=True)
class Deployment:
    """A running gateway and object store.

    Attributes:
        folder: A temporary folder for the logs and the runners' files.
        engine_environ: The whole environment of an engine that uses this deployment.
        runner_environ: The variables of a runner, apart from its name and state.
        app: The engine in this process.
        client: A client of the gateway's internal API, for bare ops.
        objects: The object store.
    """

    folder: Path
    engine_environ: dict[str, str]
    runner_environ: dict[str, str]
    app: rota.App
    client: GatewayClient
    objects: ObjectStore
    _numbers: Iterator[int] = field(default_factory=count)

    @asynccontextmanager
    async def runner(self) -> AsyncIterator[asyncio.subprocess.Process]:
        """Runs a pool runner, and waits until it can take a workspace."""
        name = f"runner-{next(self._numbers)}"
        environ = self.runner_environ | {"ROTA_RUNNER_NAME": name, "ROTA_RUNNER_STATE": str(self.folder / name)}

        async def is_ready() -> bool:
            runners = (await self.client.runners(caps=JobType.REMOTION))["runners"]
            return any(runner["runnerId"].endswith(name) and runner["freeSlots"] for runner in runners)

        async with _running(["runner", "run", "--pool"], environ, self.folder / f"{name}.log", is_ready) as process:
            yield process


@contextmanager
def _prerequisite() -> Iterator[None]:
    """Turns the skip of a test helper whose program is missing into `NotMeasured`."""
    try:
        yield
    except pytest.skip.Exception as skipped:
        raise NotMeasured(str(skipped)) from None


@asynccontextmanager
async def deployed(dsn: str, folder: Path) -> AsyncIterator[Deployment]:
    """Starts the object store and the gateway. The default image is built on first use, and shared with the tests."""
    async with AsyncExitStack() as stack:
        (folder / "s3").mkdir()
        with _prerequisite():
            podman = environ_for("podman")
            s3 = S3Server(folder / "s3")
        stack.callback(s3.stop)
        os.environ["CONTAINERS_CONF"] = podman["CONTAINERS_CONF"]
        port, keys = free_port(), s3.settings.credentials
        environ = {
            "ROTA_DSN": dsn,
            "ROTA_GATEWAY_URL": f"http://127.0.0.1:{port}",
            "ROTA_GATEWAY_TOKEN": TOKEN,
            "ROTA_GATEWAY_KEY": "a key of the bench that is long enough",
            "ROTA_OBJECTS": f"s3://{s3.settings.bucket}",
            "ROTA_OBJECTS_ENDPOINT": s3.settings.endpoint,
            "ROTA_OBJECTS_KEY_ID": keys.key_id,
            "ROTA_OBJECTS_SECRET": keys.secret,
        }
        await up(Target(dsn))
        settings = load(environ=environ, folder=folder)
        app = await stack.enter_async_context(rota.App(settings=settings))
        client, objects = GatewayClient(environ["ROTA_GATEWAY_URL"], token=TOKEN), store_of(settings)
        stack.push_async_callback(client.close)
        stack.push_async_callback(objects.close)
        await objects.write("first", b"")  # SeaweedFS creates the bucket at the first write.

        async def is_listening() -> bool:
            with suppress(OSError):
                (await asyncio.open_connection("127.0.0.1", port))[1].close()
                return True
            return False

        await stack.enter_async_context(
            _running(["gateway", "--port", str(port)], environ, folder / "gateway.log", is_listening)
        )
        runner_environ = podman | {
            "ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{port}",
            "ROTA_RUNNER_TLS": "development",
            "ROTA_RUNNER_CREDENTIAL": await Devices(await app._database()).new_credential(),
        }
        yield Deployment(folder, _child_environ(environ), runner_environ, app, client, objects)


def _child_environ(variables: Mapping[str, str]) -> dict[str, str]:
    """Returns this process's environment with only the given Rota settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("ROTA_")} | dict(variables)


@asynccontextmanager
async def _running(
    words: list[str], environ: Mapping[str, str], log: Path, is_ready: Callable[[], Awaitable[bool]]
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Runs a `rota` command until the block ends."""
    with log.open("wb") as output:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-P",
            "-m",
            "rota.cli.main",
            *words,
            env=_child_environ(environ),
            cwd=log.parent,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
    try:
        deadline = asyncio.get_running_loop().time() + START_S
        while not await is_ready():
            if process.returncode is not None or asyncio.get_running_loop().time() > deadline:
                raise NotMeasured(f"rota {words[0]} did not get ready:\n{log.read_text()[-2000:]}")  # noqa: ASYNC240
            await asyncio.sleep(POLL_S)
        yield process
    finally:
        with suppress(ProcessLookupError):
            process.terminate()
            process.send_signal(signal.SIGCONT)  # A workload may have suspended it.
            try:
                await asyncio.wait_for(process.wait(), STOP_S)
            except TimeoutError:
                process.kill()
        await process.wait()
