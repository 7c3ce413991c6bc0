"""Assigns queued jobs to runners: claims them, offers them, and withdraws offers.

The database decides which jobs a claim returns. This module decides which runner claims, and checks that the jobs still
suit it. A declined job is not offered to the same runner again for a while, which prevents a loop.
"""

from typing import Final

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.claim_coalescer import ClaimCoalescer, Sort
from rota.runners.gateway.core.connections import Connections
from rota.runners.gateway.core.events import Identity, Job
from rota.runners.gateway.core.jobs import LiveJobs, runner_id_of
from rota.runners.gateway.core.outbox import Outbox
from rota.runners.gateway.core.state import LiveJob, Phase, RunnerConnection, State
from rota.runners.matching import Needs, belongs, lacks, target_of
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

    def __init__(self, out: Outbox, links: Connections, jobs: LiveJobs, lines: ClaimCoalescer, keys: TokenKeys) -> None:
        self._out = out
        self._links = links
        self._jobs = jobs
        self._lines = lines
        self._keys = keys

    def demand(self, event: events.Demand) -> None:
        """Starts claims for newly queued jobs, beginning with the suitable runner that has been idle longest."""
        self._lines.stir()
        self._lines.demands += 1
        wanted = event.count
        for link in self._links.registry.idle(event.needs.target, event.needs.org_id):
            if wanted <= 0:
                return
            if lacks(event.needs, link.capabilities) is None:
                wanted -= link.free
                self._claim(link)
                self._links.registry.place(link)

    def ready(self, link: RunnerConnection, message: messages.Ready) -> None:
        """Records a runner's free slots, and starts a claim or waits for that of an equivalent runner."""
        link.reported = message.free_slots - sum(live.state is State.OFFERED for live in link.jobs.values())
        self._claim_coalesced(link)
        self._links.registry.place(link)

    def claimed(self, event: events.Claimed) -> None:
        """Offers the claimed jobs to the runner, and releases those that it cannot take any more."""
        link = self._links.registry.links.get(event.connection)
        requested, queue_empty, missed = 0, False, False
        if link is not None:
            requested, link.claiming = link.claiming, 0
            queue_empty = not event.jobs and not link.declined and link.claimed_at[0] == self._lines.stirred
            # A job announced while the claim was in flight may be newer than the claim's snapshot.
            missed = len(event.jobs) < requested and link.claimed_at[1] != self._lines.demands
        for job in event.jobs:
            if link is None or link.phase is not Phase.OPEN or link.draining or self._links.draining is not None:
                self._out.say(events.Release(job.lease, "", "the runner is gone or drains"))
            elif (why := _unfit(link, job)) is not None:
                self._out.say(events.Release(job.lease, runner_id_of(link), why))
            else:
                self._assign(link, job)
        if link is not None and link.phase is Phase.OPEN:
            if missed or link.claim_again or (requested and len(event.jobs) >= requested):
                self._claim(link)
            self._links.registry.place(link)
        self._wake_followers(event.connection, queue_empty=queue_empty)

    def decline(
        self, link: RunnerConnection | None, live: LiveJob, reason: str, *, for_good: bool, silent: bool = False
    ) -> None:
        """Withdraws an offer that the runner rejected or, if `silent`, did not answer."""
        self._out.say(events.Release(live.job.lease, live.runner_id, reason))
        self._jobs.forget(live, "the runner declined the job; it is queued again", by_runner=not silent)
        if link is not None:
            link.declined[live.job.lease.job_id] = self._out.now + (REFUSED_S if for_good else DECLINED_S)
            while len(link.declined) > DECLINED_MAX:
                link.declined.popitem(last=False)

    def unanswered(self, live: LiveJob) -> None:
        """Withdraws an offer that timed out. The runner gets no other until it reports free slots again."""
        link = live.link
        self.decline(link, live, f"no answer within {ACCEPT_S:.0f} s", for_good=False, silent=True)
        if link is not None:
            link.reported = 0
            self._links.registry.place(link)

    def _claim(self, link: RunnerConnection) -> None:
        if link.claiming:
            link.claim_again = True
            return
        slots = min(link.free, CLAIM_MAX)
        if slots <= 0 or self._links.draining is not None or link.identity is None:
            return
        while link.declined and next(iter(link.declined.values())) <= self._out.now:
            link.declined.popitem(last=False)
        link.claiming, link.claim_again = slots, False
        link.claimed_at = (self._lines.stirred, self._lines.demands)
        self._out.say(
            events.Claim(
                link.number, link.identity, target_of(link.identity.kind), link.identity.org_id, link.capabilities,
                slots, tuple(link.declined),
            )
        )  # fmt: skip

    def _claim_coalesced(self, link: RunnerConnection) -> None:
        if link.identity is None:
            return
        group = _group_of(link, link.identity)
        if self._lines.is_dry(group, self._out.now) or self._lines.join(group, [link.number]):
            return
        self._claim(link)
        if link.claiming:
            self._lines.lead(group, link.number)

    def _wake_followers(self, connection: int, *, queue_empty: bool) -> None:
        """Continues with the runners that waited for this connection's claim.

        `queue_empty` means that the claim found no job, and that theirs would not either.
        """
        ended = self._lines.end(connection)
        if ended is None:
            return
        group, waiting = ended
        if queue_empty:
            self._lines.note_dry(group, self._out.now)
            return
        while waiting and not self._lines.join(group, waiting):
            link = self._links.registry.links.get(waiting.popleft())
            if link is not None:
                self._claim_coalesced(link)

    def _assign(self, link: RunnerConnection, job: Job) -> None:
        older = self._jobs.by_id.get(job.lease.job_id)
        if older is not None:
            self._jobs.forget(older, "another runner has the job")
        live = self._jobs.enter(link, job, State.OFFERED)
        live.answer_by = self._out.now + ACCEPT_S
        self._jobs.attach(link, live)
        self._jobs.watch(live)
        link.reported -= 1
        exp = expiry(wall=self._out.wall, timeout_s=job.timeout_s)
        token = self._keys.mint(Claims(job.lease.job_id, job.lease.epoch, job.org_id, exp, job.session_id))
        live.token = (token, exp)
        assign = messages.Assign(
            job_type=job.job_type, lease_epoch=job.lease.epoch, job_token=token, attempt=job.attempt,
            timeout_sec=job.timeout_s, limits=job.limits, requires=job.requires, spec=job.spec, org_id=job.org_id,
        )  # fmt: skip
        self._out.send(link, assign, job.lease.job_id, job.session_id)


def _group_of(link: RunnerConnection, identity: Identity) -> Sort:
    return identity.kind, identity.org_id, link.capabilities


def _unfit(link: RunnerConnection, job: Job) -> str | None:
    """Returns why the job must not go to this runner, or None. Double-checks `claim_jobs.sql`."""
    assert link.identity is not None
    needs = Needs(job.target, job.org_id, job.job_type, job.requires, job.limits.max_output_bytes)
    if not belongs(needs, kind=link.identity.kind, org_id=link.identity.org_id):
        return "the job is not for this runner"
    return lacks(needs, link.capabilities)
