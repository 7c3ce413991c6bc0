"""One configured address of exec servers: its connections, and the record of their failures."""

from dataclasses import dataclass, field
from typing import Final

from rota.io.logs.log import get_logger
from rota.model.metrics import ExecStats
from rota.slots.client.address import Address
from rota.slots.client.io.connection import SocketConnection
from rota.slots.client.io.legacy import LegacyConnection
from rota.slots.client.pool import Pool
from rota.slots.messages import Hello

LOG_EVERY: Final = 10
"""Of consecutive failed connection attempts, one in this many is logged."""

log = get_logger("rota.exec")


@dataclass(slots=True)
class Endpoint:
    """One address, with its connection policy and its connections."""

    number: int
    address: Address
    pool: Pool
    connections: dict[int, SocketConnection] = field(default_factory=dict)
    """The connections by the pool's numbers. Addresses that lead to the same exec server share one connection."""
    legacy: LegacyConnection | None = None
    error: str | None = None
    """The error of the last connection attempt."""
    failures: int = 0
    broken: int = 0
    """The number of established connections that were lost and have not been replaced yet."""

    def record_success(self, hello: Hello, stats: ExecStats) -> None:
        """Logs and counts that the address has led to an exec server."""
        shown = self.address.shown
        self.failures, self.error = 0, None
        if self.broken:
            self.broken -= 1
            stats.reconnects[shown] = stats.reconnects.get(shown, 0) + 1
        log.info("exec server connected", address=shown, instance=hello.instance_id)

    def record_failure(self, error: str, hello: Hello | None) -> None:
        """Logs and counts a lost connection or, without a `hello`, a failed attempt."""
        shown = self.address.shown
        if hello is not None:
            log.warning("exec server gone", address=shown, instance=hello.instance_id, error=error)
            self.broken += 1
        elif self.failures % LOG_EVERY == 0:
            log.warning("exec server cannot be reached; trying again", address=shown, error=error)
        self.failures += 1
        self.error = error
