"""The estimate of how long a job has waited for a CPU."""

import os
import time

import pytest

from rota.io.process.trees import cpu_wait


@pytest.mark.parametrize(
    ("cpu_s", "wait_ratio", "expected"), [(1, 4, 4), (0, 9, 0), (9, 4, 1), (20, 4, 0), (1, -0.5, 0)]
)
def test_neither_sleeping_nor_computing_counts_as_waiting(cpu_s, wait_ratio, expected):
    assert cpu_wait.cpu_wait_s(elapsed_s=10, cpu_s=cpu_s, wait_ratio=wait_ratio) == expected


def test_a_system_that_reports_no_waits_is_judged_by_the_number_of_jobs(monkeypatch):
    monkeypatch.setattr(cpu_wait, "_scheduler_times", lambda _pids: ())
    wait, end = cpu_wait.CpuWait(os.getpid(), now=0), time.process_time() + 0.1
    while time.process_time() < end:
        pass
    assert wait.sample(now=100, jobs_per_cpu=1) == 0
    assert wait.sample(now=100, jobs_per_cpu=5) >= 0.3
