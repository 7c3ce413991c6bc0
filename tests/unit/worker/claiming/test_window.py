"""When Celery's worker checks for idle workers, and when its prefetch window is open."""

from math import inf

import pytest

from rota.worker.claiming.window import CHECK_AFTER_S, CHECK_EVERY_S, PrefetchWindow
from tests.unit.worker.claiming.parts import slots_of


@pytest.fixture
def window():
    return PrefetchWindow(slots_of("a", places=2), spare=6)


def state(window):
    return window.slots.spare_places, window.check_at


def test_the_check_follows_the_first_sign_of_a_backlog(window):
    assert state(window) == (0, inf)
    window.claimed(caught_up=False, now=1)
    window.behind(1.01)
    assert state(window) == (0, 1 + CHECK_AFTER_S)


@pytest.mark.parametrize(("may_prefetch", "spare"), [(True, 6), (False, 0)])
def test_the_check_decides_whether_the_window_opens(window, may_prefetch, spare):
    window.behind(1)
    window.checked(may_prefetch=may_prefetch, now=2)
    assert state(window) == (spare, inf)


@pytest.mark.parametrize(("behind_at", "check_at"), [(2, 2 + CHECK_EVERY_S), (3, 3 + CHECK_AFTER_S)])
def test_a_refused_worker_pauses_before_it_checks_again(window, behind_at, check_at):
    window.checked(may_prefetch=False, now=2)
    window.behind(behind_at)
    assert state(window) == (0, check_at)


def test_an_open_window_needs_no_check_and_closes_when_the_worker_has_caught_up(window):
    window.checked(may_prefetch=True, now=1)
    window.claimed(caught_up=False, now=2)
    assert state(window) == (6, inf)
    window.claimed(caught_up=True, now=3)
    assert state(window) == (0, inf)


def test_catching_up_cancels_the_check(window):
    window.behind(1)
    window.claimed(caught_up=True, now=1)
    assert state(window) == (0, inf)
