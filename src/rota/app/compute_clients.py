"""An app's clients for exec servers and runners. Their packages are imported on first use."""

from collections.abc import Callable

from rota.io.loop_local import LoopLocal, Stoppable
from rota.settings import Settings
lazy from rota.interfaces.commands import ExecServers
lazy from rota.interfaces.compute import PolicyFunction
lazy from rota.interfaces.sessions import Sessions
lazy from rota.io.posix_only import require_posix
lazy from rota.runners.client.io.from_settings import engine_of
lazy from rota.runners.local.io.from_settings import local_sessions_of
lazy from rota.slots.client.io.from_settings import client_of


class ReplaceableClient[Client: Stoppable]:
    """One client for each event loop, unless the program has replaced them all with its own."""

    def __init__(self, create: Callable[[], Client]) -> None:
        self.own = LoopLocal(create)
        self.replacement: Client | None = None

    def get(self) -> Client:
        """Returns the replacement, or else the client of the running event loop."""
        return self.own.get() if self.replacement is None else self.replacement

    def replace(self, replacement: Client | None) -> Client | None:
        """Sets or removes the replacement, and returns the previous one."""
        previous, self.replacement = self.replacement, replacement
        return previous


class ComputeClients:
    """Creates and stops the clients. The arguments return the app's current settings and compute policy."""

    def __init__(self, settings: Callable[[], Settings], policy: Callable[[], PolicyFunction | None]) -> None:
        self._settings = settings
        self._policy = policy
        self.exec_servers = ReplaceableClient(self.new_exec_servers)
        self.sessions = ReplaceableClient(self._new_sessions)

    async def stop(self) -> None:
        """Stops the replacements, and the clients of the running event loop."""
        for client in (self.exec_servers, self.sessions):
            if client.replacement is not None:
                await client.replacement.stop()
            await client.own.stop()

    def new_exec_servers(self) -> ExecServers:
        """Returns a client that has not connected yet. Raises `SettingsError` for an invalid setting."""
        return client_of(self._settings())

    def _new_sessions(self) -> Sessions:
        if self._settings().compute_mode != "runners":
            require_posix("A session in local mode")
            return local_sessions_of(self._settings(), self._policy)
        engine = engine_of(self._settings())
        engine.use_policy(self._policy)
        return engine
