"""Claim cursors: where a claim starts, when it is a full scan, and that it misses only jobs added before a cursor."""

from datetime import UTC, datetime, timedelta
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.model.ids import Holder, JobId
from rota.queue.claims.claim_cursor import (
    CHEAP_FACTOR,
    CHEAP_SCANS_MAX,
    FULL_SCAN_COST_FACTOR,
    FULL_SCAN_INTERVAL_S_MAX,
    LEVELS_MAX,
    SLOW_SCANS,
    ClaimCursor,
    ClaimCursors,
    FullScans,
    QueueCursor,
)
from rota.queue.job import ClaimedJob, ClaimRequest, NewJob, Release
from rota.queue.limits import Limits
from tests.reference.store import ReferenceStore
from tests.unit.worker.claiming.held_jobs import job

START = datetime(2026, 1, 1, tzinfo=UTC)
HOLDER = Holder("here:1:aa")
KIND = "work"


class Clocked:
    """A store and one worker's cursors, on a shared fake clock."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.marks = ClaimCursors()
        self.queue = ReferenceStore(clock=lambda: START + timedelta(seconds=self.now_s), random=Random(1))

    def add(self, count: int = 1, **options: object) -> list[JobId]:
        return [added.id for added in self.queue.enqueue_many([NewJob(KIND, **options) for _ in range(count)])]  # type: ignore[arg-type]

    def claim(
        self, free: int, *, took_s: float = 1.0, lowest: int | None = None
    ) -> tuple[list[ClaimedJob], list[ClaimCursor]]:
        """Claims with the current cursors, and advances them."""
        asks = [ClaimRequest(KIND, free, 300.0, 3, lowest=lowest)]
        marks = self.marks.of([KIND], now=self.now_s)
        jobs = self.queue.claim(asks, holder=HOLDER, marks=marks)
        self.marks.claimed(asks, jobs, marks=marks, sent_at=self.now_s, took_s=took_s)
        return jobs, marks


@pytest.fixture
def clocked() -> Clocked:
    return Clocked()


def test_first_claim_is_a_full_scan_and_the_next_starts_after_the_last_job(clocked: Clocked) -> None:
    clocked.add(5)
    clocked.now_s = 100.0
    jobs, marks = clocked.claim(3)
    assert (len(jobs), marks) == (3, [])
    jobs_2, marks = clocked.claim(3)
    assert marks == [ClaimCursor(KIND, 0, run_after=jobs[-1].run_after, job_id=jobs[-1].id)]
    assert len(jobs_2) == 2
    clocked.now_s += 7.0
    _, marks = clocked.claim(3)
    assert marks == [ClaimCursor(KIND, 0, age_s=7.0)]


def test_full_scan_is_due_after_a_multiple_of_its_duration() -> None:
    full_scans = FullScans()
    assert full_scans.due(0.0)
    full_scans.record(sent_at=100.0, took_s=0.1)
    assert not full_scans.due(100.0 + FULL_SCAN_COST_FACTOR * 0.1 - 0.01)
    assert full_scans.due(100.0 + FULL_SCAN_COST_FACTOR * 0.1 + 0.01)
    full_scans.record(sent_at=100.0, took_s=60.0)
    assert not full_scans.due(100.0 + FULL_SCAN_INTERVAL_S_MAX - 0.01)
    assert full_scans.due(100.0 + FULL_SCAN_INTERVAL_S_MAX)


def test_cursors_are_not_used_while_full_scans_are_fast(clocked: Clocked) -> None:
    clocked.add(3)
    clocked.claim(1, took_s=0.001)
    clocked.now_s += 0.1
    _, marks = clocked.claim(1, took_s=0.001)
    assert marks == []


def test_job_before_a_cursor_is_found_by_the_next_full_scan(clocked: Clocked) -> None:
    clocked.now_s = 1000.0
    clocked.add(2)
    clocked.now_s += 100.0
    (first, second), _ = clocked.claim(2)
    (old,) = clocked.add(run_after=START)
    clocked.queue.release([Release(first.lease)])
    assert clocked.claim(9) == ([], [ClaimCursor(KIND, 0, run_after=second.run_after, job_id=second.id)])
    clocked.now_s += FULL_SCAN_INTERVAL_S_MAX
    jobs, marks = clocked.claim(9)
    assert marks == []
    assert [job.id for job in jobs] == [old, first.id]


def test_job_requeued_by_this_worker_is_found_at_once(clocked: Clocked) -> None:
    clocked.add(2)
    clocked.now_s = 100.0
    (first, _), _ = clocked.claim(2)
    clocked.queue.release([Release(first.lease)])
    clocked.marks.forget([KIND])
    assert [job.id for job in clocked.claim(9)[0]] == [first.id]


def test_claim_with_cursors_finds_a_new_priority(clocked: Clocked) -> None:
    clocked.add(3)
    clocked.now_s = 100.0
    clocked.claim(1)
    ids = [clocked.add(priority=priority)[0] for priority in (-5, 5, 2)]
    jobs, marks = clocked.claim(9)
    assert marks
    assert [job.id for job in jobs if job.priority] == [ids[1], ids[2], ids[0]]
    assert len(jobs) == 5


def test_priorities_above_the_lowest_claimed_are_marked_exhausted(clocked: Clocked) -> None:
    for priority in (9, 5, 1):
        clocked.add(2, priority=priority)
    clocked.now_s = 50.0
    jobs, _ = clocked.claim(3)
    assert clocked.marks.all([KIND], now=50.0) == [
        ClaimCursor(KIND, 9, age_s=0.0),
        ClaimCursor(KIND, 5, run_after=jobs[-1].run_after, job_id=jobs[-1].id),
    ]


def test_claim_with_a_lowest_priority_leaves_lower_cursors_alone(clocked: Clocked) -> None:
    clocked.add(1, priority=9)
    clocked.add(2, priority=1)
    clocked.now_s = 50.0
    clocked.claim(1)
    clocked.marks._kinds[KIND].levels[1] = 3.0
    clocked.claim(5, lowest=5)
    assert clocked.marks._kinds[KIND].levels == {9: 50.0, 1: 3.0}


def test_number_of_cursors_is_limited(clocked: Clocked) -> None:
    for priority in range(LEVELS_MAX + 20):
        clocked.add(priority=priority)
    clocked.now_s = 50.0
    clocked.claim(1000)
    assert len(clocked.marks.all([KIND], now=50.0)) == LEVELS_MAX


def test_claim_without_free_slots_sets_no_cursor(clocked: Clocked) -> None:
    clocked.add(1)
    assert clocked.claim(0)[0] == []
    assert clocked.marks.all([KIND], now=0.0) == []


steps = st.lists(
    st.tuples(
        st.sampled_from(["add", "add", "claim", "other", "wait"]), st.integers(0, 5), st.sampled_from([0, 0, 3, 7])
    ),
    max_size=60,
)


@given(steps=steps)
def test_claims_with_cursors_return_the_same_jobs_as_full_scans(steps: list[tuple[str, int, int]]) -> None:
    """This holds as long as no job is requeued, even if other workers claim too."""
    clocked = Clocked()
    for what, number, priority in steps:
        match what:
            case "add":
                clocked.add(number, priority=priority)
            case "wait":
                clocked.now_s += number
            case "other":
                clocked.queue.claim([ClaimRequest(KIND, number, 300.0, 3)], holder=Holder("there:2:bb"))
            case _:
                due = sorted(
                    (row for row in clocked.queue.rows.queued() if row.kind == KIND),
                    key=lambda row: (-row.priority, row.run_after, row.id),
                )
                jobs, _ = clocked.claim(number, took_s=100.0)
                assert [job.id for job in jobs] == [row.id for row in due[:number]]


@pytest.mark.parametrize(("scan_s", "low", "high"), [(0.002, 950, 1000), (0.005, 1, 60)])
def test_full_scans_stay_preferred_only_if_they_are_cheap_beside_a_usual_claim(scan_s, low, high):
    scans, now, count = FullScans(), 0.0, 0
    scans.prefer(with_cursors_s=0.1)  # This first claim was unusually slow.
    for _ in range(1000):
        if scans.due(now):
            scans.record(sent_at=now, took_s=scan_s)
            now, count = now + scan_s, count + 1
        else:
            scans.prefer(with_cursors_s=0.001)
            now += 0.001
    assert low <= count <= high


def test_a_preference_lasts_for_a_number_of_scans():
    scans = FullScans()
    scans.prefer(with_cursors_s=1.0)
    for _ in range(CHEAP_SCANS_MAX):
        assert scans.due(0.0)
        scans.record(sent_at=0.0, took_s=CHEAP_FACTOR)
    assert not scans.due(0.0)
    scans.record(sent_at=0.0, took_s=1.0)
    assert (scans.due(0.0), scans.took_s) == (False, 1.0)


def test_a_preference_ends_after_several_slow_scans_in_a_row():
    scans, slow_s = FullScans(), CHEAP_FACTOR + 0.1
    scans.prefer(with_cursors_s=1.0)
    for took_s in [slow_s, 1.0] + [slow_s] * SLOW_SCANS:
        assert scans.due(0.0)
        scans.record(sent_at=0.0, took_s=took_s)
    assert not scans.due(0.0)


@pytest.mark.parametrize(("age_s", "by_s", "expected"), [(None, 0.5, 0.5), (0.25, 0.5, 0.5), (3.0, 0.5, 3.0)])
def test_a_rewound_cursor_and_its_turns_only_ever_see_more_jobs(age_s, by_s, expected):
    cursor = ClaimCursor(KIND, 1, START, age_s=age_s, turns=(QueueCursor("mail", False, age_s=age_s or 0.0),))
    turns = (QueueCursor("mail", False, age_s=expected),)
    assert cursor.rewound(by_s) == ClaimCursor(KIND, 1, START, age_s=expected, turns=turns)


def after_claims(*replies, free=9, always=(), **fields):
    """Returns the cursors after claims that were sent at the times 1, 2, and so on."""
    cursors, request = ClaimCursors(always), ClaimRequest(KIND, free, 300.0, 3, **fields)
    for number, jobs in enumerate(replies, start=1):
        cursors.claimed([request], jobs, marks=[], sent_at=float(number), took_s=0.25)
    return cursors


def ages(cursors):
    return {one.priority: one.age_s for one in cursors.all(["unknown", KIND], now=10.0)}


def test_a_short_claim_exhausts_the_given_priorities_down_to_its_lowest():
    assert ages(after_claims([], always=(0, 5, 6), lowest=5)) == {5: 9.0, 6: 9.0}


def test_a_claim_under_a_fleet_wide_limit_exhausts_only_the_priorities_above_its_last_job():
    assert ages(after_claims([job(KIND, 5), job(KIND, 3)], [], always=(0,), limits=Limits(fleet=2))) == {
        5: 9.0,
        3: None,
    }


def test_a_kind_that_was_not_read_does_not_hide_the_next_one():
    cursors = ClaimCursors(always=(0,))
    requests = [ClaimRequest("full", 0, 300.0, 3), ClaimRequest(KIND, 1, 300.0, 3)]
    cursors.claimed(requests, [], marks=[], sent_at=1.0, took_s=0.25)
    assert ages(cursors) == {0: 9.0}


def test_the_first_and_the_last_priority_of_a_claim_are_dropped_last():
    many = [job(KIND, priority) for priority in range(LEVELS_MAX, 0, -1)]
    assert {LEVELS_MAX + 9, 0} < set(ages(after_claims(many, [job(KIND, LEVELS_MAX + 9), job(KIND, 0)], free=99)))
    newer = [[job(KIND, -number)] for number in range(LEVELS_MAX - 2)]
    assert {2, 3} < set(ages(after_claims(many, [job(KIND, 3), job(KIND, 2)], *newer, free=99)))


def test_each_kind_has_its_own_schedule_of_full_scans():
    cursors = after_claims([])
    cursors.forget(["unknown"])
    assert cursors.full_scans(KIND).next_at == 1 + FULL_SCAN_COST_FACTOR * 0.25
    assert cursors.full_scans("unknown").due(0.0)
