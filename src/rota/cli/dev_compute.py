"""`rota dev --compute`: a gateway, a pool runner, a folder store and an exec server, all on loopback."""

import asyncio
import contextlib
import secrets
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from rota.app import App
from rota.cli.dev_execserver import dev_config
from rota.cli.each_database import covered
from rota.errors import MediaError, RunnerError, SettingsError
from rota.io import terminal
from rota.io.net.loopback import free_port, is_listening, until
from rota.io.net.server import require_websockets
from rota.io.process.supervision.supervisor import Command, ProcessTree
from rota.objects.io.from_settings import FOLDER, MOUNT_PATH
from rota.runners.agent.io.instance_lock import lock_state_folder
from rota.runners.client.io.from_settings import client_of
from rota.runners.gateway.io.devices import Devices
from rota.runners.media.io.tools import find_tools
from rota.runners.workspaces.image.io.store import find_image, store_of
from rota.runners.workspaces.io import development
from rota.settings import Settings

KEEP_SECRETS_S: Final = 100 * 365 * 86_400
"""A new pool secret normally makes the earlier ones expire, but other runners of the database may use those."""
START_S: Final = 60.0
STOP_S: Final = 15
ROTA: Final = (sys.executable, "-P", "-m", "rota.cli.main")


class DevCompute:
    """The services beside the database and the workers. Call `prepare`, then `running`.

    Attributes:
        environ: The variables with which a program uses them.
    """

    def __init__(self, data_folder: Path, settings: Settings) -> None:
        require_websockets("--compute")
        # The database's folder belongs to its server. This one is hidden, so that its files cause no reload.
        self._folder = data_folder.resolve().with_name(f".{data_folder.resolve().name.lstrip('.')}-compute")
        self._gateway_port, self._exec_port = free_port(), free_port()
        self._url = f"http://127.0.0.1:{self._gateway_port}"
        self._sandbox = {"ROTA_RUNNER_CONTAINER": "none"}
        self._services = ", ".join(sorted(dev_config().services))
        objects = settings.objects or f"{FOLDER}{self._folder / 'objects'}"
        self.environ = {
            "ROTA_GATEWAY_URL": self._url,
            "ROTA_GATEWAY_TOKEN": secrets.token_hex(16),
            "ROTA_OBJECTS": objects,
            "ROTA_EXEC_ADDRESSES": f"127.0.0.1:{self._exec_port}",
            "ROTA_EXEC_TOKEN": secrets.token_hex(16),
        }
        if objects.startswith(FOLDER):
            self.environ["ROTA_OBJECTS_URL"] = self._url + MOUNT_PATH

    def prepare(self, settings: Settings) -> None:
        """Builds the runtime image unless there is one. If workspaces cannot run, prints what is missing."""
        if settings.gateway_url != self._url:
            raise SettingsError(
                "--compute sets ROTA_GATEWAY_URL and other variables, but the program's own settings override them. "
                "Let it read the environment, as rota.App() does."
            )
        if settings.gateway_cert:
            raise SettingsError("The gateway of --compute serves plain HTTP on loopback. Unset gateway_cert.")
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            (self._folder / ".gitignore").write_text("*\n")
        except OSError as error:
            raise SettingsError(f"Cannot use {self._folder}: {error.strerror}. Choose another --folder.") from None
        store = str(store_of(settings).folder)
        settings = replace(settings, runner_podman_min=development.PODMAN_MIN, runner_image_store=store)
        try:
            if settings.runner_container != "none" and find_image(settings) is None:
                tools = find_tools(settings.ffmpeg)
                settings = development.prepare_image(settings, self._folder, tools, partial(_print, "runtime image"))
            runtime = asyncio.run(development.find_runtime(settings, self._folder))
        except (RunnerError, MediaError) as error:
            _print("ctx.workspace is unavailable", str(error))
        else:
            self._sandbox = development.environ_for(settings, runtime)

    @contextlib.asynccontextmanager
    async def running(self, app: App) -> AsyncIterator[None]:
        """Runs the services during the block. Several databases share the gateway of the first."""
        async with contextlib.AsyncExitStack() as stack:
            stack.enter_context(lock_state_folder(self._folder))
            stack.push_async_callback(app.stop)
            home = app.on(names[0]) if (names := covered(app.settings)) else app
            database = {"ROTA_DATABASE": home.target.name} if home.target.name else {"ROTA_DSN": home.target.dsn}
            gateway = database | {
                "ROTA_SCHEMA": app.settings.schema,
                "ROTA_GATEWAY_KEY": secrets.token_hex(32),
                "ROTA_GATEWAY_NAMES": "127.0.0.1,localhost",
                "ROTA_GATEWAY_ADDRESS": self._url,
            }
            runner = {
                "ROTA_RUNNER_CREDENTIAL": await self._credential(Devices(await home._database())),
                "ROTA_RUNNER_STATE": str(self._folder / "runner"),
                "ROTA_RUNNER_NAME": "dev",
                "ROTA_RUNNER_GATEWAY": self._url.replace("http", "ws"),
            }
            client = client_of(app.settings)
            stack.push_async_callback(client.close)

            async def has_runner() -> bool:
                return bool((await client.runners())["runners"])

            port, exec_port = self._gateway_port, self._exec_port
            gateway_argv = [*ROTA, "gateway", "--host=127.0.0.1", f"--port={port}"]
            exec_argv = [sys.executable, "-P", "-m", "rota.cli.dev_execserver", str(exec_port)]
            for name, argv, environ, is_ready in (
                ("gateway", gateway_argv, gateway, partial(is_listening, port)),
                ("runner", [*ROTA, "runner", "run", "--pool"], runner, has_runner),
                ("execserver", exec_argv, {}, partial(is_listening, exec_port)),
            ):
                variables = {"ROTA_LOG_FORMAT": "text", "ROTA_HEALTH_PORT": ""} | self._sandbox | environ
                command = Command(name, argv, variables, log=self._folder / f"{name}.log")
                await stack.enter_async_context(_service(command, is_ready))
            self._announce(self.environ | ({} if names else database))
            yield

    async def _credential(self, devices: Devices) -> str:
        path = self._folder / "credential"
        if not (path.exists() and await devices.good_credentials([path.read_text()])):
            path.write_text(str(await devices.new_credential(overlap_s=KEEP_SECRETS_S)))
        return path.read_text()

    def _announce(self, environ: dict[str, str]) -> None:
        quoted = {name: value.replace("\\", "\\\\").replace("'", "\\'") for name, value in environ.items()}
        (self._folder / "env").write_text("".join(f"export {name}='{value}'\n" for name, value in quoted.items()))
        _print("gateway", f"{self._url}, with one runner (container: {self._sandbox['ROTA_RUNNER_CONTAINER']})")
        _print("exec server", f"{environ['ROTA_EXEC_ADDRESSES']}, with {self._services} (declare more in exec.toml)")
        _print("their logs", str(self._folder))
        _print("in other terminals", f". {self._folder / 'env'}")


@contextlib.asynccontextmanager
async def _service(command: Command, is_ready: Callable[[], Awaitable[bool]]) -> AsyncIterator[None]:
    tree = ProcessTree([command], grace_s=STOP_S)
    supervising = asyncio.create_task(tree.run())
    failure = RunnerError(f"The {command.name} did not start. See {command.log}.")

    async def has_started() -> bool:
        if supervising.done():
            raise failure
        return await is_ready()

    try:
        try:
            await until(has_started, timeout_s=START_S)
        except TimeoutError:
            raise failure from None
        yield
    finally:
        tree.stop()
        await supervising


def _print(subject: str, text: str) -> None:
    terminal.write(f"{subject}: {text}\n")
