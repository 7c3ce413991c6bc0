"""When a worker suspends an idle run, and when the job is replayed."""

from types import SimpleNamespace

import pytest
from msgspec import structs

from rota.steps.idle import HOLD_S, TEST_PATIENCE_S, Evict, Idle
from rota.worker.eviction import ROOM_WAIT_S, SLOT_WAIT_S, STOPPING_S, Situation, eviction_of, slot_wait_s

NO_JITTER = SimpleNamespace(uniform=lambda low, high: (low + high) / 2)
PATIENT = Idle(("wait",), replays=0, patience_s=8.0)
WITH_TIMERS = structs.replace(PATIENT, has_timers=True)
IMPATIENT = structs.replace(PATIENT, patience_s=0.0)


def evict(report, idle_s, *flags):
    return eviction_of(report, Situation(idle_s=idle_s, **dict.fromkeys(flags, True)), NO_JITTER)


@pytest.mark.parametrize("flag", ["is_in_the_way", "is_overdue", "is_stopping", "is_suspect", "in_test"])
def test_a_run_that_must_stay_is_never_evicted(flag):
    assert evict(structs.replace(PATIENT, must_stay=True), 3600, flag) is None


@pytest.mark.parametrize("report", [PATIENT, IMPATIENT])
def test_a_run_that_disturbs_nothing_stays(report):
    assert evict(report, 3600) is None


@pytest.mark.parametrize("flag", ["is_in_the_way", "is_stopping", "is_suspect", "in_test"])
def test_a_run_without_patience_leaves_at_once_and_needs_no_replay(flag):
    assert evict(IMPATIENT, 0, flag) == Evict(None)


@pytest.mark.parametrize(
    ("report", "flags", "after_s", "replay_in_s"),
    [
        (PATIENT, ["in_test", "is_suspect"], TEST_PATIENCE_S, None),
        (WITH_TIMERS, ["in_test"], 8.0, None),
        (PATIENT, ["is_stopping"], STOPPING_S, 0.0),
        (PATIENT, ["is_in_the_way"], 8.0, 80.0),
        (PATIENT, ["is_overdue"], 8.0, 80.0),
        (PATIENT, ["is_in_the_way", "lacks_room"], ROOM_WAIT_S, 15.0),
        (WITH_TIMERS, ["is_in_the_way", "lacks_room"], 8.0, 80.0),
    ],
)
def test_a_run_is_evicted_exactly_when_its_time_is_up(report, flags, after_s, replay_in_s):
    assert evict(report, after_s - 0.01, *flags) is None
    assert evict(report, after_s, *flags) == Evict(replay_in_s)


def test_a_suspect_returns_to_the_queue_at_once():
    assert evict(PATIENT, 0, "is_suspect") == Evict(0.0)


@pytest.mark.parametrize("report", [WITH_TIMERS, IMPATIENT])
def test_being_overdue_does_not_evict_a_run_with_timers_or_without_patience(report):
    assert evict(report, 3600, "is_overdue") is None


@pytest.mark.parametrize(
    ("must_stay", "patience_s", "wait_s"),
    [(False, 1, SLOT_WAIT_S), (False, 16, 16), (True, 16, HOLD_S), (True, 256, 256)],
)
def test_a_run_waits_for_a_slot_at_least_as_long_as_its_patience(must_stay, patience_s, wait_s):
    assert slot_wait_s(structs.replace(PATIENT, must_stay=must_stay, patience_s=patience_s)) == wait_s
