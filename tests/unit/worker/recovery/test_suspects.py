"""The places of jobs that may have crashed a worker: nothing waits forever, and a quarantine ends."""

from uuid import uuid4

import pytest
from msgspec import structs

from rota.model.lease import Lease
from rota.queue.job import ClaimedJob
from rota.worker.recovery.suspects import (
    CHILDREN_MAX,
    NOISE_MIB,
    PATIENCE_S,
    QUARANTINE_S,
    SETTLE_S,
    SOLO_AFTER,
    TAKE_TURNS_AFTER,
    Suspects,
    largest_jobs,
    must_run_solo,
)


def job(**crashes: int) -> ClaimedJob:
    return ClaimedJob(Lease(uuid4(), 1), "work", None, "{}", 0, 1, 3, 0.0, 0.0, None, None, None, **crashes)


def test_endless_jobs_in_all_children_do_not_block_the_others() -> None:
    suspects = Suspects()
    *running, waiting = [suspects.add(job(crashes=3), movable=True, now=0) for _ in range(CHILDREN_MAX + 1)]
    new = suspects.add(job(), movable=True, now=0)
    assert suspects.admit(now=0) == running
    assert suspects.admit(now=PATIENCE_S - 1) == []
    assert suspects.admit(now=PATIENCE_S) == [waiting]
    assert (waiting.in_child, waiting.solo) == (False, True)
    suspects.has_waited(new, PATIENCE_S)
    assert (new.waiting, new.in_child, new.solo) == (False, False, False)


def test_jobs_that_cannot_move_resume_together_after_two_crashes_and_delay_no_new_job() -> None:
    suspects = Suspects()
    for one in (job(crashes=2), job(crashes=2), job()):
        placement = suspects.add(one, movable=False, now=0)
        assert suspects.admit(now=0) == [placement]
        assert not placement.solo


def test_jobs_that_get_no_child_in_time_resume_together() -> None:
    suspects = Suspects()
    placements = [suspects.add(job(crashes=2), movable=True, now=0) for _ in range(CHILDREN_MAX + 3)]
    assert suspects.admit(now=0) + suspects.admit(now=PATIENCE_S) == placements


def test_a_likely_culprit_runs_beside_no_other_suspect() -> None:
    suspects = Suspects()
    earlier = [suspects.add(job(crashes=2), movable=False, now=0) for _ in range(2)]
    assert suspects.admit(now=0) == earlier
    likely, later = (suspects.add(job(crashes=crashes), movable=False, now=0) for crashes in (3, 2))
    for now, placement in enumerate(earlier, start=1):
        assert suspects.admit(now=now) == []
        suspects.remove(placement, now=now)
    assert suspects.admit(now=3) == [likely] and likely.solo
    assert suspects.admit(now=4) == []
    suspects.remove(likely, now=4)
    assert suspects.admit(now=4) == [later]


def test_children_take_turns_if_workers_keep_dying_and_the_least_suspect_goes_first() -> None:
    suspects = Suspects()
    likely, other = (suspects.add(job(crashes=SOLO_AFTER, solo_crashes=n), movable=True, now=0) for n in (1, 0))
    assert suspects.admit(now=1) == [other]
    assert suspects.admit(now=2) == []
    suspects.remove(other, now=2)
    assert suspects.admit(now=3) == [likely]
    assert likely.in_child and likely.solo


@pytest.mark.parametrize(
    ("jobs_mib", "worker_mib", "largest"),
    [([40, 45, 300], 60, "c"), ([250, 40, 300], 60, "ac"), ([40, 42, 45], 60, "abc"), ([40, 42, 90], 400, "")],
    ids=["one culprit", "too many large jobs", "nothing stands out", "a job in the worker"],
)
def test_only_jobs_that_may_have_exhausted_the_memory_run_solo(jobs_mib, worker_mib, largest):
    assert largest_jobs(dict(zip("abc", jobs_mib, strict=True)), workers_mib=[worker_mib]) == list(largest)


def test_a_quarantine_lasts_its_time_and_while_a_suspect_runs() -> None:
    suspects = Suspects()
    suspects.quarantine("work", now=0)
    assert suspects.includes(job(), movable=True, now=QUARANTINE_S - 1)
    running = suspects.add(job(crashes=2), movable=True, now=0)
    assert suspects.includes(job(), movable=True, now=QUARANTINE_S)
    suspects.remove(running, now=QUARANTINE_S)
    assert not suspects.includes(job(), movable=True, now=QUARANTINE_S)


def test_a_quarantine_applies_only_to_jobs_that_can_move():
    suspects = Suspects()
    suspects.quarantine("work", now=0)
    assert not suspects.includes(job(), movable=False, now=0)


@pytest.mark.parametrize(("below_mib", "largest"), [(NOISE_MIB, ["a"]), (NOISE_MIB + 1, [])])
def test_a_job_is_large_from_just_below_the_middle_of_all_sizes(below_mib, largest):
    assert largest_jobs({"a": 200 - below_mib}, workers_mib=[100, 300]) == largest


@pytest.mark.parametrize(
    ("crashes", "expected"),
    [({}, False), ({"crashes": SOLO_AFTER - 1}, False), ({"crashes": SOLO_AFTER}, True), ({"solo_crashes": 1}, True)],
)
def test_a_child_process_is_not_enough_after_many_crashes_or_one_in_a_solo_run(crashes, expected):
    assert must_run_solo(job(**crashes)) is expected


def test_beside_a_suspect_any_job_with_a_crash_runs_apart_and_for_a_while_new_jobs_of_its_kind():
    suspects, other = Suspects(), structs.replace(job(), kind="other")
    candidates = [job(crashes=2), structs.replace(other, crashes=1), job(), other]

    def included(now):
        return [suspects.includes(one, movable=True, now=now) for one in candidates]

    suspects.add(job(), movable=True, now=0)
    assert included(0) == [True, False, False, False]
    first, second = (suspects.add(job(crashes=2), movable=True, now=5) for _ in range(2))
    assert included(5 + PATIENCE_S) == [True, True, False, False]
    suspects.remove(first, now=6)
    assert included(4.9 + PATIENCE_S) == [True, True, True, False]
    suspects.remove(second, now=6)
    assert included(6) == [True, False, False, False]


def test_suspects_go_before_new_jobs_and_then_by_priority_and_arrival():
    suspects = Suspects()
    jobs = [
        structs.replace(job(), priority=9),
        job(crashes=2),
        job(crashes=2),
        structs.replace(job(crashes=2), priority=1),
    ]
    new, first, second, urgent = (suspects.add(one, movable=True, now=0) for one in jobs)
    assert suspects.admit(now=0) == [urgent, first, second, new]
    assert (first.waiting, first.in_child, first.solo) == (False, True, False)


def test_a_freed_child_goes_to_the_next_job_that_still_waits():
    suspects = Suspects()
    *running, gone, waiting = [suspects.add(job(crashes=2), movable=True, now=0) for _ in range(CHILDREN_MAX + 2)]
    suspects.admit(now=0)
    suspects.remove(gone, now=1)
    suspects.remove(running[0], now=1)
    assert suspects.admit(now=1) == [waiting]


@pytest.mark.parametrize(
    ("crashes", "is_admitted", "waited_s"), [(0, False, PATIENCE_S - 1), (1, False, PATIENCE_S), (0, True, PATIENCE_S)]
)
def test_only_a_new_job_that_has_waited_too_long_runs_as_usual(crashes, is_admitted, waited_s):
    suspects = Suspects()
    placement = suspects.add(job(crashes=crashes), movable=True, now=0)
    if is_admitted:
        suspects.admit(now=0)
    suspects.has_waited(placement, waited_s)
    assert (placement.in_child, placement.waiting) == (True, not is_admitted)


def test_a_solo_run_starts_after_a_pause_from_the_first_arrival_or_the_previous_end():
    suspects = Suspects()
    first, second = (suspects.add(job(crashes=TAKE_TURNS_AFTER), movable=False, now=now) for now in (5, 5.05))
    assert (suspects.admit(now=5.09), suspects.admit(now=5 + SETTLE_S)) == ([], [first])
    suspects.remove(first, now=6)
    assert (suspects.admit(now=6.09), suspects.admit(now=6 + SETTLE_S)) == ([], [second])


@pytest.mark.parametrize(("solo_crashes", "patience"), [(0, 1), (1, 10), (2, 100), (3, 100)])
def test_the_closer_a_solo_job_is_to_being_blamed_the_longer_the_others_stay_away(solo_crashes, patience):
    suspects, until = Suspects(), 1 + patience * PATIENCE_S
    first = suspects.add(job(crashes=1 if solo_crashes else 3, solo_crashes=solo_crashes), movable=False, now=0)
    assert suspects.admit(now=1) == [first]
    second = suspects.add(job(), movable=False, now=2)
    assert [suspects.includes(job(), movable=False, now=now) for now in (until - 0.1, until)] == [True, False]
    assert (suspects.admit(now=until - 0.1), suspects.admit(now=until)) == ([], [second])


def test_the_end_of_a_job_whose_turn_is_over_does_not_start_the_next_solo_run():
    suspects = Suspects()
    first, second, _ = (suspects.add(job(crashes=3), movable=False, now=0) for _ in range(3))
    assert suspects.admit(now=1) + suspects.admit(now=1 + PATIENCE_S) == [first, second]
    suspects.remove(first, now=2 + PATIENCE_S)
    assert suspects.admit(now=3 + PATIENCE_S) == []
