"""How long an idle run stays in memory, and when it is replayed after an eviction."""

import math
from random import Random

import pytest

from rota.steps import idle
from rota.steps.idle import Idle, Work


def test_each_replay_gets_four_times_the_patience_up_to_the_eighth():
    assert [idle.patience_s(replays) for replays in (0, 1, 2, 8, 9)] == [1, 4, 16, 65_536, 65_536]


@pytest.mark.parametrize(
    ("work", "quiet_s"),
    [
        (Work.NONE, [0, 0, 0]),
        (Work.UNSURE, [0, 4, 64]),
        (Work.BACKGROUND, [1, 4, 64]),
        (Work.BESIDE_HANDLER, [30, 30, 64]),
        (Work.BUSY, [math.inf] * 3),
    ],
)
def test_a_replay_that_may_be_working_is_suspended_later(work, quiet_s):
    assert [idle.quiet_needed_s(work, replays) for replays in (0, 1, 3)] == quiet_s


@pytest.mark.parametrize(
    ("has_timers", "patience_s", "stays_s"), [(False, 20, 5), (True, 1, 5), (True, 20, 20), (True, 90, 60)]
)
def test_only_a_timeout_keeps_an_idle_run_in_a_test_for_longer(has_timers, patience_s, stays_s):
    assert idle.patience_in_test_s(Idle(("nap",), 0, patience_s, has_timers=has_timers)) == stays_s


def test_a_replay_may_take_twice_as_long_as_the_longest_run_and_half_a_minute():
    assert [idle.replay_patience_s(longest_s) for longest_s in (0, 100)] == [30, 230]


@pytest.mark.parametrize(
    ("replays", "idle_s", "mean_s"), [(0, 1, 15), (0, 2, 20), (2, 2, 540), (8, 0, 15 * 6**8), (9, 0, 15 * 6**8)]
)
def test_each_replay_after_an_eviction_comes_later(replays, idle_s, mean_s):
    jitter = 0.5 + Random(1).random()
    assert idle.replay_in_s(replays, idle_s=idle_s, random=Random(1)) == pytest.approx(mean_s * jitter)
