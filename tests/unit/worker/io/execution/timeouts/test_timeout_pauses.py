"""The pauses of a try's timeout overlap in any order."""

from types import SimpleNamespace

import pytest

from rota.io.machine_waits import LAPSE_S
from rota.worker.completions.time_limit import TimeLimit
from rota.worker.io.execution.timeouts.try_timeout import Pause, TryTimeout


@pytest.fixture
def clock():
    return SimpleNamespace(now=0.0)


@pytest.fixture
def timeout(clock):
    """A timeout of ten seconds, of which six are left."""
    timeout = TryTimeout(TimeLimit(10, 1), clock=lambda: clock.now)
    timeout.start()
    clock.now += 4
    return timeout


@pytest.mark.parametrize("order", [list(Pause), list(reversed(Pause))])
def test_the_clock_runs_once_no_reason_is_left(timeout, clock, order):
    for reason in Pause:
        timeout.pause(reason)
    for reason in order:
        clock.now += 100
        timeout.resume(reason)
    clock.now += 1
    assert timeout.left_s == 5


def test_an_event_restarts_the_timeout_without_ending_another_pause(timeout, clock):
    timeout.pause(Pause.MACHINE)
    timeout.resume(Pause.IDLE, restart=True)
    assert timeout.left_s == 6
    timeout.pause(Pause.IDLE)
    timeout.resume(Pause.IDLE, restart=True)
    clock.now += LAPSE_S - 1
    assert timeout.left_s == 10


def test_a_pause_for_a_machine_lapses_unless_it_is_renewed(timeout, clock):
    for _ in range(5):
        timeout.pause(Pause.MACHINE)
        clock.now += LAPSE_S - 1
        assert timeout.left_s == 6
    clock.now += 1
    assert timeout.left_s == 6
    clock.now += 6
    assert timeout.expired


def test_a_timeout_that_has_passed_does_not_pause(timeout, clock):
    clock.now += 6
    timeout.pause(Pause.MACHINE)
    assert timeout.expired
