"""When the watchdog decides to kill its worker."""

import os
from math import inf

from rota.worker.io.leases.watchdog_process import (
    GRACE_CPU_S,
    GRACE_S,
    SAMPLE_S,
    SHORT_STEP_S,
    STEP_S,
    Process,
    Watch,
    process_state,
)

RUNNING = Process(suspended=False, cpu_s=10.0)
SUSPENDED = Process(suspended=True, cpu_s=10.0)


def watch_until(check_by: float) -> Watch:
    watch = Watch()
    watch.update(check_by)
    return watch


def test_an_idle_worker_needs_to_send_no_updates() -> None:
    watch = Watch()
    assert not watch.must_kill(RUNNING, now=1e9, late=False)
    assert watch.wait_s(now=1e9) == STEP_S


def test_a_worker_that_misses_its_check_is_killed() -> None:
    watch = watch_until(100.0)
    assert not watch.must_kill(RUNNING, now=99.9, late=False)
    assert watch.must_kill(RUNNING, now=100.0, late=False)


def test_the_watchdog_sleeps_until_the_deadline_and_then_polls() -> None:
    watch = watch_until(100.0)
    assert watch.wait_s(now=50.0) == STEP_S
    assert watch.wait_s(now=99.5 - SAMPLE_S) == 0.5
    assert watch.wait_s(now=99.75) == 0.25
    assert watch.wait_s(now=100.0) == SHORT_STEP_S


def test_cpu_time_is_sampled_shortly_before_the_deadline() -> None:
    watch = watch_until(100.0)
    assert [watch.must_sample(now=now) for now in (99.9 - SAMPLE_S, 100.0 - SAMPLE_S, 99.9, 100.0)] == [
        False,
        True,
        True,
        False,
    ]
    assert not watch_until(inf).must_sample(now=1e9)


def test_a_suspended_worker_is_spared_and_gets_a_grace_period_on_resuming() -> None:
    watch = watch_until(100.0)
    for now in (100.0, 200.0, 300.0):
        assert not watch.must_kill(SUSPENDED, now=now, late=False)
    assert not watch.must_kill(RUNNING, now=301.0, late=False)
    assert not watch.must_kill(RUNNING, now=301.0 + GRACE_S - 0.01, late=False)
    assert watch.must_kill(RUNNING, now=301.0 + GRACE_S, late=False)


def test_the_heartbeat_thread_may_catch_up_after_the_machine_slept() -> None:
    watch = watch_until(100.0)
    assert not watch.must_kill(RUNNING, now=5000.0, late=True)
    watch.update(inf)
    assert not watch.must_kill(RUNNING, now=5000.0 + GRACE_S, late=False)


def test_using_cpu_time_without_a_check_ends_the_grace_period() -> None:
    watch = watch_until(100.0)
    assert not watch.must_kill(RUNNING, now=101.0, late=True)
    busy = Process(suspended=False, cpu_s=RUNNING.cpu_s + GRACE_CPU_S)
    assert watch.must_kill(busy, now=101.0 + GRACE_CPU_S, late=False)


def test_an_update_ends_the_grace_period() -> None:
    watch = watch_until(100.0)
    assert not watch.must_kill(RUNNING, now=101.0, late=True)
    watch.update(101.1)
    assert watch.must_kill(RUNNING, now=101.1, late=False)


def test_a_running_process_is_reported_with_its_cpu_time() -> None:
    found = process_state(os.getpid())
    assert not found.suspended
    assert found.cpu_s > 0
