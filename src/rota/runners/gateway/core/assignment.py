"""Assigns queued jobs to runners: claims them, offers them, and withdraws offers.

The database decides which jobs a claim returns. This module decides which runner claims, and checks that the jobs still
suit it. A declined job is not offered to the same runner again for a while, which prevents a loop. If a runner passes
over a job, for example a retry that has failed on it, the next idle runner claims.
"""

from collections import Counter
from typing import Final

from rota.runners import messages
from rota.runners.codes import JobType
from rota.runners.gateway.core import events
from rota.runners.gateway.core.claim_coalescer import ClaimCoalescer, RunnerGroup
from rota.runners.gateway.core.connections import Connections
from rota.runners.gateway.core.events import Identity, Job
from rota.runners.gateway.core.jobs import LiveJobs, runner_id_of
from rota.runners.gateway.core.outbox import Outbox
from rota.runners.gateway.core.state import LiveJob, Phase, RunnerConnection, State
from rota.runners.matching import Needs, is_eligible, target_of, unmet_requirement
from rota.runners.token import Claims, TokenKeys, expiry

ACCEPT_S: Final = 10.0
CLAIM_MAX: Final = 16
"""The most jobs per claim. A runner with more free slots claims again immediately."""
DECLINED_S: Final = 60.0
"""How long a job is withheld from a runner that was busy or did not answer the offer."""
REFUSED_S: Final = 86_400.0
"""How long a job is withheld from a runner that is unable to run it."""
DECLINED_MAX: Final = 64


class Assignment:
    """Decides which runner is offered which job."""

    def __init__(
        self, out: Outbox, connections: Connections, jobs: LiveJobs, coalescer: ClaimCoalescer, keys: TokenKeys
    ) -> None:
        self._out = out
        self._connections = connections
        self._jobs = jobs
        self._coalescer = coalescer
        self._keys = keys

    def demand(self, event: events.Demand) -> None:
        """Starts claims for newly queued jobs, beginning with the suitable runner that has been idle longest."""
        self._coalescer.invalidate()
        self._coalescer.demands += 1
        self._claim_for(event, set())

    def _claim_for(self, event: events.Demand, asked: set[int]) -> None:
        idle = self._connections.registry.idle(event.needs.target, event.needs.org_id)
        if event.preferred_labels:
            idle.sort(key=lambda conn: len(event.preferred_labels.difference(conn.capabilities.labels)))
        # A notification does not name the template, so runners with each set of templates must claim.
        each_set = event.needs.job_type == JobType.REMOTION and event.needs.template is None
        slots: Counter[tuple[str, ...] | None] = Counter()
        for conn in idle:
            templates = conn.capabilities.templates if each_set else None
            if slots[templates] >= event.count:
                if not each_set:
                    return
            elif conn.number not in asked and unmet_requirement(event.needs, conn.capabilities) is None:
                slots[templates] += conn.free
                asked.add(conn.number)
                conn.claims_for = (event, asked)
                self._claim(conn)
                self._connections.registry.update_idle(conn)

    def ready(self, conn: RunnerConnection, message: messages.Ready) -> None:
        """Records a runner's free slots, and starts a claim or waits for that of an equivalent runner."""
        conn.reported_free = message.free_slots - sum(live.state is State.OFFERED for live in conn.jobs.values())
        self._claim_coalesced(conn)
        self._connections.registry.update_idle(conn)

    def claimed(self, event: events.Claimed) -> None:
        """Offers the claimed jobs to the runner, and releases those that it cannot take any more."""
        conn = self._connections.registry.connections.get(event.connection)
        requested, queue_empty, missed = 0, False, False
        if conn is not None:
            requested, conn.claiming = conn.claiming, 0
            queue_empty = (
                not event.jobs and not conn.declined and conn.claim_generation[0] == self._coalescer.generation
            )
            # A job announced while the claim was in flight may be newer than the claim's snapshot.
            missed = len(event.jobs) < requested and conn.claim_generation[1] != self._coalescer.demands
        for job in event.jobs:
            if conn is None or conn.phase is not Phase.OPEN or conn.draining or self._connections.draining is not None:
                self._out.emit(events.Release(job.lease, "", "the runner is gone or drains"))
            elif (why := _unfit(conn, job)) is not None:
                self._out.emit(events.Release(job.lease, runner_id_of(conn), why))
            else:
                self._assign(conn, job)
        if conn is not None and conn.phase is Phase.OPEN:
            if missed or conn.claim_again or (requested and len(event.jobs) >= requested):
                self._claim(conn)
            self._connections.registry.update_idle(conn)
            claims_for, conn.claims_for = conn.claims_for, None
            if event.passed_over and claims_for is not None:
                self._claim_for(*claims_for)
        self._wake_followers(event.connection, queue_empty=queue_empty and not event.passed_over)

    def decline(
        self, conn: RunnerConnection | None, live: LiveJob, reason: str, *, permanent: bool, silent: bool = False
    ) -> None:
        """Withdraws an offer that the runner rejected or, if `silent`, did not answer."""
        self._out.emit(events.Release(live.job.lease, live.runner_id, reason))
        # A disconnected runner may have resumed the job at another replica, where the release has no effect.
        lost = None if conn is None else "the runner declined the job; it is queued again"
        self._jobs.forget(live, lost, by_runner=not silent)
        if conn is not None:
            conn.declined[live.job.lease.job_id] = self._out.now + (REFUSED_S if permanent else DECLINED_S)
            while len(conn.declined) > DECLINED_MAX:
                conn.declined.popitem(last=False)

    def unanswered(self, live: LiveJob) -> None:
        """Withdraws an offer that timed out. The runner gets no other until it reports free slots again."""
        conn = live.conn
        self.decline(conn, live, f"no answer within {ACCEPT_S:.0f} s", permanent=False, silent=True)
        if conn is not None:
            conn.reported_free = 0
            self._connections.registry.update_idle(conn)

    def _claim(self, conn: RunnerConnection) -> None:
        if conn.claiming:
            conn.claim_again = True
            return
        slots = min(conn.free, CLAIM_MAX)
        if slots <= 0 or self._connections.draining is not None or conn.identity is None:
            return
        while conn.declined and next(iter(conn.declined.values())) <= self._out.now:
            conn.declined.popitem(last=False)
        conn.claiming, conn.claim_again = slots, False
        conn.claim_generation = (self._coalescer.generation, self._coalescer.demands)
        self._out.emit(
            events.Claim(
                connection=conn.number,
                identity=conn.identity,
                target=target_of(conn.identity.kind),
                org_id=conn.identity.org_id,
                capabilities=conn.capabilities,
                slots=slots,
                without=tuple(conn.declined),
            )
        )

    def _claim_coalesced(self, conn: RunnerConnection) -> None:
        if conn.identity is None:
            return
        group = _group_of(conn, conn.identity)
        if self._coalescer.is_empty(group, self._out.now) or self._coalescer.join(group, [conn.number]):
            return
        self._claim(conn)
        if conn.claiming:
            self._coalescer.lead(group, conn.number)

    def _wake_followers(self, connection: int, *, queue_empty: bool) -> None:
        """Continues with the runners that waited for this connection's claim.

        `queue_empty` means that the claim found no job, and that theirs would not either.
        """
        ended = self._coalescer.finish(connection)
        if ended is None:
            return
        group, waiting = ended
        if queue_empty:
            self._coalescer.note_empty(group, self._out.now)
            return
        while waiting and not self._coalescer.join(group, waiting):
            conn = self._connections.registry.connections.get(waiting.popleft())
            if conn is not None:
                self._claim_coalesced(conn)

    def _assign(self, conn: RunnerConnection, job: Job) -> None:
        older = self._jobs.by_id.get(job.lease.job_id)
        if older is not None:
            self._jobs.forget(older, None)
        live = self._jobs.enter(conn, job, State.OFFERED)
        live.answer_by = self._out.now + ACCEPT_S
        self._jobs.attach(conn, live)
        self._jobs.watch(live)
        conn.reported_free -= 1
        exp = expiry(wall=self._out.wall, timeout_s=job.timeout_s)
        token = self._keys.mint(Claims(job.lease.job_id, job.lease.epoch, job.org_id, exp, job.session_id))
        live.token = (token, exp)
        assign = messages.Assign(
            job_type=job.job_type,
            lease_epoch=job.lease.epoch,
            job_token=token,
            attempt=job.attempt,
            timeout_sec=job.timeout_s,
            limits=job.limits,
            requires=job.requires,
            spec=job.spec,
            org_id=job.org_id,
            one_shot=job.one_shot,
        )
        self._out.send(conn, assign, job.lease.job_id, job.session_id)


def _group_of(conn: RunnerConnection, identity: Identity) -> RunnerGroup:
    return identity.kind, identity.org_id, conn.capabilities


def _unfit(conn: RunnerConnection, job: Job) -> str | None:
    """Returns why the job must not go to this runner, or None. Double-checks `claim_jobs.sql`."""
    assert conn.identity is not None
    needs = Needs(job.target, job.org_id, job.job_type, job.requires, job.limits.max_output_bytes)
    if not is_eligible(needs, kind=conn.identity.kind, org_id=conn.identity.org_id):
        return "the job is not for this runner"
    return unmet_requirement(needs, conn.capabilities)
