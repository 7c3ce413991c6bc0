"""Answers runners' heartbeats by renewing their leases.

A heartbeat is answered after the database has renewed its leases. A connection's heartbeats are handled one at a time,
so the answers stay in order. If the database is unavailable, the answer omits those leases and the runner's own
deadline applies.
"""

from typing import Final

from rota.runners import messages, timestamps
from rota.runners.gateway.core import events
from rota.runners.gateway.core.connections import Connections
from rota.runners.gateway.core.events import Lease
from rota.runners.gateway.core.jobs import LiveJobs
from rota.runners.gateway.core.outbox import Outbox
from rota.runners.gateway.core.state import Phase, RunnerConnection

PENDING_RENEWALS_MAX: Final = 4
"""The most heartbeats per connection that wait for the database. Further ones are answered without their leases,
because a runner matches answers to heartbeats by their order.
"""
PENDING_HEARTBEATS_MAX: Final = 1000
"""The most unanswered heartbeats per connection. Further ones are dropped."""
_WITHOUT_LEASES: Final = messages.RunnerHeartbeat(free_slots=0, running=())


class Heartbeats:
    """Renews the leases listed in heartbeats and sends the answers."""

    def __init__(self, out: Outbox, connections: Connections, jobs: LiveJobs) -> None:
        self._out = out
        self._connections = connections
        self._jobs = jobs

    def heartbeat(self, conn: RunnerConnection, heartbeat: messages.RunnerHeartbeat) -> None:
        """Records the runner's free slots and queues the renewal of its leases."""
        listed = {held.job_id for held in heartbeat.running}
        conn.reported_free = heartbeat.free_slots - sum(job_id not in listed for job_id in conn.jobs)
        conn.slotless_heartbeats = 0 if conn.offered_slots else conn.slotless_heartbeats + 1
        self._connections.registry.update_idle(conn)
        if len(conn.heartbeats) >= PENDING_HEARTBEATS_MAX:
            return
        conn.heartbeats.append(heartbeat if len(conn.heartbeats) < PENDING_RENEWALS_MAX else _WITHOUT_LEASES)
        if len(conn.heartbeats) == 1:
            self._renew(conn)

    def renewed(self, event: events.Renewed) -> None:
        """Answers the oldest pending heartbeat with the result of its renewal."""
        conn = self._connections.in_phase(event.connection, Phase.OPEN)
        if conn is None or not conn.heartbeats:
            return
        unknown = _leases(conn.heartbeats[0]) if event.lost is None else event.unknown
        self._answer(conn, frozenset(event.lost or ()), unknown=frozenset(unknown))
        self._renew(conn)

    def _renew(self, conn: RunnerConnection) -> None:
        """Requests the renewal for the oldest pending heartbeat. Answers it at once if it has no valid lease."""
        while conn.heartbeats:
            valid = tuple(lease for lease in _leases(conn.heartbeats[0]) if _holds(conn, lease))
            if valid:
                self._out.emit(events.Renew(conn.number, valid))
                return
            self._answer(conn, frozenset(), unknown=frozenset())

    def _answer(self, conn: RunnerConnection, lost: frozenset[Lease], *, unknown: frozenset[Lease]) -> None:
        answers: list[messages.LeaseAnswer] = []
        for lease in _leases(conn.heartbeats.popleft()):
            ok, known = _holds(conn, lease) and lease not in lost, lease not in unknown
            if ok and known:
                live = conn.jobs[lease.job_id]
                self._jobs.renewed(live)
                self._jobs.watch(live)
            if known or not ok:
                answers.append(messages.LeaseAnswer(job_id=lease.job_id, ok=ok))
        now = timestamps.stamp(self._out.wall)
        self._out.send(conn, messages.GatewayHeartbeat(server_time=now, leases=tuple(answers)))
        for gone in map(self._jobs.of, lost):
            if gone is not None:
                self._jobs.forget(gone, None)


def _leases(heartbeat: messages.RunnerHeartbeat) -> list[Lease]:
    return [Lease(held.job_id, held.lease_epoch) for held in heartbeat.running]


def _holds(conn: RunnerConnection, lease: Lease) -> bool:
    live = conn.jobs.get(lease.job_id)
    return live is not None and live.job.lease == lease
