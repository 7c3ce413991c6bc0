"""The health port of a long-running command, and what the command does when it cannot start.

With a health port, a service that lacks its database or a secret stays up, live and unready, because whatever probes it
would only restart it in vain. Without one, it exits. See docs/operations/deploying.md.
"""

import asyncio
import contextlib
import socket
from collections.abc import Iterator

from click.exceptions import Exit

from rota.cli.runtime import on_signals, run
from rota.errors import SettingsError
from rota.io.health.database import Check, DatabaseHealth
from rota.io.health.state import STARTING, Health, Unready
from rota.io.logs.log import get_logger, setup
from rota.settings import Settings
from rota.settings.loading import load_only, missing_secret
lazy from rota.io.health.server import HealthServer, listen

log = get_logger("rota.health")


class ServiceHealth(Health):
    """The health of a command's service. Load the settings in `opening`, set up logging, then call `configure`."""

    def __init__(self) -> None:
        super().__init__()
        self._server: HealthServer | None = None

    @property
    def has_port(self) -> bool:
        """Whether the health port is open."""
        return self._server is not None

    @contextlib.contextmanager
    def opening(self, *, inherited: int | None = None) -> Iterator[None]:
        """Opens the health port of the environment or rota.toml, before the block loads the settings and the program.

        If the settings are invalid because a secret is missing, the effect is that of `requiring`.

        Args:
            inherited: The result of `detach` in the process that this one replaces.

        Raises:
            SettingsError: The port cannot be opened.
        """
        try:
            settings = load_only("health_host", "health_port", "log_format", "log_level")
        except SettingsError:
            # The command reports this when it loads all settings, unless the program brings its own.
            settings = Settings()
        self._serve(settings, inherited)
        try:
            yield
        except SettingsError as error:
            if not self.has_port or (variable := missing_secret(error)) is None:
                raise
            setup(settings)
            self._stay_unready(variable, str(error))

    def configure(self, settings: Settings, **other_ports: int | None) -> None:
        """Opens a health port that only the program's own settings name. `other_ports` are the service's, by name.

        Raises:
            SettingsError: The port cannot be opened, or the service needs it for something else.
        """
        self._serve(settings, None)
        if self._server is None:
            return
        for name, port in other_ports.items():
            if port == self._server.port:
                raise SettingsError(f"health_port and {name} are both {port}. Choose another ROTA_HEALTH_PORT.")
        if settings.health_port == 0:
            log.info("health probes are served", port=self._server.port)

    def detach(self) -> int | None:
        """Returns a descriptor of the health port for the process that replaces this one, if there is a port."""
        server, self._server = self._server, None
        return None if server is None else server.detach()

    @contextlib.contextmanager
    def requiring(self, variable: str) -> Iterator[None]:
        """Treats a `SettingsError` of the block as a missing secret. Use it before the event loop starts.

        With a health port, the process then stays unready until a signal ends it. Otherwise the error propagates.
        """
        try:
            yield
        except SettingsError as error:
            if not self.has_port:
                raise
            self._stay_unready(variable, str(error))

    def require_dsn(self, settings: Settings) -> None:
        """Treats a missing DSN as a missing secret, as `requiring` does."""
        name = settings.database
        if name not in settings.databases and (name is not None or not settings.databases):
            with self.requiring("ROTA_DSN" if name is None else f"ROTA_DSN_{name.upper()}"):
                settings.require_dsn()

    async def wait_for_database(self, connect: Check, stopping: asyncio.Event) -> bool:
        """Calls `connect`, and with a health port repeats it until it succeeds. Returns False after `stopping`."""
        if not self.has_port:
            await connect()
            return True
        database, before = DatabaseHealth(), self.unready
        self.unready = _failure_or(database, before)
        return await database.wait(connect, stopping)

    def _serve(self, settings: Settings, inherited: int | None) -> None:
        if self._server is not None or (settings.health_port is None and inherited is None):
            return
        if inherited is None:
            self._server = HealthServer(self, listen(settings.health_host, settings.health_port or 0))
        else:
            self._server = HealthServer(self, socket.socket(fileno=inherited))

    def _stay_unready(self, variable: str, error: str) -> None:
        async def wait_for_signal() -> int:
            stopping = asyncio.Event()
            on_signals(stopping.set)
            log.error("not ready: a secret is missing", variable=variable, error=error)
            self.unready = lambda: f"a secret is missing: set {variable} and restart"
            await stopping.wait()
            return 0

        raise Exit(run(wait_for_signal()))


def _failure_or(database: DatabaseHealth, otherwise: Unready) -> Unready:
    return lambda: otherwise() if (cause := database.cause) in (None, STARTING) else cause
