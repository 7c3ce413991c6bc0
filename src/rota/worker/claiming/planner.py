"""The claim planner: owns all that a worker knows about due jobs and free slots, and decides every claim. Pure.

A driver passes each event to `handle` and carries out the commands that it returns. After an event, it asks `next` for
statements, runs one at a time, and reports each with `Replied` or `Failed`. It sends `TimerFired` at `wake_at`.

Claims come in rounds, in which each group of kinds has one turn, so that no group starves another. A round starts at
once after a hint of new jobs, and otherwise when enough slots are free for a batch. See docs/ARCHITECTURE.md.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import groupby
from math import inf
from operator import attrgetter
from typing import Final, assert_never

from msgspec import structs

from rota.model.lease import Lease
from rota.queue.job import ClaimedJob, ClaimRequest, SharedClaim
from rota.queue.limits import NO_LIMITS
from rota.settings import WEBHOOK_KIND
from rota.worker.claiming import events, overtaking
from rota.worker.claiming.allocation import Allocator
from rota.worker.claiming.capacity import Slots, may_be_cut_short
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.events import Admit, Claim, Command, Disown, Event, GiveBack, Start, Statement, Subscribe
from rota.worker.claiming.look_ahead import LookAhead
from rota.worker.claiming.muting import Muting
from rota.worker.claiming.offers import Offers, Part
from rota.worker.claiming.prefetch import Prefetcher
from rota.worker.claiming.prefetch_gate import PrefetchGate
from rota.worker.claiming.refill import Refills, as_shared
from rota.worker.claiming.subscription import Subscription

COALESCE_S: Final = 0.002
"""How long a freed slot waits for more to free up before the next claim: about the duration of a claim."""
BATCH_WAIT_S: Final = 0.05
"""How long after a full claim the next one waits for two thirds of the budget's spare places."""
RESERVE_AFTER_S: Final = 0.25
"""The budget's reserve opens when no job has started for this long. Otherwise a waiting kind soon gets a place."""
FIRST_POLL_S: Final = 0.01
LAST_POLL_S: Final = 0.5
"""Without notifications, a worker claims again after its last job, with pauses that double between these bounds."""

KIND_OF: Final = attrgetter("kind")


class Planner:
    """The claim planner of one worker. Times are seconds on a monotonic clock.

    Args:
        slots: The worker's slots. Others may read them.
        running_jobs: Returns the jobs that occupy them.
        listens: Whether the worker can receive notifications.
        prefetch: Whether short jobs may be claimed before they have a slot.
        has_queues: Whether the worker names its queues, as a claim by queue needs.

    Attributes:
        wake_at: When the planner needs `TimerFired`. Until that event, it only ever moves earlier.
    """

    def __init__(
        self,
        slots: Slots,
        *,
        running_jobs: Callable[[], Iterable[ClaimedJob]],
        listens: bool = True,
        prefetch: bool = True,
        has_queues: bool = False,
    ) -> None:
        self.slots = slots
        self.prefetcher = Prefetcher(slots, enabled=prefetch)
        self.muting = Muting()
        self.look_ahead = LookAhead(slots, running_jobs)
        self.wake_at = inf
        self._running_jobs = running_jobs
        self._listens = listens
        self._due = DueJobs(slots.kinds)
        self._allocator = Allocator(slots, self._due)
        self._refills = Refills(slots, listens=listens)
        self._by_queue = has_queues and bool(slots.budget.in_order)
        self._completes = False
        """Whether the last shared claim was full, and could write completions."""
        self._subscription = Subscription()
        self._offers = Offers()
        self._prefetch_gate = PrefetchGate(slots)
        self._poll_at, self._poll_pause_s = inf, FIRST_POLL_S
        self._keyed: set[str] = set()
        """The kinds of which a job with an order key or a key limit was claimed."""
        self._resuming: dict[Lease, ClaimedJob] = {}
        """The idle runs that wait for a slot, in order."""
        self._round: Iterator[Statement] = iter(())
        self._at_once = True
        """Whether the next round starts without waiting for a batch of free slots."""
        self._in_flight: Statement | None = None
        self._sent_at = -inf
        self._for_reserve = False
        self._claim_failed = False
        self._last_start_at = -inf
        """When a job last got an ordinary place of the budget."""

    def handle(self, event: Event, now: float) -> list[Command]:  # noqa: PLR0912, PLR0915 - one case for each event
        """Records an event, and returns what has to be done immediately."""
        slots, commands = self.slots, list[Command]()
        match event:
            case events.Ended():
                for kind, count in event.counts.items():
                    self._ended(kind, count, now)
                self._subscription.jobs_ended(slots, now=now)
            case events.Replied():
                commands = self._replied(event.result, now)
            case events.Written():
                commands = self._written(event.kinds, event.requeued, now)
            case events.Notified():
                self._notified(event.kinds, event.part, now)
            case events.BecameDue():
                self._mark_due(event.kinds)
                if slots.budget.spare:
                    self._prefetch_gate.behind(now)
            case events.TimerFired():
                self._timer_fired(now)
            case events.Polled():
                commands = self._polled(event, now)
            case events.KindChanged():
                slots.put_kind(event.kind)
                self.prefetcher.measure_anew(event.kind.name)
                self._subscription.need([event.kind.name])
                self._mark_due([event.kind.name])
            case events.IntakeChanged():
                slots.open = event.open
                self._subscription.outdated()
                self._mark_due(slots.kinds)
            case events.Lent():
                self._mark_due(slots.sharing if event.places > slots.lent else ())
                slots.lent = event.places
            case events.SlotWanted():
                self._resuming[event.job.lease] = event.job
                commands = [self._resume(event.job)] if event.at_once else []
            case events.SlotDeclined():
                self._resuming.pop(event.job.lease, None)
            case events.WaitsChanged():
                self._at_once = True
            case events.Failed():
                self._failed()
            case _:
                assert_never(event)
        # The claim in flight may fill the free slots.
        if self._resuming and not isinstance(self._in_flight, Claim):
            commands += [self._resume(job) for job in list(self._resuming.values()) if slots.may_resume(job.kind)]
        if self.look_ahead.waits and not (isinstance(self._in_flight, Claim) and self._in_flight.chosen):
            commands += map(events.EndWait, self.look_ahead.take_resumed())
        if self.prefetcher.waiting:
            commands += self._advance_prefetched(now)
        if self._offers.open:
            commands += self._relay(now)
        self._wake_by(min(self._due.next_recheck_at, self._poll_at))
        return commands

    def next(self, now: float) -> Statement | None:
        """Returns the statement to send now, or None if there is nothing to do before the next event."""
        assert self._in_flight is None, "the previous statement has no reply yet"
        self._sent_at = now
        if (statement := next(self._round, None)) is None and self.slots.paused is not None:
            if self._waits_for_batch(now):
                self._wake_by(self._last_start_at + BATCH_WAIT_S)
            elif self._at_once or self._has_batch(now):
                self._at_once, self._round = False, self._plan_round()
                statement = next(self._round, None)
            elif self._due.highest or self._subscription.full_since:
                self._wake_by(now + COALESCE_S)
            # Only the end of a round acts on these times, so an earlier timer could fire in a loop.
            self._wake_by(max(now + COALESCE_S, min(self._subscription.review_at, self._prefetch_gate.check_at)))
        if isinstance(statement, Claim):
            self._due.begin_claim()
            self.slots.hold_places(statement.requests, statement.places)
        self._in_flight = statement
        return statement

    def completes_soon(self, kinds: Collection[str]) -> bool:
        """Returns whether the end of these kinds' jobs probably leads to a claim that writes their completions."""
        return (self._completes or self.slots.uses_spare) and self.slots.sharing.issuperset(kinds)

    def _wake_by(self, at: float) -> None:
        self.wake_at = min(self.wake_at, at)

    def _mark_due(self, kinds: Collection[str]) -> None:
        self._due.mark(kinds)
        if self._allocator.ceilings:
            self._allocator.reconsider(kinds)
        self._at_once = True

    # Planning

    def _waits_for_batch(self, now: float) -> bool:
        batch = self.slots.budget.spare * 2 // 3 if self.slots.uses_spare else 0
        return batch > 0 and self._completes and self.slots.places < batch and now < self._last_start_at + BATCH_WAIT_S

    def _has_batch(self, now: float) -> bool:
        slots, prefetcher = self.slots, self.prefetcher
        kinds: Collection[str] = self._due.highest
        if prefetcher.held_back:
            # Beside slow jobs, few places change hands, and waiting for more than last time gains nothing.
            if slots.places >= max(1, self._allocator.batch):
                return True
            kinds = [kind for kind in kinds if kind not in slots.sharing]
        return any(slots.has_room_for_batch(kind) or prefetcher.runs_low(kind, now=now) for kind in kinds)

    def _plan_round(self) -> Iterator[Statement]:
        """Yields the statements of a round. Each is built when the previous one has its reply, at `_sent_at`."""
        slots, due = self.slots, self._due.highest
        if self._claim_failed:
            yield Disown([job.id for job in self.prefetcher.jobs()])
        competing = slots.sharing if len(slots.sharing) > 1 and self._allocator.competes() else frozenset()
        self.prefetcher.hold_back(competing if competing and not self._may_prefetch() else frozenset())
        if competing and (claim := self._shared_claim(self._sent_at)):
            yield claim
        # Kinds with fleet-wide limits have a statement of their own, so that the others do not pay for those limits.
        groups: tuple[list[str], ...] = [], [], []
        for name in slots.in_line([name for name in due if name not in competing]):
            groups[2 if name == WEBHOOK_KIND else 1 if slots.kinds[name].limits else 0].append(name)
        for names in groups:
            if names and (requests := self._requests(names, self._sent_at)):
                yield Claim(requests)
        for share in overtaking.full_shares(slots) if slots.allowances else ():
            if claim := overtaking.claim(share, slots=slots, due=due, running_jobs=self._running_jobs):
                self._at_once = True
                yield claim
        while self.look_ahead.waits and (claim := self.look_ahead.claim()):
            yield claim
        if slots.sharing and (claim := self._reserve_claim(self._sent_at)):
            self._at_once = self._for_reserve = True
            yield claim
        if self._listens or slots.budget.spare or self._subscription.row.kinds:
            yield from self._subscribe(surveyed=competing)
        if self._sent_at >= self._prefetch_gate.check_at:
            self._at_once = True
            yield events.CheckPrefetch()

    def _may_prefetch(self) -> bool:
        """Returns whether prefetched jobs, which get free places first, would keep no other job waiting."""
        slots, highest = self.slots, self._due.highest
        due = slots.sharing.intersection(highest)
        if len(due) < 2 or self._allocator.wanted(enough=slots.places + 1) <= slots.places:
            return True
        are_short = all(self.prefetcher.is_short(kind, now=self._sent_at) for kind in due)
        return are_short and len({highest[kind] for kind in due} - {inf}) < 2

    def _requests(self, names: list[str], now: float) -> list[ClaimRequest]:
        if returning := self.prefetcher.returning(now=now):
            names = [name for name in names if name not in returning]
        requests = self.slots.divide(list(filter(self._due.may_fill, self.slots.requests(names))))
        return self.prefetcher.extend(requests, among=names, now=now)

    def _shared_claim(self, now: float) -> Claim | None:
        slots, prefetcher = self.slots, self.prefetcher
        returning = prefetcher.returning(now=now)
        short = [] if prefetcher.held_back else [kind for kind in self._due.highest if kind in slots.sharing]
        if not (slots.places and self._allocator.wanted(enough=1, without=returning)) and not any(
            prefetcher.runs_low(kind, now=now) for kind in short
        ):
            return None
        due = self._due.highest
        if self._by_queue and slots.places and not (returning or prefetcher.waiting):
            prefetches = prefetcher.may_spread(due, now=now) or any(prefetcher.is_short(one, now=now) for one in short)
            if not prefetches and (claim := self._refills.by_queue(due, now=now)):
                return claim
        claim = self._allocator.claim(without=returning, may_shorten=not short, now=now)
        if short:
            requests: Sequence[ClaimRequest] = prefetcher.extend(claim.requests, among=short, now=now)
        else:
            requests = prefetcher.spread(claim.requests, due, now=now)
        # Prefetched jobs end in batches anyway, and a claim for fleet-wide limits may wait for a lock.
        completes = not any([one.prefetch or (one.limits is not NO_LIMITS and one.limits) for one in requests])
        claim = structs.replace(claim, requests=requests, completes=completes)
        return self._refills.by_kind(claim, due, now=now) if completes and not claim.is_survey else claim

    def _reserve_claim(self, now: float) -> Claim | None:
        if self.slots.places or not self.slots.reserve_left:
            return None
        if now < (opens_at := self._last_start_at + RESERVE_AFTER_S):
            self._wake_by(opens_at)
            return None
        returning = self.prefetcher.returning(now=now)
        idle = [request for request in self._allocator.idle_kinds() if request.kind not in returning]
        self._subscription.need(map(KIND_OF, idle))
        return self._allocator.reserve_claim(idle, self._running_jobs())

    def _subscribe(self, *, surveyed: frozenset[str]) -> Iterator[Subscribe]:
        slots, subscription = self.slots, self._subscription
        if full := subscription.full_since:
            # Urgent jobs of the first two groups start although the kind is full, and a muting needs the row.
            subscription.need(full.keys() & [*slots.cpu_bound, *slots.allowances, *self.muting.muted])
            subscription.need([kind for kind in full if kind not in surveyed and kind not in self._due.highest])
        if row := subscription.wanted(slots, now=self._sent_at):
            yield row
        self._wake_by(subscription.renew_at)

    # Events

    def _notified(self, kinds: Collection[str], part: Part, now: float) -> None:
        for kind in kinds:
            self._offers.add(kind, part, now=now)
            if part == "named" and self.slots.is_full(kind):
                self._subscription.review_at = now
        if part in ("standby", "bystander", "full"):
            kinds = [kind for kind in kinds if not self._is_idle_for(kind)]
        if kinds:
            self._mark_due(kinds)
            if self.slots.budget.spare and part in ("anyone", "named", "full"):
                self._prefetch_gate.behind(now)

    def _is_idle_for(self, kind: str) -> bool:
        """Only such a worker can ignore a job. A busy one may have the next free slot, and must know its priority."""
        is_full = self.slots.is_full(kind) or kind in self._subscription.row.no_slot
        return not (is_full or kind in self._due.highest or self._allocator.wanted(enough=1))

    def _relay(self, now: float) -> list[Command]:
        kinds = self._offers.take_overdue(self.slots.is_full, now=now)
        self._wake_by(self._offers.next_relay_at())
        if not kinds:
            return []
        # A job with a key is not due before its admission, which offers it again.
        return [events.Relay(kinds), Admit(urgent=False)] if self._keyed.intersection(kinds) else [events.Relay(kinds)]

    def _timer_fired(self, now: float) -> None:
        self.wake_at, self._at_once = inf, True
        self._due.recheck(now)
        if now >= self._poll_at:
            # The last jobs may have enqueued others, such as the next task of a chain.
            self._poll_at = now + self._poll_pause_s if self._poll_pause_s <= LAST_POLL_S else inf
            self._poll_pause_s *= 2
            if not self._allocator.wanted(enough=1):
                self._mark_due([kind for kind in self.slots.kinds if kind not in self._due.highest])

    def _polled(self, event: events.Polled, now: float) -> list[Command]:
        slots = self.slots
        changed, slots.paused = event.paused != slots.paused, event.paused
        # A poll does not look for due jobs of full kinds, which could overtake.
        self._mark_due(slots.kinds if changed else [share.kind for share in overtaking.full_shares(slots)])
        # This covers the rare changes of free slots, such as those by pauses and exec servers.
        self._subscription.review_soon(now)
        removed = self.prefetcher.remove(event.cancelled) if event.cancelled else None
        return [GiveBack(removed)] if removed else []

    def _ended(self, kind: str, count: int, now: float) -> None:
        slots = self.slots
        if kind in slots.sharing and kind in self._subscription.full_since and not slots.free_in_limit(kind):
            # While it was full, neither a survey nor a notification has covered it.
            self._due.mark([kind])
        slots.left(kind, count)
        self.prefetcher.record_ends(kind, count, now=now)
        self._at_once |= kind in slots.cpu_bound or kind in slots.allowances

    def _resume(self, job: ClaimedJob) -> events.Continue:
        del self._resuming[job.lease]
        self.slots.occupy([job])
        return events.Continue(job)

    def _replied(self, result: SharedClaim | list[ClaimedJob] | bool | None, now: float) -> list[Command]:
        statement, self._in_flight = self._in_flight, None
        self._claim_failed = False
        if isinstance(statement, Subscribe):
            self._mark_due(self._subscription.stored(statement, sent_at=self._sent_at, now=now))
        if isinstance(statement, events.CheckPrefetch):
            self._prefetch_gate.checked(may_prefetch=bool(result), now=now)
        if not isinstance(statement, Claim):
            return []
        assert isinstance(result, SharedClaim | list), "a claim returns jobs"
        jobs = result.jobs if isinstance(result, SharedClaim) else result
        by_kind = {kind: list(own) for kind, own in groupby(sorted(jobs, key=KIND_OF), KIND_OF)}
        self._keyed.update([job.kind for job in jobs if job._key_stage])
        checks_keys = not jobs and self._offers.missed(now)
        if isinstance(result, SharedClaim):
            requests = self._record_shared(statement, result, by_kind, now)
        elif statement.chosen:
            # It shows nothing about the jobs at the head of the queue.
            requests = statement.requests
        else:
            requests = self._record_separate(statement.requests, jobs, by_kind, now)
        # A kind that has run out of jobs may have more, which no claim sees before their admission.
        admits = self._keyed and any(one.kind in self._keyed and not self._due.may_fill(one) for one in requests)
        commands: list[Command] = [Admit(urgent=True)] if admits or checks_keys else []
        if jobs := self.prefetcher.receive(requests, jobs, sent_at=self._sent_at, now=now):
            commands.append(self._start(Start(jobs, self._sent_at, prefetched=False), now))
        if self.slots.budget.spare:
            self._prefetch_gate.claimed(caught_up=not self._allocator.wanted(enough=1), now=now)
        self._end_claim()
        return commands

    def _record_separate(
        self, requests: Sequence[ClaimRequest], jobs: list[ClaimedJob], by_kind: dict[str, list[ClaimedJob]], now: float
    ) -> Sequence[ClaimRequest]:
        full = {one.kind for one in requests if len(by_kind.get(one.kind, ())) >= one.free}
        if len(full) < len(requests) and may_be_cut_short(jobs):
            full = set(map(KIND_OF, requests))
        for request in requests:
            left = inf if request.kind in full else None if request.lowest is None else request.lowest - 1
            self._record(request, got=len(by_kind.get(request.kind, ())), highest=left, now=now)
        self._subscription.record_full(full, now=now)
        return requests

    def _record_shared(
        self, claim: Claim, reply: SharedClaim, by_kind: dict[str, list[ClaimedJob]], now: float
    ) -> Sequence[ClaimRequest]:
        """Returns the requests that got places or ran out of jobs, each with its share as its free slots."""
        self._completes = claim.completes and len(reply.jobs) == claim.places
        if claim.refill or claim.is_survey:
            self._refills.record(claim, reply, sent_at=self._sent_at, now=now)
        # A refill has priorities only if it had to run as a shared claim.
        if is_refill := claim.refill and not reply.priorities:
            claim, reply = as_shared(claim, reply, self._due.highest)
            if self._by_queue and claim.requests and not reply.jobs:
                # The job of which the worker has heard may name no queue. One due kind is enough to start the survey.
                self._due.mark_at(self._refills.survey_at, claim.requests[0].kind, "survey")
        shares, priorities, due = reply.shares, reply.priorities, self._due.highest
        requests = [
            structs.replace(one, free=shares.get(one.kind, 0))
            for one in claim.requests
            if one.kind in shares or one.prefetch or (one.kind not in priorities and one.kind in due)
        ]
        self._due.record_priorities(priorities)
        skipped = self._allocator.record(claim, reply, by_kind, sent_at=self._sent_at, now=now)
        if skipped and may_be_cut_short(reply.jobs):
            skipped = set()
        for request in requests:
            own = by_kind.get(request.kind, ())
            left = None if request.kind in skipped else priorities.get(request.kind)
            self._record(request, got=len(own), highest=own[-1].priority if own and not is_refill else left, now=now)
        self._allocator.record_arrivals(reply.arrivals)
        if len(reply.jobs) < (claim.places or 0):
            self._at_once = True
        elif not self._for_reserve:
            # A claim by queue does not see the other kinds' jobs, so these need their notifications.
            self._subscription.record_full(self._refills.kinds.names if self._by_queue else self.slots.sharing, now=now)
        return requests

    def _record(self, request: ClaimRequest, *, got: int, highest: float | None, now: float) -> None:
        kind = request.kind
        self._due.record(kind, highest)
        self.muting.claimed(kind, got)
        if highest is None and kind in self._offers.open:
            self._offers.caught_up(kind, sent_at=self._sent_at)
        if request.free or got:
            self.slots.had_turn(kind, now=now)
        if got and (rate := request.limits.rate) is not None:
            # The next poll could come a whole window after these starts have left it.
            self._due.mark_at(now + rate.counted_s, kind, rate)
            if got < request.free:
                self._due.mark_at(now + rate.slice_s, kind, (rate, "slice"))

    def _failed(self) -> None:
        if isinstance(self._in_flight, Subscribe):
            self._subscription.lost()
        elif not isinstance(self._in_flight, events.CheckPrefetch):
            self._claim_failed = True
        self._in_flight, self._round, self._at_once = None, iter(()), True
        self._end_claim()

    def _end_claim(self) -> None:
        self._for_reserve = False
        self.slots.hold_places((), 0)
        self._due.end_claim()

    def _written(self, kinds: Collection[str], requeued: Collection[str], now: float) -> list[Command]:
        if not self._listens:
            self._poll_at, self._poll_pause_s = min(self._poll_at, now + FIRST_POLL_S), FIRST_POLL_S
        if requeued:
            self.prefetcher.returned(requeued)
            self._mark_due(requeued)
        # A job counts against fleet-wide limits until its completion is written, so only now can another start.
        if limited := [kind for kind in kinds if self.slots.kinds[kind].limits.limits_concurrency]:
            self._due.mark(limited)
        keyed = self._keyed.intersection(kinds)
        return [Admit(urgent=not keyed <= self._due.highest.keys())] if keyed else []

    def _advance_prefetched(self, now: float) -> list[Command]:
        """Gives back the prefetched jobs that may not start any more, and starts those that have a slot."""
        prefetcher = self.prefetcher
        commands: list[Command] = [GiveBack(expired)] if (expired := prefetcher.expire(now=now)) else []
        for kind in list(prefetcher.waiting):
            commands += [self._start(start, now) for start in prefetcher.take(kind)]
        self._wake_by(prefetcher.next_expiry())
        return commands

    def _start(self, start: Start, now: float) -> Start:
        self._subscription.review_soon(now)
        in_reserve = self._for_reserve and not start.prefetched
        if self.slots.occupy(start.jobs, in_reserve=in_reserve) and not in_reserve:
            self._last_start_at = now
        return start
