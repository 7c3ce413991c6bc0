"""A burst ends when two snapshots in a row show nothing to wait for."""

import pytest

from rota.worker.claiming.burst import STALL_S, Backlog, Burst

READY, RUNNING, HELD = Backlog(due=1, ready=1), Backlog(running=1), Backlog(due=1)


def ends(*snapshots, blocked=(), has_housekeeping=False, apart_s=1.0):
    burst = Burst()
    return [
        burst.has_ended({"mail": one}, blocked=blocked, has_housekeeping=has_housekeeping, now=number * apart_s)
        for number, one in enumerate(snapshots)
    ]


def test_it_takes_two_empty_snapshots_in_a_row():
    assert ends(Backlog(), READY, RUNNING, HELD, HELD) == [False, False, False, False, True]


@pytest.mark.parametrize("backlog", [READY, RUNNING])
def test_a_blocked_task_is_not_waited_for(backlog):
    assert ends(backlog, backlog) == [False, False]
    assert ends(backlog, backlog, blocked={"mail"}) == [False, True]


def test_a_due_schedule_or_admission_is_waited_for():
    assert ends(HELD, HELD, has_housekeeping=True) == [False, False]


def test_only_jobs_that_never_start_are_given_up():
    assert ends(READY, READY, apart_s=STALL_S) == [False, True]
    assert ends(Backlog(due=2, ready=2), READY, RUNNING, RUNNING, apart_s=STALL_S) == [False] * 4


def test_housekeeping_that_never_ends_is_given_up_too():
    assert ends(HELD, HELD, HELD, has_housekeeping=True, apart_s=STALL_S / 2) == [False, False, True]
