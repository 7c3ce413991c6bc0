"""`LeaseTable`: how long a lease is valid, when it is renewed, and when its job must stop."""

import math
from dataclasses import dataclass
from itertools import pairwise
from uuid import UUID

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule, run_state_machine_as_test

from rota.model.ids import JobId
from rota.model.lease import KEEP_EVERY_S, START_REPORT_S, HeldLease, Lease, LeaseTable, Loss, Renewal

LEASE_S = 300.0
HEARTBEAT_S = 30.0
PROPERTY_SETTINGS = settings(deadline=None, database=None, suppress_health_check=list(HealthCheck))


def lease(number: int = 1, *, epoch: int = 1) -> Lease:
    return Lease(JobId(UUID(int=number)), epoch)


def holds(table: LeaseTable, lease: Lease, *, now: float) -> bool:
    """Returns whether the holder may still act under this lease."""
    held = table._held.get(lease.job_id)
    return held is not None and held.lease == lease and now < held.deadline


def granted(
    *leases: Lease, sent_at: float = 0.0, lease_s: float = LEASE_S, heartbeat_s: float = HEARTBEAT_S
) -> LeaseTable:
    table = LeaseTable()
    for each in leases or (lease(),):
        table.grant(each, table.terms(lease_s=lease_s, heartbeat_s=heartbeat_s, sent_at=sent_at))
    return table


def renew(table: LeaseTable, *, now: float, answered_at: float | None = None) -> list[Lease]:
    """Renews the due leases, and returns them."""
    due = table.due(now=now)
    kept = [renewal.lease.job_id for renewal in due]
    assert table.renewed(due, kept=kept, now=answered_at or now) == []
    return [renewal.lease for renewal in due]


# Holding


def test_a_lease_is_valid_for_its_duration_from_before_the_claim() -> None:
    table = granted(sent_at=100.0)
    assert holds(table, lease(), now=100.0)
    assert holds(table, lease(), now=399.999)
    assert not holds(table, lease(), now=400.0)
    assert table.deadline(lease()) == 400.0


@pytest.mark.parametrize("other", [lease(2), lease(epoch=0), lease(epoch=2)])
def test_a_lease_that_was_not_granted_is_not_held(other: Lease) -> None:
    table = granted()
    assert not holds(table, other, now=1.0)
    assert not table.progressed(other)
    assert table.deadline(other) == 0.0
    table.drop(other)
    assert list(table) == [lease()]


def test_a_dropped_lease_is_not_held() -> None:
    table = granted(lease(1), lease(2))
    table.drop(lease(1))
    table.drop(lease(1))
    assert (list(table), len(table)) == ([lease(2)], 1)
    assert not holds(table, lease(1), now=1.0)
    assert not table.progressed(lease(1))


def test_a_lease_that_is_held_is_not_granted_a_second_time() -> None:
    table = LeaseTable()
    first = table.grant(lease(), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=0.0))
    assert first is not None
    assert table.grant(lease(), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=50.0)) is None
    assert holds(table, lease(), now=LEASE_S - 1) and not holds(table, lease(), now=LEASE_S + 1), "not extended"
    table.drop(lease())
    assert table.grant(lease(), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=50.0)) is not None


def test_a_new_lease_of_the_same_job_replaces_the_old_one() -> None:
    table = granted(lease(epoch=1))
    table.grant(lease(epoch=2), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=50.0))
    assert list(table) == [lease(epoch=2)]
    assert not holds(table, lease(epoch=1), now=51.0)


# Renewing


def test_without_progress_nothing_is_renewed() -> None:
    table = granted()
    assert [table.due(now=now) for now in range(0, 300, 10)] == [[]] * 30


def test_progress_without_a_value_is_written_once_at_the_next_heartbeat() -> None:
    table = granted()
    table.progressed(lease())
    assert table.due(now=29.999) == []
    assert table.due(now=30.0) == [Renewal(lease(), LEASE_S, None)]
    assert table.due(now=31.0) == []


def test_the_changed_values_of_all_jobs_are_written_together_once_a_second() -> None:
    table = granted(lease(1), lease(2), lease(3))
    table.progressed(lease(1), progress={"n": 1})
    assert renew(table, now=0.5) == [lease(1)]
    table.progressed(lease(2), progress={"n": 1})
    assert renew(table, now=1.0) == []
    table.progressed(lease(1), progress={"n": 2})
    table.progressed(lease(1), progress={"n": 3})
    table.progressed(lease(1))
    due = table.due(now=1.5)
    assert due == [Renewal(lease(1), LEASE_S, {"n": 3}), Renewal(lease(2), LEASE_S, {"n": 1})]
    table.renewed(due, kept=[lease(1).job_id, lease(2).job_id], now=1.6)
    table.progressed(lease(1), progress={"n": 3})
    assert renew(table, now=29.0) == []


def test_writing_a_value_early_does_not_make_its_job_stall_sooner() -> None:
    table = granted()
    table.progressed(lease(), progress=1)
    assert [now for now in range(1, 290) if renew(table, now=now)] == [1, 30]
    assert table.overdue(now=299.0) == []
    assert table.overdue(now=300.0) == [(lease(), Loss.STALLED)]


def test_a_value_is_left_for_the_completion_until_its_renewal_is_confirmed() -> None:
    table = LeaseTable()
    held = table.grant(lease(), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=0.0))
    table.progressed(lease(), progress=1)
    due = table.due(now=1.0)
    assert held.progress == 1
    table.renewed(due, kept=[lease().job_id], now=1.1)
    assert held.progress is None


def test_a_renewal_that_the_handlers_own_completion_has_overtaken_loses_no_lease() -> None:
    table = granted(lease(1), lease(2))
    for each in table:
        table.progressed(each, progress=1)
    due = table.due(now=1.0)
    table.close(lease(1))
    table.cancelled(lease(2).job_id, ends_at=11.0)
    assert table.renewed(due, kept=[], now=1.1) == [lease(2)]
    assert table.deadline(lease(1)) == LEASE_S


def test_the_new_deadline_is_measured_from_when_the_renewal_was_sent() -> None:
    table = granted()
    table.progressed(lease())
    due = table.due(now=30.0)
    assert holds(table, lease(), now=299.0)
    assert table.renewed(due, kept=[lease().job_id], now=55.0) == []
    assert table.deadline(lease()) == 330.0
    table.progressed(lease())
    assert table.due(now=59.0) == []
    assert len(table.due(now=60.0)) == 1


def test_the_next_renewal_after_a_late_reply_is_due_once() -> None:
    table = granted()
    table.progressed(lease())
    due = table.due(now=30.0)
    table.progressed(lease())
    table.renewed(due, kept=[lease().job_id], now=75.0)
    assert len(table.due(now=75.0)) == 1


def test_renewals_are_ordered_by_job_id() -> None:
    leases = [lease(number) for number in (3, 1, 2)]
    table = granted(*leases)
    for each in leases:
        table.progressed(each)
    assert [renewal.lease for renewal in table.due(now=30.0)] == sorted(leases)


def test_progress_reported_during_a_renewal_is_sent_with_the_next_renewal() -> None:
    table = granted()
    table.progressed(lease(), progress=1)
    due = table.due(now=30.0)
    table.progressed(lease(), progress=2)
    table.renewed(due, kept=[lease().job_id], now=31.0)
    assert table.due(now=60.0) == [Renewal(lease(), LEASE_S, 2)]


def test_a_lease_missing_from_the_reply_is_lost() -> None:
    table = LeaseTable()
    first = table.grant(lease(1), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=0.0))
    table.grant(lease(2), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=0.0))
    for each in (lease(1), lease(2)):
        table.progressed(each)
    assert table.renewed(table.due(now=30.0), kept=[lease(2).job_id], now=31.0) == [lease(1)]
    assert list(table) == [lease(2)]
    assert not holds(table, lease(1), now=31.0)
    assert first.deadline == 0.0


def test_a_failed_renewal_is_retried_soon_with_the_latest_progress() -> None:
    table = granted()
    table.progressed(lease(), progress=1)
    table.unanswered(table.due(now=30.0), now=40.0)
    assert table.deadline(lease()) == 300.0
    assert table.due(now=40.5) == []
    assert table.due(now=41.0) == [Renewal(lease(), LEASE_S, 1)]
    table.progressed(lease(), progress=2)
    table.unanswered([Renewal(lease(), LEASE_S, 1)], now=42.0)
    assert table.due(now=43.0) == [Renewal(lease(), LEASE_S, 2)]


def test_a_short_heartbeat_interval_shortens_the_retry_delay() -> None:
    table = granted(lease_s=4.0, heartbeat_s=0.4)
    table.progressed(lease())
    table.unanswered(table.due(now=0.4), now=0.5)
    assert table.due(now=0.59) == []
    assert len(table.due(now=0.61)) == 1


def test_replies_for_dropped_or_replaced_leases_are_ignored() -> None:
    table = granted(lease(1), lease(2))
    for each in (lease(1), lease(2)):
        table.progressed(each)
    due = table.due(now=30.0)
    table.drop(lease(1))
    table.grant(lease(2, epoch=2), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=31.0))
    assert table.renewed(due, kept=[], now=32.0) == []
    table.unanswered(due, now=32.0)
    assert list(table) == [lease(2, epoch=2)]
    assert table.due(now=61.0) == []


def test_an_expired_lease_is_not_renewed() -> None:
    table = granted()
    table.progressed(lease())
    assert table.due(now=300.0) == []


# Stopping


def test_a_stalled_job_is_stopped_one_heartbeat_before_its_lease_ends() -> None:
    table = granted()
    assert table.overdue(now=269.999) == []
    assert table.overdue(now=270.0) == [(lease(), Loss.STALLED)]
    assert table.overdue(now=280.0) == [(lease(), Loss.STALLED)]
    table.drop(lease())
    assert table.overdue(now=281.0) == []


def test_a_renewal_postpones_the_stall_deadline() -> None:
    table = granted()
    table.progressed(lease())
    assert renew(table, now=30.0) == [lease()]
    assert table.overdue(now=299.0) == []
    assert table.overdue(now=300.0) == [(lease(), Loss.STALLED)]


def test_progress_just_before_the_stall_deadline_renews_the_lease() -> None:
    """Each check is a little late, so the ninth would fall after the stall deadline: 9 × 30.1 s is over 270 s."""
    table = granted()
    for number in range(1, 9):
        assert table.due(now=number * 30.1) == []
    table.progressed(lease())
    assert table.overdue(now=270.0) == []
    assert renew(table, now=270.0) == [lease()]
    assert table.overdue(now=300.0) == []
    assert table.deadline(lease()) == 570.0


def test_a_job_whose_renewals_fail_is_stopped_half_a_heartbeat_before_expiry() -> None:
    table = granted()
    now = 30.0
    table.progressed(lease())
    while now < 284.0:
        table.unanswered(table.due(now=now), now=now + 0.5)
        assert table.overdue(now=now + 0.5) == []
        now += 2.0
    assert table.overdue(now=284.999) == []
    assert table.overdue(now=285.0) == [(lease(), Loss.UNWRITTEN)]


def test_a_job_whose_renewal_hangs_is_stopped() -> None:
    table = granted()
    table.progressed(lease())
    assert len(table.due(now=260.0)) == 1
    assert table.overdue(now=284.0) == []
    assert table.overdue(now=285.0) == [(lease(), Loss.UNWRITTEN)]


@pytest.mark.parametrize(
    ("lease_s", "heartbeat_s", "margin_s", "stalled_at", "unwritten_at"),
    [
        (300.0, 30.0, 1.0, 270.0, 285.0),
        (10.0, 5.0, 1.0, 5.0, 7.5),
        (10.0, 0.1, 1.0, 9.0, 9.0),  # The margin is longer than the heartbeat interval.
        (2.0, 0.1, 1.0, 1.5, 1.5),  # The margin is capped at a quarter of the lease.
        (2.0, 1.0, 1.0, 1.0, 1.5),
        (10.0, 9.0, 1.0, 5.0, 7.5),  # The interval is capped at half of the lease.
    ],
)
def test_the_stop_time_depends_on_lease_heartbeat_and_margin(
    lease_s: float, heartbeat_s: float, margin_s: float, stalled_at: float, unwritten_at: float
) -> None:
    for moved, at in ((False, stalled_at), (True, unwritten_at)):
        table = LeaseTable(margin_s=margin_s)
        table.grant(lease(), table.terms(lease_s=lease_s, heartbeat_s=heartbeat_s, sent_at=0.0))
        if moved:
            table.progressed(lease())
        assert table.overdue(now=at - 0.001) == []
        assert len(table.overdue(now=at)) == 1


def test_a_lease_is_reported_as_ending_while_it_is_still_valid() -> None:
    table = granted()
    assert table.ending(now=299.49) == []
    assert table.ending(now=299.5) == [lease()]
    assert holds(table, lease(), now=299.5)


# Scheduling checks


def test_the_next_check_is_the_earliest_renewal_or_stop() -> None:
    table = LeaseTable()
    assert table.next_check() is None
    assert table.pace_s() is None
    table.grant(lease(1), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=0.0))
    table.grant(lease(2), table.terms(lease_s=20.0, heartbeat_s=5.0, sent_at=0.0))
    assert table.pace_s() == 2.5  # A job may report progress at any time.
    assert table.next_check() == 15.0  # Without progress, the next event is the second job's stall.
    table.progressed(lease(2))
    assert table.next_check() == 5.0
    due = table.due(now=5.0)
    assert table.next_check() == 17.5  # With a renewal in flight, the next event is giving up on it.
    table.renewed(due, kept=[lease(2).job_id], now=6.0)
    assert table.next_check() == 20.0
    table.drop(lease(2))
    assert table.next_check() == LEASE_S - HEARTBEAT_S
    assert table.pace_s() == HEARTBEAT_S / 2


def test_progress_after_a_quiet_period_is_written_immediately() -> None:
    """The earlier heartbeats had nothing to write, so the renewal stayed due."""
    table = LeaseTable()
    table.grant(lease(), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=0.0))
    for now in range(30, 200, 30):
        assert table.due(now=now) == []
    table.progressed(lease(), progress="late")
    (renewal,) = table.due(now=200.5)
    assert renewal.progress == "late"
    table.renewed([renewal], kept=[lease().job_id], now=200.6)
    assert table.deadline(lease()) == 200.5 + LEASE_S
    table.progressed(lease())
    assert table.due(now=210.0) == [], "one renewal per heartbeat interval"


lease_sizes = st.floats(0.1, 0.5).flatmap(lambda share: st.tuples(st.sampled_from([1.0, 10.0, 300.0]), st.just(share)))


@settings(PROPERTY_SETTINGS, max_examples=200)
@given(
    sizes=lease_sizes,
    gaps=st.lists(st.floats(0.01, 0.98), min_size=1, max_size=30),
    late=st.floats(0.0, 0.02),
    answer=st.floats(0.0, 0.1),
)
def test_a_job_that_reports_progress_in_time_is_never_stopped(
    sizes: tuple[float, float], gaps: list[float], late: float, answer: float
) -> None:
    """Holds for any timing, as long as the gaps are under lease minus heartbeat and the database replies."""
    lease_s, share = sizes
    heartbeat_s = share * lease_s
    longest = lease_s - max(heartbeat_s, min(1.0, lease_s / 4))
    moves = [gap * longest for gap in gaps]
    times = [sum(moves[: number + 1]) for number in range(len(moves))]
    table = granted(lease_s=lease_s, heartbeat_s=heartbeat_s)
    now, coming = 0.0, [*times]
    while coming:
        check = table.next_check()
        assert check is not None
        check = max(check + late * heartbeat_s, now)
        if coming[0] <= check:
            now = coming.pop(0)
            assert table.progressed(lease())
            continue
        now = max(check, math.nextafter(now, math.inf))
        assert table.overdue(now=now) == []
        if due := table.due(now=now):
            now += answer * heartbeat_s
            table.renewed(due, kept=[lease().job_id], now=now)
        while coming and coming[0] <= now:  # Progress made while the reply was in flight.
            coming.pop(0)
            table.progressed(lease())
    assert all(later > earlier for earlier, later in pairwise(times))


# Against a model of the database


@dataclass
class Stored:
    """A job's lease as stored in the database."""

    epoch: int
    until: float


@dataclass
class InFlight:
    renewal: Renewal
    applied: bool | None = None


delays = st.sampled_from([0.0, 0.5, 3.0])


class HolderAndDatabase(RuleBasedStateMachine):
    """A holder, its database, and messages that are late or lost. Both share one clock, as their rates are equal."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0
        self.table = LeaseTable()
        self.stored: dict[JobId, Stored] = {}
        self.in_flight: list[InFlight] = []
        self.moved: set[Lease] = set()

    @rule(number=st.integers(1, 3), lease_s=st.sampled_from([8.0, 20.0]), request_s=delays, reply_s=delays)
    def claim(self, number: int, lease_s: float, request_s: float, reply_s: float) -> None:
        job_id = JobId(UUID(int=number))
        sent_at = self.now
        self.now += request_s
        stored = self.stored.get(job_id)
        if stored is None or stored.until < self.now:
            claimed = Lease(job_id, 1 if stored is None else stored.epoch + 1)
            self.stored[job_id] = Stored(claimed.epoch, self.now + lease_s)
            self.now += reply_s
            self.table.grant(claimed, self.table.terms(lease_s=lease_s, heartbeat_s=lease_s / 4, sent_at=sent_at))

    @rule(number=st.integers(1, 3))
    def taken_by_another(self, number: int) -> None:
        stored = self.stored.get(JobId(UUID(int=number)))
        if stored is not None and self.now > stored.until:
            stored.epoch += 1
            stored.until = self.now + 8.0

    def progress(self, data: st.DataObject) -> None:
        held = list(self.table)
        if held:
            moved = data.draw(st.sampled_from(held))
            assert self.table.progressed(moved, progress=self.now)
            self.moved.add(moved)

    @rule(data=st.data())
    def progress_until_the_next_check(self, data: st.DataObject) -> None:
        self.progress(data)
        check = self.table.next_check()
        if check is not None:
            self.now = max(self.now, check)
            self.check()

    @rule()
    def check(self) -> None:
        for overdue, loss in self.table.overdue(now=self.now):
            pending = any(sent.renewal.lease == overdue for sent in self.in_flight)
            assert (loss is Loss.UNWRITTEN) == (overdue in self.moved or pending)
        for renewal in self.table.due(now=self.now):
            assert renewal.lease in self.moved, "a lease is only renewed after progress"
            assert not any(sent.renewal.lease == renewal.lease for sent in self.in_flight), "sent twice"
            self.moved.discard(renewal.lease)
            self.in_flight.append(InFlight(renewal))

    @precondition(lambda self: self.in_flight)
    @rule(data=st.data())
    def apply_renewal(self, data: st.DataObject) -> None:
        sent = data.draw(st.sampled_from(self.in_flight))
        if sent.applied is None:
            stored = self.stored[sent.renewal.lease.job_id]
            sent.applied = stored.epoch == sent.renewal.lease.epoch and stored.until > self.now
            if sent.applied:
                stored.until = self.now + sent.renewal.lease_s

    @precondition(lambda self: self.in_flight)
    @rule(data=st.data(), lost=st.booleans())
    def answered(self, data: st.DataObject, lost: bool) -> None:
        sent = data.draw(st.sampled_from(self.in_flight))
        self.in_flight.remove(sent)
        if lost or sent.applied is None:
            self.table.unanswered([sent.renewal], now=self.now)
            if sent.renewal.lease in list(self.table):
                self.moved.add(sent.renewal.lease)
        else:
            kept = [sent.renewal.lease.job_id] if sent.applied else []
            self.table.renewed([sent.renewal], kept=kept, now=self.now)

    @rule(data=st.data())
    def end(self, data: st.DataObject) -> None:
        held = list(self.table)
        if held:
            over = data.draw(st.sampled_from(held))
            self.table.drop(over)
            self.in_flight = [sent for sent in self.in_flight if sent.renewal.lease != over]

    @rule(seconds=st.sampled_from([0.1, 0.5, 1.0, 2.0, 5.0, 10.0]))
    def later(self, seconds: float) -> None:
        self.now += seconds

    @invariant()
    def one_running_holder(self) -> None:
        for held in self.table:
            if holds(self.table, held, now=self.now):
                stored = self.stored[held.job_id]
                assert stored.epoch == held.epoch, "two holders of one job"
                assert stored.until >= self.now, "another could have begun"
                assert self.table.deadline(held) <= stored.until

    @invariant()
    def stops_come_before_the_end(self) -> None:
        overdue = {held for held, _ in self.table.overdue(now=self.now)}
        for held in self.table:
            if self.table.deadline(held) - self.now < 0.5:
                assert held in overdue
        assert set(self.table.ending(now=self.now)) <= overdue

    @invariant()
    def the_next_check_misses_nothing(self) -> None:
        check = self.table.next_check()
        assert (check is None) == (len(self.table) == 0)
        if check is not None and check > self.now:
            assert self.table.overdue(now=self.now) == []


@pytest.mark.ci
def test_a_holder_never_relies_on_a_lease_that_the_database_could_reassign() -> None:
    run_state_machine_as_test(
        HolderAndDatabase, settings=settings(PROPERTY_SETTINGS, max_examples=150, stateful_step_count=60)
    )


# Closed and cancelled leases


def test_a_closed_lease_is_not_renewed() -> None:
    table = LeaseTable()
    lease = Lease(JobId(UUID(int=1)), 1)
    table.grant(lease, table.terms(lease_s=60, heartbeat_s=10, sent_at=0))
    assert table.progressed(lease)
    assert table.close(lease)
    assert table.due(now=20) == []
    assert table.overdue(now=40) == []
    assert table.overdue(now=57) == [(lease, Loss.UNWRITTEN)], "its handler has until the lease ends"
    assert not table.close(Lease(lease.job_id, 2))
    assert not table.close(Lease(JobId(UUID(int=2)), 1))


def test_a_cancelled_job_must_stop_at_the_end_of_its_grace_period() -> None:
    table = LeaseTable(margin_s=1.0)
    lease = Lease(JobId(UUID(int=1)), 1)
    held = table.grant(lease, table.terms(lease_s=60, heartbeat_s=10, sent_at=0))
    table.progressed(lease)
    (renewal,) = table.due(now=10)
    table.cancelled(lease.job_id, ends_at=20)
    # A renewal that was in flight does not extend the grace period.
    assert table.renewed([renewal], kept=[lease.job_id], now=11) == []
    assert held.deadline == 20
    table.progressed(lease)
    assert table.due(now=19) == []
    assert table.overdue(now=18.9) == [] and table.ending(now=19.4) == []
    assert table.overdue(now=19) == [(lease, Loss.CANCELLED)]
    assert table.ending(now=19.5) == [lease]
    table.cancelled(JobId(UUID(int=2)), ends_at=20)


def test_a_cancelled_lease_is_not_renewed() -> None:
    table = granted()
    table.progressed(lease())
    table.cancelled(lease().job_id, ends_at=100)
    assert table.due(now=HEARTBEAT_S) == []


def test_a_cancel_never_makes_a_lease_longer() -> None:
    table = LeaseTable()
    lease = Lease(JobId(UUID(int=1)), 1)
    held = table.grant(lease, table.terms(lease_s=60, heartbeat_s=10, sent_at=0))
    table.cancelled(lease.job_id, ends_at=100)
    assert held.deadline == 60


# A process that is about to exit


def test_abandoning_invalidates_all_leases() -> None:
    table = LeaseTable()
    lease, other, late = (Lease(JobId(UUID(int=number)), 1) for number in (1, 2, 3))
    held = table.grant(lease, table.terms(lease_s=60, heartbeat_s=10, sent_at=0))
    table.progressed(lease)
    (renewal,) = table.due(now=10)
    table.grant(other, table.terms(lease_s=5, heartbeat_s=1, sent_at=0))
    table.abandon(now=20)
    assert not holds(table, lease, now=20) and held.deadline == 0.0
    # Neither the reply to a renewal in flight nor a late claim yields a valid lease.
    assert table.renewed([renewal], kept=[lease.job_id], now=21) == [] and held.deadline == 0.0
    assert table.grant(late, table.terms(lease_s=60, heartbeat_s=10, sent_at=20)).deadline == 0.0
    assert table.due(now=100) == []


@pytest.mark.parametrize(("deadline", "abandoned_at", "counts_until"), [(60, 20, 20), (5, 20, 5)])
def test_an_abandoned_run_counts_as_stopped_when_it_was_abandoned(
    deadline: float, abandoned_at: float, counts_until: float
) -> None:
    """It takes no step after that, even if its process is suspended and resumes much later."""
    table = LeaseTable()
    held = table.grant(Lease(JobId(UUID(int=1)), 1), table.terms(lease_s=deadline, heartbeat_s=1, sent_at=0))
    table.abandon(now=abandoned_at)
    held.guarded = True
    assert held.mark_ended(now=100) == counts_until


def test_a_second_cancellation_does_not_extend_the_grace_period() -> None:
    table = LeaseTable()
    lease = Lease(JobId(UUID(int=1)), 1)
    held = table.grant(lease, table.terms(lease_s=60, heartbeat_s=10, sent_at=0))
    table.cancelled(lease.job_id, ends_at=20)
    table.cancelled(lease.job_id, ends_at=30)
    assert held.deadline == 20


# Deadlines for the watchdog and the kill timer


def test_an_empty_table_needs_no_check() -> None:
    assert LeaseTable().check_by(now=5.0) == math.inf


def test_a_check_is_required_shortly_before_the_first_lease_expires() -> None:
    table = granted(lease(1), lease(2), sent_at=100.0)
    table.grant(lease(3), table.terms(lease_s=60.0, heartbeat_s=10.0, sent_at=120.0))
    assert table.check_by(now=121.0) == 120.0 + table.first_check_s(60.0, 10.0) == 178.0
    table.drop(lease(3))
    assert table.check_by(now=121.0) == 398.0


def test_a_late_check_earns_more_time_and_expired_leases_are_ignored() -> None:
    table = granted(sent_at=100.0)
    assert table.check_by(now=398.5) == 399.5
    assert table.check_by(now=399.5) == 399.9375, "only a check in the last moments earns time beyond the deadline"
    assert table.check_by(now=399.9) == pytest.approx(400.15)
    assert table.check_by(now=400.0) == math.inf


def test_an_ended_run_needs_no_check() -> None:
    table = LeaseTable()
    held = table.grant(lease(), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=100.0))
    held.mark_ended(now=150.0)
    assert table.check_by(now=150.0) == math.inf


def test_the_exit_deadline_caps_the_check_deadline() -> None:
    table = granted(sent_at=100.0)
    table.exit_by = 130.0
    assert table.check_by(now=110.0) == 130.0
    table.abandon(now=120.0)
    assert table.check_by(now=120.0) == 130.0


@pytest.mark.parametrize(
    ("lease_s", "heartbeat_s", "check_by"),
    [(1.6, 0.5, 1.475), (1.6, 0.1, 1.575), (10.0, 4.0, 9.0), (60.0, 30.0, 58.0), (86_400.0, 43_200.0, 86_398.0)],
)
def test_the_watchdog_margin_is_part_of_a_heartbeat_and_at_most_two_seconds(
    lease_s: float, heartbeat_s: float, check_by: float
) -> None:
    assert granted(sent_at=0.0, lease_s=lease_s, heartbeat_s=heartbeat_s).check_by(now=0.0) == pytest.approx(check_by)


def test_no_step_starts_once_the_lease_is_reported_as_ending() -> None:
    table = LeaseTable()
    held = table.grant(lease(), table.terms(lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, sent_at=100.0))
    last = held.deadline - held.stop_margin_s
    assert table.ending(now=last - 0.001) == []
    assert table.ending(now=last) == [lease()]


def test_a_run_in_a_thread_sets_the_kill_deadline() -> None:
    table = granted(lease(1), sent_at=100.0)
    held = table.grant(lease(2), table.terms(lease_s=60.0, heartbeat_s=10.0, sent_at=100.0))
    assert table.kill_by(now=100.0) == math.inf
    held.in_thread = True
    assert table.kill_by(now=100.0) == 160.0
    assert table.kill_by(now=160.0) == math.inf, "the check has dealt with the expired lease"
    held.mark_ended(now=120.0)
    assert table.kill_by(now=120.0) == math.inf
    table.exit_by = 130.0
    assert table.kill_by(now=120.0) == 130.0


# Starts and ends of runs


def one_lease(*, lease_s: float = 60.0, heartbeat_s: float = 10.0) -> tuple[LeaseTable, HeldLease]:
    table = LeaseTable()
    return table, table.grant(lease(), table.terms(lease_s=lease_s, heartbeat_s=heartbeat_s, sent_at=0.0))


@pytest.mark.parametrize(("started_at", "renewed_at"), [(1.0, 1.0 + START_REPORT_S), (9.95, 10.0)])
def test_the_start_of_a_prefetched_job_is_reported_soon_and_delays_no_heartbeat(started_at, renewed_at):
    table, held = one_lease()
    held.report_start(now=started_at)
    assert (renew(table, now=renewed_at - 0.001), renew(table, now=renewed_at)) == ([], [lease()])


@pytest.mark.parametrize(("guarded", "now", "ended_at"), [(False, 70, 70), (True, 70, 60), (True, 50, 50)])
def test_a_guarded_run_has_done_no_work_after_its_deadline(guarded, now, ended_at):
    table, held = one_lease()
    held.guarded = guarded
    assert table.ended_at(lease()) is None
    assert held.mark_ended(now=now) == table.ended_at(lease()) == ended_at
    assert table.ended_at(lease(epoch=2)) is table.ended_at(lease(2)) is None
    assert table.next_check() == math.inf


def test_a_guarded_run_whose_lease_was_taken_may_have_worked_until_its_last_deadline():
    table, held = one_lease()
    held.guarded = True
    table.progressed(lease())
    table.renewed(table.due(now=10), kept=[], now=11)
    assert held.mark_ended(now=70) == 60


def test_the_reply_for_an_old_lease_neither_affects_the_new_one_nor_hides_the_rest_of_its_batch():
    for fails in (False, True):
        table = granted(lease(1, epoch=2), lease(2))
        for each in table:
            table.progressed(each)
        _, second = table.due(now=30)
        batch = [Renewal(lease(1), LEASE_S, None), second]
        if fails:
            table.unanswered(batch, now=31)
            assert table.due(now=32) == [second]
        else:
            assert table.renewed(batch, kept=[], now=31) == [lease(2)]


# Quiet periods


def renewal_times(table: LeaseTable, times: range) -> list[int]:
    renewed = []
    for now in times:
        table.keep_alive(now=now)
        renewed += [now] * len(renew(table, now=now))
    return renewed


def test_a_quiet_run_is_renewed_for_its_quiet_time_after_the_start_and_after_each_progress():
    table, held = one_lease()
    held.quiet_s = 30
    assert renewal_times(table, range(10, 60, 10)) == [10, 20, 30]
    table.progressed(lease())
    assert renewal_times(table, range(60, 120, 10)) == [60, 70, 80]


def test_the_end_of_the_quiet_time_does_not_erase_unwritten_progress():
    table, held = one_lease()
    held.quiet_s = 3
    assert renewal_times(table, range(1, 30)) == [10]


@pytest.mark.parametrize(("quiet_s", "unstarted"), [(0, False), (30, True)])
def test_only_a_running_job_with_a_quiet_time_is_kept_alive(quiet_s, unstarted):
    table, held = one_lease()
    held.quiet_s, held.unstarted = quiet_s, unstarted
    assert renewal_times(table, range(10, 60, 10)) == []


# Threads that cannot be stopped


@pytest.mark.parametrize(("lease_s", "every_s"), [(60.0, KEEP_EVERY_S), (2.0, 0.5)])
def test_the_lease_of_a_stalled_thread_is_renewed_without_progress_until_the_thread_ends(lease_s, every_s):
    table, held = one_lease(lease_s=lease_s, heartbeat_s=1.0)
    held.in_thread, now = True, lease_s - 1
    assert table.kept_due(now=now) == []
    table.keep(table.overdue(now=now), now=now)
    due = table.kept_due(now=now)
    assert (due, table.kept_due(now=now)) == ([Renewal(lease(), lease_s, None)], [])
    table.renewed(due, kept=[lease().job_id], now=now)
    table.progressed(lease())
    assert table.deadline(lease()) == now + lease_s
    assert table.kept_due(now=now + every_s - 0.001) == table.due(now=now + every_s) == []
    assert table.kept_due(now=now + lease_s) == [], "it has expired"
    assert table.kept_due(now=now + every_s) == due
    table.unanswered(due, now=now + every_s)
    assert table.kept_due(now=now + every_s) == []
    held.mark_ended(now=now + every_s)
    assert table.kept_due(now=now + 2 * every_s) == table.stuck(now=math.inf) == []


@pytest.mark.parametrize(
    ("in_thread", "loss", "now"), [(False, Loss.STALLED, 50), (True, Loss.UNWRITTEN, 55), (True, Loss.STALLED, 60)]
)
def test_a_lease_is_not_kept_for_a_coroutine_without_a_database_or_after_it_has_expired(in_thread, loss, now):
    table, held = one_lease()
    held.in_thread = in_thread
    table.keep([(lease(), loss)], now=now)
    held.in_thread = True
    assert table.stuck(now=99) == []


def test_a_cancelled_thread_gets_its_lease_back_and_is_stuck_at_the_end_of_its_grace_period():
    table, held = one_lease()
    held.in_thread = True
    table.cancelled(lease().job_id, ends_at=20)
    table.keep(table.overdue(now=19), now=19)
    table.cancelled(lease().job_id, ends_at=30)
    table.keep([(lease(), Loss.STALLED)], now=19.2)
    assert table.deadline(lease()) == 60
    assert (table.stuck(now=19.49), table.stuck(now=19.5)) == ([], [lease()])
    table.renewed(table.kept_due(now=19.5), kept=[lease().job_id], now=19.6)
    assert table.deadline(lease()) == 79.5
    assert table.renewed(table.kept_due(now=21), kept=[], now=21) == [lease()]
