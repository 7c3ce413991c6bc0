"""The claim planner: passes a worker's events to the parts that decide, and puts their statements in order. Pure.

A driver passes each event to `handle` and carries out the commands that it returns. After an event, it asks `next` for
statements, runs one at a time, and reports each with `Replied` or `Failed`. It sends `TimerFired` at `wake_at`.

Claims come in rounds, in which each group of kinds has one turn, so that no group starves another. The planner records
what has happened since the last round began, and `_round_starts_at` decides from that and `NEXT_ROUND` when the next
one starts. Most rounds have only the claim that `plain.py` decides. See docs/ARCHITECTURE.md.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import groupby
from math import inf
from operator import attrgetter
from typing import Final, Literal, assert_never

from rota.queue.job import ClaimedJob, ClaimRequest, SharedClaim, with_chunks
from rota.worker.claiming import events, overtaking
from rota.worker.claiming.by_task import ByTask
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.competition import ClaimPolicy, Competition
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.events import Admit, Claim, Command, Disown, Event, GiveBack, Start, Statement, Subscribe
from rota.worker.claiming.held import Limit, Wait
from rota.worker.claiming.look_ahead import LookAhead
from rota.worker.claiming.offers import Part
from rota.worker.claiming.plain import PlainClaims
from rota.worker.claiming.prefetch import Prefetcher
from rota.worker.claiming.wake_ups import WakeUps

COALESCE_S: Final = 0.002
"""How long a freed slot waits for more to free up before the next claim: about the duration of a claim."""
BATCH_WAIT_S: Final = 0.05
"""How long after a full claim the next one waits for two thirds of the spare places."""
RESERVE_AFTER_S: Final = 0.25
"""The budget's reserve opens when no job has started for this long. Otherwise a waiting kind soon gets a place."""

Stage = Literal["disown", "competition", "plain", "overtaking", "look_ahead", "reserve", "subscribe", "policy_query"]
"""The parts of a round, in order. Each is a cause once it has sent a statement."""
Cause = Literal[Stage, "hint", "timer", "failure", "places_left", "scarce_slot"]

NEXT_ROUND: Final[frozendict[Cause, Literal["at_once", "with_batch"]]] = frozendict({
    "disown":       "with_batch",
    "competition":  "with_batch",
    "plain":        "with_batch",
    "overtaking":   "at_once",     # A further job may overtake, and it needs no free slot.
    "look_ahead":   "with_batch",  # This stage repeats until it has nothing to claim.
    "reserve":      "at_once",     # It claims one job, and the reserve may have more places.
    "subscribe":    "with_batch",  # Its reply is a hint.
    "policy_query": "at_once",     # Its reply may add spare places.
    "hint":         "at_once",     # Jobs may have become due, or have been chosen by looking ahead.
    "timer":        "at_once",     # The wait for a batch is over.
    "failure":      "at_once",     # The rest of the round was dropped.
    "places_left":  "at_once",     # The winners have not filled their places, so other kinds may.
    "scarce_slot":  "at_once",     # A CPU slot or a share of the exec slots is free, which another kind may use.
})  # fmt: skip
"""How each cause lets the next round start. A batch of free slots is worth a wait: it costs less for each job."""

_AT_ONCE: Final = frozenset(cause for cause, start in NEXT_ROUND.items() if start == "at_once")
KIND_OF: Final = attrgetter("kind")


class Planner:
    """The claim planner of one worker. Times are seconds on a monotonic clock.

    Args:
        slots: The worker's limits and held jobs. Others may read them.
        policy: Decides who gets the places of the budget. The default is `ByTask`.
        listens: Whether the worker can receive notifications.
        prefetch: Whether short jobs may be claimed before they have a slot.

    Attributes:
        wake_at: When the planner needs `TimerFired`. Until that event, it only ever moves earlier.
    """

    def __init__(
        self, slots: Slots, *, policy: ClaimPolicy | None = None, listens: bool = True, prefetch: bool = True
    ) -> None:
        self.slots = slots
        self.policy = policy or ByTask(slots)
        self.prefetcher = Prefetcher(slots, enabled=prefetch)
        self.look_ahead = LookAhead(slots)
        self.wake_at = inf
        self._held = slots.held
        self._due = DueJobs(slots.kinds)
        self._plain = PlainClaims(slots, self._due, self.prefetcher)
        self._competition = Competition(slots, self._due, self.prefetcher, self.policy)
        self._wake_ups = WakeUps(slots, self._due, self._competition, listens=listens)
        self.muting = self._wake_ups.muting
        self._keyed: set[str] = set()
        """The kinds of which a job with an order key or a key limit was claimed."""
        self._causes: set[Cause] = {"hint"}
        """What has happened since the last round began. At first, any job may be due."""
        self._round: Iterator[tuple[Stage, Statement]] = iter(())
        self._in_flight: Statement | None = None
        self._stage: Stage | None = None
        """The stage of the round that has sent the last statement."""
        self._sent_at = -inf
        self._claim_failed = False
        self._completes = False
        """Whether the last claim of competing kinds was full, and could write completions."""
        self._last_start_at = -inf
        """When a job last got an ordinary place of the budget."""

    def handle(self, event: Event, now: float) -> list[Command]:  # noqa: PLR0912 - one case for each event
        """Records an event, and returns what has to be done immediately."""
        commands: list[Command] = []
        match event:
            case events.Ended():
                self._slots_freed(self._held.remove(event.jobs), now)
            case events.Replied():
                commands = self._replied(event.result, now)
            case events.Written():
                commands = self._written(event.kinds, event.requeued, now)
            case events.Notified():
                self._notified(event.kinds, event.part, now)
            case events.BecameDue():
                self._mark_due(event.kinds)
                self.policy.behind(now)
            case events.TimerFired():
                self._timer_fired(now)
            case events.Polled():
                commands = self._polled(event, now)
            case events.KindChanged():
                self._kind_changed(event)
            case events.IntakeChanged():
                self.slots.open = event.open
                self._wake_ups.outdated()
                self._mark_due(self.slots.kinds)
            case events.WaitBegan():
                self._wait_began(event.wait, now)
            case events.SlotWanted():
                self._held.want_slot(event.wait)
            case events.WaitEnded():
                self._held.end_wait(event.wait)
            case events.UnknownWaitsChanged():
                self._unknown_waits_changed(event.count)
            case events.JobsChosen():
                self._causes.add("hint")
            case events.ChunkRipens():
                self._chunk_ripens(event, now)
            case events.Failed():
                self._failed()
            case _:
                assert_never(event)
        if self._held.resuming:
            commands += self._resume()
        if self._held.prefetched:
            commands += self._advance_prefetched(now)
        if self._wake_ups.offers.open:
            commands += self._relay(now)
        self.wake_at = min(self.wake_at, self._due.next_recheck_at, self._wake_ups.poll_at)
        return commands

    def next(self, now: float) -> Statement | None:
        """Returns the statement to send now, or None if there is nothing to do before the next event."""
        assert self._in_flight is None, "the previous statement has no reply yet"
        self._sent_at = now
        planned = next(self._round, None)
        if planned is None and self.slots.paused is not None:
            planned = self._begin_round(now)
        if planned is None:
            return None
        self._stage, self._in_flight = planned
        self._causes.add(self._stage)
        if isinstance(self._in_flight, Claim):
            self._begin_claim(self._in_flight)
        return self._in_flight

    def completes_soon(self, kinds: Collection[str]) -> bool:
        """Returns whether the end of these kinds' jobs probably leads to a claim that writes their completions."""
        has_backlog = self._completes or self.slots.spare_places > 0
        return has_backlog and self.slots.sharing.issuperset(kinds)

    def _mark_due(self, kinds: Collection[str]) -> None:
        self._due.mark(kinds)
        if self._competition.ceilings:
            self._competition.reconsider(kinds)
        self._causes.add("hint")

    # Rounds

    def _begin_round(self, now: float) -> tuple[Stage, Statement] | None:
        """Returns the first statement of a new round. If it is too early for one, it sets the timer instead."""
        planned = None
        starts_at = self._round_starts_at(now)
        if starts_at <= now:
            self._causes.clear()
            self._round = self._plan_round()
            planned = next(self._round, None)
        else:
            self.wake_at = min(self.wake_at, starts_at)
        review_at = min(self._wake_ups.review_at, self.policy.query_at)
        # Only the end of a round acts on these times, so an earlier timer could fire in a loop.
        self.wake_at = min(self.wake_at, max(now + COALESCE_S, review_at))
        return planned

    def _round_starts_at(self, now: float) -> float:
        """Returns when the next round starts: now, later, or `inf` if it needs another event."""
        if self.slots.spare_places and self._waits_for_spare_places(now):
            return self._last_start_at + BATCH_WAIT_S
        if not _AT_ONCE.isdisjoint(self._causes) or self._has_batch(now):
            return now
        if self._due.highest or self._wake_ups.full_since:
            return now + COALESCE_S
        return inf

    def _waits_for_spare_places(self, now: float) -> bool:
        is_too_few = self.slots.free_places() < self.slots.spare_places * 2 // 3
        return self._completes and is_too_few and now < self._last_start_at + BATCH_WAIT_S

    def _has_batch(self, now: float) -> bool:
        kinds: Collection[str] = self._due.highest
        if self.prefetcher.held_back:
            # Beside slow jobs, few places change hands, and waiting for more than last time gains nothing.
            if self.slots.free_places() >= max(1, self._competition.batch):
                return True
            kinds = [kind for kind in kinds if kind not in self.slots.sharing]
        return self._plain.has_batch(kinds, now=now)

    def _plan_round(self) -> Iterator[tuple[Stage, Statement]]:
        """Yields the statements of a round. Each is built when the previous one has its reply, at `_sent_at`."""
        slots = self.slots
        if self._claim_failed:
            yield "disown", Disown([job.id for job in with_chunks(self.prefetcher.jobs())])
        competing = frozenset[str]()
        if len(slots.sharing) > 1:
            competing = self._competition.begin_round(now=self._sent_at)
        if competing and (claim := self._competition.claim(now=self._sent_at)):
            yield "competition", claim
        for names in self._plain.groups(without=competing):
            if claim := self._plain.claim(names, now=self._sent_at):
                yield "plain", claim
        # The next three claim jobs that have no ordinary slot.
        for share in overtaking.full_shares(slots) if slots.allowances else ():
            if claim := overtaking.claim(share, slots=slots, due=self._due.highest):
                yield "overtaking", claim
        while self._held.waits["awaits_runner"] and (claim := self.look_ahead.claim()):
            yield "look_ahead", claim
        if slots.sharing and (claim := self._reserve_claim(self._sent_at)):
            yield "reserve", claim
        if self._wake_ups.listens or self.policy.shares_load or self._wake_ups.row.kinds:
            if row := self._wake_ups.next_row(surveyed=competing, now=self._sent_at):
                yield "subscribe", row
            self.wake_at = min(self.wake_at, self._wake_ups.renew_at)
        if slots.sharing and (query := self.policy.query(self._sent_at)):
            yield "policy_query", query

    def _reserve_claim(self, now: float) -> Claim | None:
        slots = self.slots
        if len(slots.in_reserve) >= slots.budget.reserve or slots.free_places():
            return None
        if now < (opens_at := self._last_start_at + RESERVE_AFTER_S):
            self.wake_at = min(self.wake_at, opens_at)
            return None
        candidates = self._competition.reserve_candidates(now=now)
        self._wake_ups.need(map(KIND_OF, candidates))
        return self._competition.reserve_claim(candidates)

    # Statements

    def _begin_claim(self, claim: Claim) -> None:
        self._due.begin_claim()
        # No prefetched job may take these places meanwhile.
        places = claim.places
        if places is None:
            places = sum([one.free for one in claim.requests if one.kind in self.slots.sharing])
        self.slots.claiming_places = places

    def _end_claim(self) -> None:
        self.slots.claiming_places = 0
        self._due.end_claim()

    def _failed(self) -> None:
        if self._stage == "subscribe":
            self._wake_ups.lost()
        elif self._stage != "policy_query":
            self._claim_failed = True
        self._in_flight = None
        self._round = iter(())
        self._causes.add("failure")
        self._end_claim()

    def _replied(self, result: SharedClaim | list[ClaimedJob] | bool | None, now: float) -> list[Command]:
        statement, self._in_flight = self._in_flight, None
        self._claim_failed = False
        if isinstance(statement, Claim):
            assert isinstance(result, SharedClaim | list), "a claim returns jobs"
            return self._claimed(statement, result, now)
        if isinstance(statement, Subscribe):
            self._mark_due(self._wake_ups.stored(statement, sent_at=self._sent_at, now=now))
        elif self._stage == "policy_query":
            self.policy.answered(result=bool(result), now=now)
        return []

    def _claimed(self, claim: Claim, result: SharedClaim | list[ClaimedJob], now: float) -> list[Command]:
        jobs = result.jobs if isinstance(result, SharedClaim) else result
        by_kind = {kind: list(own) for kind, own in groupby(sorted(jobs, key=KIND_OF), KIND_OF)}
        self.slots.record_payloads(by_kind)
        self._keyed.update([job.kind for job in jobs if job._key_stage])
        self._keyed.update([one.kind for job in jobs if job._chunk for one in job._chunk if one._key_stage])
        offers = self._wake_ups.offers
        offer_may_have_key = not jobs and bool(offers.open) and offers.missed(now)
        requests = claim.requests
        # A claim of chosen jobs shows nothing about the head of the queue.
        if not claim.chosen:
            if isinstance(result, SharedClaim):
                requests = self._record_competition(claim, result, by_kind, now)
            else:
                self._wake_ups.record_full(self._plain.record(claim, jobs, by_kind, now=now), now=now)
            self._wake_ups.claimed(requests, by_kind, sent_at=self._sent_at)
        commands: list[Command] = []
        if offer_may_have_key or (self._keyed and self._keyed_kind_ran_out(requests)):
            commands.append(Admit(urgent=True))
        for_slots = self.prefetcher.receive(requests, jobs, by_kind, sent_at=self._sent_at, now=now)
        if started := self._held.add_running(for_slots):
            commands.append(Start(started, self._sent_at, prefetched=False))
            self._record_starts({job.kind for job in started}, in_reserve=self._stage == "reserve", now=now)
        if self.slots.sharing:
            self.policy.claimed(self._competition, now=now)
        self._end_claim()
        return commands

    def _record_competition(
        self, claim: Claim, reply: SharedClaim, by_kind: Mapping[str, Sequence[ClaimedJob]], now: float
    ) -> Sequence[ClaimRequest]:
        requests = self._competition.record(claim, reply, by_kind, sent_at=self._sent_at, now=now)
        self._completes = claim.completes and len(reply.jobs) == claim.places
        if len(reply.jobs) < (claim.places or 0):
            self._causes.add("places_left")
        elif self._stage != "reserve":
            self._wake_ups.record_full(self.policy.watched_kinds(), now=now)
        return requests

    def _keyed_kind_ran_out(self, requests: Sequence[ClaimRequest]) -> bool:
        """Such a kind may have more jobs, which no claim sees before their admission."""
        return any(one.kind in self._keyed and not self._due.may_fill(one) for one in requests)

    def _record_starts(self, kinds: Collection[str], *, in_reserve: bool, now: float) -> None:
        self._wake_ups.review_soon(now)
        if in_reserve:
            self.slots.in_reserve.update(kinds)
        elif not self.slots.sharing.isdisjoint(kinds):
            self._last_start_at = now

    # Hints of due jobs

    def _notified(self, kinds: Collection[str], part: Part, now: float) -> None:
        if due := [kind for kind in kinds if self._wake_ups.notified(kind, part, now=now)]:
            self._mark_due(self._due.put_off(due, now=now))
            if part in ("anyone", "named", "full"):
                self.policy.behind(now)

    def _chunk_ripens(self, event: events.ChunkRipens, now: float) -> None:
        if event.in_s > 0:
            self._due.ripens(event.kind, in_s=event.in_s, wasted_s=event.wasted_s, now=now)
        else:
            self._mark_due([event.kind])

    def _relay(self, now: float) -> list[Command]:
        offers = self._wake_ups.offers
        kinds = offers.take_overdue(self.slots.is_full, now=now)
        # Jobs that wait for a chunk to fill stay due, so idle workers would pass them to each other in a loop.
        if kept := [kind for kind in kinds if self.slots.kinds[kind].chunking and not self.slots.is_full(kind)]:
            self._mark_due(self._due.put_off(kept, now=now))
            kinds = [kind for kind in kinds if kind not in kept]
        self.wake_at = min(self.wake_at, offers.next_relay_at())
        commands: list[Command] = [events.Relay(kinds)] if kinds else []
        if self._keyed.intersection(kinds):
            # A job with a key is not due before its admission, which offers it again.
            commands.append(Admit(urgent=False))
        return commands

    def _timer_fired(self, now: float) -> None:
        self.wake_at = inf
        self._causes.add("timer")
        self._due.recheck(now)
        if now >= self._wake_ups.poll_at:
            self._mark_due(self._wake_ups.poll(now))

    def _polled(self, event: events.Polled, now: float) -> list[Command]:
        slots = self.slots
        has_changed = event.paused != slots.paused
        slots.paused = event.paused
        if has_changed:
            self._mark_due(slots.kinds)
        else:
            # A poll does not look for due jobs of full kinds, which could overtake.
            self._mark_due([share.kind for share in overtaking.full_shares(slots)])
        # This covers the rare changes of free slots, such as those by pauses and exec servers.
        self._wake_ups.review_soon(now)
        cancelled = self.prefetcher.remove(event.cancelled) if event.cancelled else None
        return [GiveBack(cancelled)] if cancelled else []

    def _kind_changed(self, event: events.KindChanged) -> None:
        name = event.kind.name
        self.slots.put_kind(event.kind)
        self.prefetcher.measure_anew(name)
        self._wake_ups.need([name])
        self._mark_due([name])

    def _written(self, kinds: Collection[str], requeued: Collection[str], now: float) -> list[Command]:
        if not self._wake_ups.listens:
            self._wake_ups.poll_soon(now)
        if requeued:
            self.prefetcher.returned(requeued)
            self._mark_due(requeued)
        # A job counts against fleet-wide limits until its completion is written, so only now can another start.
        if limited := [kind for kind in kinds if self.slots.kinds[kind].limits.limits_concurrency]:
            self._due.mark(limited)
        keyed = self._keyed.intersection(kinds)
        return [Admit(urgent=not keyed <= self._due.highest.keys())] if keyed else []

    # Held jobs

    def _slots_freed(self, counts: Mapping[str, int], now: float) -> None:
        slots = self.slots
        for kind, count in counts.items():
            is_unwatched = kind in slots.sharing and kind in self._wake_ups.full_since
            if is_unwatched and slots.room(kind, ["task"]) <= count:
                # While it was full, neither a survey nor a notification has covered it.
                self._due.mark([kind])
            slots.in_reserve.discard(kind)
            self.prefetcher.record_ends(kind, count, now=now)
            if kind in slots.cpu_bound or kind in slots.allowances:
                self._causes.add("scarce_slot")
        self._wake_ups.slots_freed(shares_load=self.policy.shares_load, now=now)

    def _wait_began(self, wait: Wait, now: float) -> None:
        given_up = self._held.begin_wait(wait)
        if "task" in given_up:
            self._slots_freed({wait.job.kind: 1}, now)
        elif "budget" in given_up:
            # The awaited job is probably new.
            self._mark_due(self.slots.sharing)

    def _unknown_waits_changed(self, count: int) -> None:
        if count > self.slots.unknown_waits:
            self._mark_due(self.slots.sharing)
        self.slots.unknown_waits = count

    def _resume(self) -> list[Command]:
        """Ends the waits that are over, if the limits that their jobs have given up have room."""
        commands: list[Command] = []
        for wait in list(self._held.resuming.values()):
            # An allowance only rations new jobs.
            limits = self._held.needed_by(wait) - {"allowance"}
            if limits and not self._has_room_to_resume(wait.job.kind, limits):
                continue
            self._held.end_wait(wait)
            commands.append(events.Continue(wait))
        return commands

    def _has_room_to_resume(self, kind: str, limits: Collection[Limit]) -> bool:
        claim = self._in_flight
        if isinstance(claim, Claim) and (claim.chosen or "task" in limits):
            # That claim may fill the room. An ordinary one takes no slot from a job that counts against its task.
            return False
        return self.slots.room(kind, limits, is_urgent=True) > 0

    def _advance_prefetched(self, now: float) -> list[Command]:
        """Gives back the prefetched jobs that may not start any more, and starts those that have a slot."""
        commands: list[Command] = []
        if expired := self.prefetcher.expire(now=now):
            commands.append(GiveBack(expired))
        for kind in list(self._held.prefetched):
            if starts := self.prefetcher.take(kind):
                commands += starts
                self._record_starts([kind], in_reserve=False, now=now)
        self.wake_at = min(self.wake_at, self.prefetcher.next_expiry())
        return commands
