"""The places of jobs that may have crashed a worker: nothing waits forever, and a quarantine ends."""

from uuid import uuid4

import pytest

from rota.model.lease import Lease
from rota.queue.job import ClaimedJob
from rota.worker.recovery.suspects import CHILDREN_MAX, PATIENCE_S, QUARANTINE_S, SOLO_AFTER, Suspects, largest_jobs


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
