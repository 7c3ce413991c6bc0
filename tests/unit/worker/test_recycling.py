"""When a process is recycled, and who takes new jobs while its long ones end."""

import pytest

from rota.worker.recycling import MIB, RecycleLimits


def test_either_limit_turns_recycling_on():
    assert not RecycleLimits()
    assert RecycleLimits(jobs=1)
    assert RecycleLimits(memory_mib=1)


@pytest.mark.parametrize(
    ("jobs", "used", "reason"),
    [
        (999, 100 * MIB, None),
        (1000, 0, "it has run 1,000 of at most 1,000 jobs"),
        (0, 100 * MIB + 1, "it uses 100 of at most 100 MiB"),
        (1001, 200 * MIB, "it has run 1,001 of at most 1,000 jobs"),
    ],
)
def test_a_process_may_reach_its_memory_limit_but_ends_with_its_last_job(jobs, used, reason):
    assert RecycleLimits(jobs=1000, memory_mib=100).reached(jobs=jobs, memory_bytes=lambda: used) == reason


def test_memory_is_not_measured_without_a_limit():
    assert RecycleLimits().reached(jobs=10**9, memory_bytes=pytest.fail) is None


@pytest.mark.parametrize(
    ("supervised", "exclusive", "jobs", "used_mib", "decision"),
    [
        (True, False, 1, 101, "replace"),
        (True, True, 2, 100, "postpone"),
        (False, False, 2, 100, "postpone"),
        (False, False, 1, 100, "drain"),
        (True, True, 2, 101, "drain"),
    ],
)
def test_who_takes_new_jobs_beside_long_ones(supervised, exclusive, jobs, used_mib, decision):
    limits = RecycleLimits(jobs=jobs, memory_mib=100)
    decided = limits.with_long_jobs(supervised=supervised, exclusive=exclusive, memory_bytes=lambda: used_mib * MIB)
    assert decided == decision
