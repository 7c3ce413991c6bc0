"""Estimates of a want's wait. tests/property/test_wantbook.py checks the positions themselves."""

from itertools import islice

import pytest

from rota.slots.server.position import STEPS_MAX, eta, etas


def test_a_free_slot_means_no_wait() -> None:
    assert eta(0, 2, [(5.0, 10.0, 20.0)], 10, 20) == (0, 0)


def test_the_wait_includes_the_rest_of_the_running_command() -> None:
    assert eta(0, 1, [(5.0, 8.0, 20.0)], 10, 20) == (3, 15)
    assert eta(0, 1, [(50.0, 8.0, 20.0)], 10, 20) == (0, 0), "it is already overdue"


def test_each_want_ahead_adds_its_run_time() -> None:
    assert eta(3, 2, [(0.0, 10.0, 10.0), (0.0, 4.0, 4.0)], 10, 10) == (20, 20)


def test_etas_agrees_with_eta_for_every_position() -> None:
    running = [(0.0, 10.0, 12.0), (1.0, 4.0, 4.0)]
    each = [eta(before, 2, running, 3, 7) for before in range(20)]
    assert list(islice(etas(2, running, 3, 7), 20)) == each
    assert each[:3] == [(3, 3), (6, 10), (9, 12)]


def test_distant_positions_are_extrapolated() -> None:
    low_s, high_s = eta(10 * STEPS_MAX, 4, [(0.0, 2.0, 3.0)] * 4, 2, 3)
    assert low_s == pytest.approx(10 * STEPS_MAX * 2 / 4, rel=0.01)
    assert high_s == pytest.approx(10 * STEPS_MAX * 3 / 4, rel=0.01)
