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

BEATS_MAX: Final = 4
"""The most heartbeats per connection that wait for the database. Further ones are dropped."""


class Heartbeats:
    """Renews the leases listed in heartbeats and sends the answers."""

    def __init__(self, out: Outbox, links: Connections, jobs: LiveJobs) -> None:
        self._out = out
        self._links = links
        self._jobs = jobs

    def beat(self, link: RunnerConnection, beat: messages.RunnerHeartbeat) -> None:
        """Records the runner's free slots and queues the renewal of its leases."""
        listed = {held.job_id for held in beat.running}
        link.reported = beat.free_slots - sum(job_id not in listed for job_id in link.jobs)
        self._links.registry.place(link)
        if len(link.beats) >= BEATS_MAX:
            return
        link.beats.append(beat)
        if len(link.beats) == 1:
            self._renew(link)

    def renewed(self, event: events.Renewed) -> None:
        """Answers the oldest pending heartbeat with the result of its renewal."""
        link = self._links.waiting(event.connection, Phase.OPEN)
        if link is None or not link.beats:
            return
        unknown = _leases(link.beats[0]) if event.lost is None else event.unknown
        self._answer(link, frozenset(event.lost or ()), unknown=frozenset(unknown))
        self._renew(link)

    def _renew(self, link: RunnerConnection) -> None:
        """Requests the renewal for the oldest pending heartbeat. Answers it at once if it has no valid lease."""
        while link.beats:
            valid = tuple(lease for lease in _leases(link.beats[0]) if _holds(link, lease))
            if valid:
                self._out.say(events.Renew(link.number, valid))
                return
            self._answer(link, frozenset(), unknown=frozenset())

    def _answer(self, link: RunnerConnection, lost: frozenset[Lease], *, unknown: frozenset[Lease]) -> None:
        answers: list[messages.LeaseAnswer] = []
        for lease in _leases(link.beats.popleft()):
            ok, known = _holds(link, lease) and lease not in lost, lease not in unknown
            if ok and known:
                live = link.jobs[lease.job_id]
                self._jobs.renewed(live)
                self._jobs.watch(live)
            if known or not ok:
                answers.append(messages.LeaseAnswer(job_id=lease.job_id, ok=ok))
        now = timestamps.stamp(self._out.wall)
        self._out.send(link, messages.GatewayHeartbeat(server_time=now, leases=tuple(answers)))
        for gone in map(self._jobs.of, lost):
            if gone is not None:
                self._jobs.forget(gone, "its lease is gone")


def _leases(beat: messages.RunnerHeartbeat) -> list[Lease]:
    return [Lease(held.job_id, held.lease_epoch) for held in beat.running]


def _holds(link: RunnerConnection, lease: Lease) -> bool:
    live = link.jobs.get(lease.job_id)
    return live is not None and live.job.lease == lease
