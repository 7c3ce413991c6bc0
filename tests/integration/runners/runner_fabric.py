"""A deployment of real processes: a gateway, pool and desktop runners, and a folder-backed object store."""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from rota.runners.gateway.io.devices import Devices
from rota.settings import Settings
from tests.integration.programs import ROTA, Program, run, running

TOKEN = "engine-token-of-tests"
ORG = "acme"


@dataclass(slots=True)
class Fabric:
    """The running gateway, with methods to start runners."""

    dsn: str
    folder: Path
    port: int
    stack: ExitStack
    environ: dict[str, str] = field(default_factory=dict)

    @property
    def settings(self) -> Settings:
        """The settings with which a program uses this deployment."""
        return Settings(
            dsn=self.dsn,
            gateway_url=f"http://127.0.0.1:{self.port}",
            gateway_token=TOKEN,
            gateway_wait_s=60,
            objects=f"folder:{self.folder / 'objects'}",
            objects_url=f"http://127.0.0.1:{self.port}/objects",
        )

    async def pool_runner(self, devices: Devices, name: str = "pool-1", **environ: str) -> Program:
        """Starts a pool runner, with additional environment variables."""
        credential = str(await devices.new_credential())
        return self._runner(name, ("--pool",), {"ROTA_RUNNER_CREDENTIAL": credential, **environ})

    async def desktop(self, devices: Devices, name: str = "desk-1", **environ: str) -> Program:
        """Pairs a device, and starts it with additional environment variables."""
        code = str(await devices.new_code(ORG, name))
        done = await asyncio.to_thread(
            run, [*ROTA, "runner", "pair", code], folder=self.folder, environ=self._runner_environ(name)
        )
        assert done.status == 0, done.out + done.err
        return self._runner(name, (), environ)

    def _runner_environ(self, name: str) -> dict[str, str]:
        return {
            "ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{self.port}",
            "ROTA_RUNNER_NAME": name,
            "ROTA_RUNNER_STATE": str(self.folder / name),
            "ROTA_RUNNER_FLOOR_MIB": "1",
            "ROTA_RUNNER_TLS": "development",
        }

    def _runner(self, name: str, options: tuple[str, ...], more: dict[str, str]) -> Program:
        # A runner has no database.
        environ = self._runner_environ(name) | more
        return self.stack.enter_context(
            running([*ROTA, "runner", "run", *options], folder=self.folder, environ=environ, name=name)
        )


@contextmanager
def fabric_of(dsn: str, folder: Path, **environ: str) -> Iterator[Fabric]:
    """Runs a gateway that also serves a folder of objects, with additional environment variables."""
    folder.mkdir(exist_ok=True)
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    with ExitStack() as stack:
        fabric = Fabric(dsn, folder, port, stack)
        settings = fabric.settings
        fabric.environ = {
            "ROTA_DSN": dsn,
            "ROTA_GATEWAY_TOKEN": TOKEN,
            "ROTA_GATEWAY_KEY": "a key of tests that is long enough",
            "ROTA_OBJECTS": str(settings.objects),
            "ROTA_OBJECTS_URL": str(settings.objects_url),
        }
        gateway = stack.enter_context(
            running(
                [*ROTA, "gateway", "--port", str(port)], folder=folder, environ=fabric.environ | environ, name="gateway"
            )
        )
        gateway.says("gateway at")
        yield fabric
