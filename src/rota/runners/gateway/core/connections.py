"""The life cycle of runner connections: opening, timeouts, draining and closing.

A connection has a timeout for its hello and one for silence. Its jobs stay live after it closes, because their leases
decide how long the runner has to reconnect.
"""

from typing import Final

from rota.runners import messages
from rota.runners.codes import CloseCode
from rota.runners.gateway.core import events
from rota.runners.gateway.core.outbox import Outbox
from rota.runners.gateway.core.rate_limit import retry_after_seconds
from rota.runners.gateway.core.state import Phase, Registry, RunnerConnection
from rota.runners.gateway.core.timers import Timers

HELLO_S: Final = 10.0
ALIVE_S: Final = 1.0
"""A connection that is still open this long after its welcome was not abandoned by its runner."""
REASON_MAX: Final = 120
"""The most characters in a close reason. A close frame has room for 123 bytes."""

TimerKey = tuple[str, int | str]
"""A timer's type (`hello`, `alive`, `silence` or `job`) and its connection number or job id."""


class Connections:
    """Manages a replica's connections and its draining state."""

    def __init__(self, out: Outbox, registry: Registry, timers: Timers[TimerKey]) -> None:
        self.draining: str | None = None
        self.registry = registry
        self._out = out
        self._timers = timers

    def opened(self, event: events.Opened) -> None:
        """Registers a new connection and starts its timeouts."""
        conn = RunnerConnection(event.connection, event.host, self._out.now)
        self.registry.connections[conn.number] = conn
        self._timers.set(("hello", conn.number), self._out.now + HELLO_S)
        self._timers.set(("silence", conn.number), self._out.now + messages.DEAD_AFTER_S)

    def start_authentication(self, conn: RunnerConnection) -> None:
        """Marks a connection as being authenticated, and cancels its hello timeout."""
        conn.phase = Phase.CHECKING
        self.registry.checking[conn.number] = conn
        self._timers.drop(("hello", conn.number))

    def welcomed(self, conn: RunnerConnection) -> None:
        """Marks a connection as open, and sets the time at which it counts as alive without having sent a message."""
        conn.phase, conn.welcomed_at = Phase.OPEN, self._out.now
        self.registry.update_idle(conn)
        self._timers.set(("alive", conn.number), self._out.now + ALIVE_S)

    def bytes_received(self, event: events.BytesReceived) -> None:
        """Resets the connection's silence timeout."""
        self.touch(event.connection)

    def lost(self, event: events.Lost) -> None:
        """Removes a connection whose socket was closed by either side."""
        conn = self.registry.connections.pop(event.connection, None)
        if conn is not None:
            self._leave(conn, "the connection is gone")
            for kind in ("hello", "alive", "silence"):
                self._timers.drop((kind, conn.number))

    def touch(self, connection: int) -> RunnerConnection | None:
        """Records activity on a connection and returns it. Returns None if it is unknown or closing."""
        conn = self.registry.connections.get(connection)
        if conn is None or conn.phase is Phase.CLOSING:
            return None
        conn.last_seen_at = self._out.now
        return conn

    def in_phase(self, connection: int, *phases: Phase) -> RunnerConnection | None:
        """Returns the connection if it is in one of these phases."""
        conn = self.registry.connections.get(connection)
        return conn if conn is not None and conn.phase in phases else None

    def bar(self, name: str) -> None:
        """Blocks a runner or organisation in all pending authentications, whose database reads may be stale."""
        for conn in self.registry.checking.values():
            conn.barred.add(name)

    def send_drain(self, conn: RunnerConnection) -> None:
        """Sends `drain` to a runner that has connected while this replica stops."""
        if self.draining is not None:
            self._out.send(conn, messages.Drain(reason=self.draining))

    def stop(self, reason: str) -> None:
        """Closes all connections. Their jobs stay leased."""
        self.draining = reason
        for conn in list(self.registry.connections.values()):
            if conn.phase is not Phase.CLOSING:
                self.close_with_bye(conn, CloseCode.GOING_AWAY, reason)

    def due(self, kind: str, number: int) -> None:
        """Handles a connection's timer: closes the connection if it has timed out, or sets the timer again."""
        conn = self.registry.connections.get(number)
        if conn is None or conn.phase is Phase.CLOSING:
            return
        silent_at = conn.last_seen_at + messages.DEAD_AFTER_S
        if kind == "hello":
            self.close(conn, CloseCode.UNSUPPORTED, f"no hello within {HELLO_S:.0f} s")
        elif self._out.now >= silent_at:
            self.close(conn, CloseCode.HEARTBEAT_TIMEOUT, f"nothing came for {messages.DEAD_AFTER_S} s")
        else:
            self._timers.set(("silence", number), silent_at)

    def close(self, conn: RunnerConnection, code: int, reason: str) -> None:
        """Closes a connection without sending `bye`."""
        self._out.emit(events.Close(conn.number, code, reason[:REASON_MAX]))
        self._leave(conn, reason)

    def close_with_bye(
        self,
        conn: RunnerConnection,
        code: int,
        reason: str,
        retry_after_s: float | None = None,
        server_time: str | None = None,
    ) -> None:
        """Sends `bye` with the reason and an optional retry delay, then closes the connection."""
        wait = None if retry_after_s is None else retry_after_seconds(retry_after_s)
        self._out.send(conn, messages.Bye(reason=reason, retry_after_sec=wait, server_time=server_time))
        self.close(conn, code, reason)

    def _leave(self, conn: RunnerConnection, reason: str) -> None:
        """Detaches a connection from its jobs, which stay live until their leases expire or the runner reconnects."""
        welcomed = conn.phase is Phase.OPEN
        self.registry.forget(conn)
        for live in conn.jobs.values():
            live.conn, live.left_at = None, self._out.now
        conn.jobs.clear()
        if welcomed and conn.identity is not None:
            self._out.emit(events.Seen(conn.number, conn.identity, None, reason))
