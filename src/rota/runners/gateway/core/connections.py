"""The life cycle of runner connections: opening, timeouts, draining and closing.

A connection has a timeout for its hello and one for silence. Its jobs stay live after it closes, because their leases
decide how long the runner has to reconnect.
"""

from typing import Final

from rota.runners import messages
from rota.runners.codes import CloseCode
from rota.runners.gateway.core import events
from rota.runners.gateway.core.outbox import Outbox
from rota.runners.gateway.core.rate_limit import told_s
from rota.runners.gateway.core.state import Phase, Registry, RunnerConnection
from rota.runners.gateway.core.timers import Timers

HELLO_S: Final = 10.0
REASON_MAX: Final = 120
"""The most characters in a close reason. A close frame has room for 123 bytes."""

TimerKey = tuple[str, int | str]
"""A timer's type (`hello`, `link` or `job`) and its connection number or job id."""


class Connections:
    """Manages a replica's connections and its draining state."""

    def __init__(self, out: Outbox, registry: Registry, timers: Timers[TimerKey]) -> None:
        self.draining: events.Drain | None = None
        self.registry = registry
        self._out = out
        self._timers = timers

    def opened(self, event: events.Opened) -> None:
        """Registers a new connection and starts its timeouts."""
        link = RunnerConnection(event.connection, event.host, self._out.now)
        self.registry.links[link.number] = link
        self._timers.set(("hello", link.number), self._out.now + HELLO_S)
        self._timers.set(("link", link.number), self._out.now + messages.DEAD_AFTER_S)

    def greeted(self, link: RunnerConnection) -> None:
        """Marks a connection as being authenticated, and cancels its hello timeout."""
        link.phase = Phase.CHECKING
        self.registry.checking[link.number] = link
        self._timers.drop(("hello", link.number))

    def heard(self, event: events.BytesReceived) -> None:
        """Resets the connection's silence timeout."""
        self.alive(event.connection)

    def lost(self, event: events.Lost) -> None:
        """Removes a connection whose socket was closed by either side."""
        link = self.registry.links.pop(event.connection, None)
        if link is not None:
            self._leave(link, "the connection is gone")
            self._timers.drop(("hello", link.number))
            self._timers.drop(("link", link.number))

    def alive(self, connection: int) -> RunnerConnection | None:
        """Records activity on a connection and returns it. Returns None if it is unknown or closing."""
        link = self.registry.links.get(connection)
        if link is None or link.phase is Phase.CLOSING:
            return None
        link.heard_at = self._out.now
        return link

    def waiting(self, connection: int, *phases: Phase) -> RunnerConnection | None:
        """Returns the connection if it is in one of these phases."""
        link = self.registry.links.get(connection)
        return link if link is not None and link.phase in phases else None

    def bar(self, name: str) -> None:
        """Blocks a runner or organisation in all pending authentications, whose database reads may be stale."""
        for link in self.registry.checking.values():
            link.barred.add(name)

    def drain(self, event: events.Drain) -> None:
        """Stops assigning jobs and notifies the runners."""
        if self.draining is not None:
            return
        self.draining = event
        for link in self.registry.links.values():
            if link.phase is Phase.OPEN:
                self.tell_drain(link)

    def tell_drain(self, link: RunnerConnection) -> None:
        """Sends `drain` to one runner if this replica is draining."""
        if self.draining is not None:
            self._out.send(link, messages.Drain(reason=self.draining.reason, deadline_sec=self.draining.deadline_s))

    def stop(self, reason: str) -> None:
        """Closes all connections. Their jobs stay leased."""
        self.draining = self.draining or events.Drain(reason)
        for link in list(self.registry.links.values()):
            if link.phase is not Phase.CLOSING:
                self.goodbye(link, CloseCode.GOING_AWAY, reason)

    def due(self, kind: str, number: int) -> None:
        """Handles a connection's timer: closes the connection if it has timed out, or sets the timer again."""
        link = self.registry.links.get(number)
        if link is None or link.phase is Phase.CLOSING:
            return
        silent_at = link.heard_at + messages.DEAD_AFTER_S
        if kind == "hello":
            self.end(link, CloseCode.UNSUPPORTED, f"no hello within {HELLO_S:.0f} s")
        elif self._out.now >= silent_at:
            self.end(link, CloseCode.HEARTBEAT_TIMEOUT, f"nothing came for {messages.DEAD_AFTER_S} s")
        else:
            self._timers.set(("link", number), silent_at)

    def end(self, link: RunnerConnection, code: int, reason: str) -> None:
        """Closes a connection without sending `bye`."""
        self._out.say(events.Close(link.number, code, reason[:REASON_MAX]))
        self._leave(link, reason)

    def goodbye(
        self,
        link: RunnerConnection,
        code: int,
        reason: str,
        retry_after_s: float | None = None,
        server_time: str | None = None,
    ) -> None:
        """Sends `bye` with the reason and an optional retry delay, then closes the connection."""
        wait = None if retry_after_s is None else told_s(retry_after_s)
        self._out.send(link, messages.Bye(reason=reason, retry_after_sec=wait, server_time=server_time))
        self.end(link, code, reason)

    def _leave(self, link: RunnerConnection, reason: str) -> None:
        """Detaches a connection from its jobs, which stay live until their leases expire or the runner reconnects."""
        welcomed = link.phase is Phase.OPEN
        self.registry.forget(link)
        for live in link.jobs.values():
            live.link, live.left_at = None, self._out.now
        link.jobs.clear()
        if welcomed and link.identity is not None:
            self._out.say(events.Seen(link.number, link.identity, None, reason))
