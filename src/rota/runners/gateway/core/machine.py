"""The gateway's state machine: events in, commands out, and no I/O.

A runner sends a hello, is authenticated and welcomed, and then receives jobs for its free slots and ops for its
sessions. The database is the authority on every lease. A job stays live until its lease expires, even without a
connection, so that its runner can reconnect.

This module only routes events to the components. `outbox`, `connections`, `ops` and `jobs` hold the shared state;
`admission`, `heartbeats`, `assignment`, `reports`, `omissions` and `termination` build on them.
"""

from collections.abc import Callable, Mapping
from random import Random
from typing import Any

from rota.runners import handshake, messages
from rota.runners.codes import CloseCode, ErrorCode
from rota.runners.gateway.core import events
from rota.runners.gateway.core.admission import Admission, Rules
from rota.runners.gateway.core.assignment import Assignment
from rota.runners.gateway.core.claim_coalescer import ClaimCoalescer
from rota.runners.gateway.core.connections import Connections, TimerKey
from rota.runners.gateway.core.events import Command, Event
from rota.runners.gateway.core.heartbeats import Heartbeats
from rota.runners.gateway.core.jobs import LiveJobs, class_of_fault
from rota.runners.gateway.core.omissions import Omissions
from rota.runners.gateway.core.ops import STOPPING, Ops
from rota.runners.gateway.core.outbox import Outbox
from rota.runners.gateway.core.reports import Reports
from rota.runners.gateway.core.state import LiveJob, Phase, Registry, RunnerConnection
from rota.runners.gateway.core.termination import Termination
from rota.runners.gateway.core.timers import Timers
from rota.runners.messages import OfJob
from rota.runners.records import RUNNER_STOPPED
from rota.runners.token import TokenKeys


class Gateway:
    """The complete state of one replica.

    Args:
        rules: The replica's configuration.
        keys: The keys for job tokens, which must be the same on all replicas.
        random: The source of message and op ids.
    """

    def __init__(self, rules: Rules, keys: TokenKeys, random: Random) -> None:
        self.rules = rules
        self.registry = Registry()
        self._timers: Timers[TimerKey] = Timers()
        self._out = out = Outbox(random)
        coalescer = ClaimCoalescer()
        self._connections = connections = Connections(out, self.registry, self._timers)
        self._ops = ops = Ops(out)
        self._jobs = jobs = LiveJobs(out, connections, self._timers, ops, coalescer)
        self._admission = admission = Admission(rules, out, connections, ops, jobs)
        self._heartbeats = heartbeats = Heartbeats(out, connections, jobs)
        self._assignment = assignment = Assignment(out, connections, jobs, coalescer, keys)
        self._reports = Reports(out, connections, ops, jobs, assignment=assignment, keys=keys)
        self._omissions = omissions = Omissions(out, connections, jobs)
        self._termination = termination = Termination(out, connections, ops, jobs, assignment)
        self._handlers: Mapping[type, Callable[[Any], None]] = frozendict(
            {
                events.Opened: connections.opened,
                events.BytesReceived: connections.bytes_received,
                events.Lost: connections.lost,
                events.Received: self._received,
                events.Garbled: self._garbled,
                events.Verified: admission.verified,
                events.Refused: admission.refused,
                events.Kept: admission.kept,
                events.Elsewhere: admission.elsewhere,
                events.Listening: admission.listening,
                events.LeasesFound: omissions.found,
                events.Demand: assignment.demand,
                events.Claimed: assignment.claimed,
                events.Renewed: heartbeats.renewed,
                events.Unsendable: termination.unsendable,
                events.LeaseLost: termination.lease_lost,
                events.RunnerReconnectedElsewhere: termination.moved,
                events.CancelJob: termination.cancelled,
                events.JobEnded: termination.ended,
                events.Revoked: termination.revoked,
                events.Forbidden: termination.forbidden,
                events.OpRequested: self._op_requested,
                events.OpRequestAbandoned: self._op_abandoned,
                events.Stop: self._stop,
                events.Tick: self._tick,
            }
        )
        self._message_handlers: Mapping[type, Callable[[RunnerConnection, Any], None]] = frozendict(
            {
                messages.RunnerHeartbeat: heartbeats.heartbeat,
                messages.Ready: assignment.ready,
                messages.Drain: self._runner_drains,
                messages.Bye: self._bye,
            }
        )

    @property
    def jobs(self) -> Mapping[str, LiveJob]:
        """The live jobs, by id."""
        return self._jobs.by_id

    @property
    def draining(self) -> str | None:
        """Why the replica is stopping, or None if it is not."""
        return self._connections.draining

    def handle(self, event: Event, now: float, wall: float) -> list[Command]:
        """Handles one event and returns the commands to execute, in order.

        Args:
            event: The next event.
            now: The time of a monotonic clock, in seconds.
            wall: The Unix time, for timestamps in messages and for token expiry.
        """
        self._out.begin(now, wall)
        self._handlers[type(event)](event)
        return self._out.take()

    def next_at(self) -> float | None:
        """Returns when the next `Tick` is needed, or None if no deadline is pending."""
        return self._timers.next_at()

    def live(self, session_id: str) -> LiveJob | None:
        """Returns the live job of a session, if it is on this replica."""
        return self._jobs.of_session(session_id)

    def _received(self, event: events.Received) -> None:
        conn = self._connections.touch(event.connection)
        if conn is None:
            return
        message = event.frame.message
        self._omissions.alive(conn.number)
        if conn.phase is Phase.HELLO and isinstance(message, messages.Hello):
            self._admission.hello(conn, message)
        elif conn.phase is not Phase.OPEN:
            self._connections.close(conn, CloseCode.UNSUPPORTED, f"{message.type} came before the welcome")
        elif isinstance(message, messages.Hello):
            self._connections.close(conn, CloseCode.UNSUPPORTED, "a second hello")
        elif isinstance(message, OfJob):
            self._reports.take(conn, event.frame, message)
        else:
            self._message_handlers[type(message)](conn, message)

    def _garbled(self, event: events.Garbled) -> None:
        conn = self._connections.touch(event.connection)
        if conn is None:
            return
        if conn.phase is Phase.OPEN:
            if event.type == messages.OpResponse.type:
                self._reports.unreadable(conn, event)
        elif event.code == ErrorCode.UNSUPPORTED_VERSION:
            self._connections.close_with_bye(conn, CloseCode.UNSUPPORTED, handshake.supported())
        else:
            self._connections.close(conn, CloseCode.UNSUPPORTED, event.reason)

    def _runner_drains(self, conn: RunnerConnection, _message: messages.Drain) -> None:
        conn.draining = True
        self.registry.update_idle(conn)

    def _bye(self, conn: RunnerConnection, _message: messages.Bye) -> None:
        if conn.draining:  # the runner is shutting down and will not come back for its jobs
            for live in list(conn.jobs.values()):
                self._jobs.expire(live, RUNNER_STOPPED, failure_class=class_of_fault(conn), stopped=True)
        self._connections.close(conn, CloseCode.NORMAL, "goodbye")

    def _op_requested(self, event: events.OpRequested) -> None:
        live = self._jobs.of_session(event.session_id)
        if self._ops.request(event, live) and live is not None:
            self._jobs.watch(live)

    def _op_abandoned(self, event: events.OpRequestAbandoned) -> None:
        live = self._ops.abandon(event)
        if live is not None:
            self._jobs.watch(live)

    def _stop(self, event: events.Stop) -> None:
        self._ops.stopping = True
        for live in self._jobs.by_id.values():
            self._ops.release(live, 504, "op_timeout", STOPPING)
        self._connections.stop(event.reason)

    def _tick(self, _event: events.Tick) -> None:
        for kind, key in self._timers.due(self._out.now):
            if kind == "job":
                self._termination.due(str(key))
            elif kind == "alive":
                self._omissions.alive(int(key))
            else:
                self._connections.due(kind, int(key))
