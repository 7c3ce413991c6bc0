"""The figures that are derived from the summary of a queue."""

from dataclasses import replace

import pytest

from rota.queue.monitor.queues import QueueSummary

IDLE = QueueSummary("mail", 0, 0, None, 0, None, later=0, done=0, failed=0, workers=0, paused=False)


def test_prefetched_jobs_have_not_started():
    assert replace(IDLE, running=5, prefetched=2).started == 3


@pytest.mark.parametrize(
    ("due_s", "key_s", "longest_s"), [(None, None, None), (5, None, 5), (None, 7, 7), (5, 7, 7), (9, 7, 9)]
)
def test_the_oldest_wait_is_the_longer_of_the_two(due_s, key_s, longest_s):
    assert replace(IDLE, oldest_due_s=due_s, oldest_key_wait_s=key_s).oldest_wait_s == longest_s


@pytest.mark.parametrize(
    ("figures", "lacks"),
    [
        ({"due": 1}, True),
        ({"waiting_for_key": 1}, True),
        ({"later": 1, "running": 1}, False),
        ({"due": 1, "workers": 1}, False),
        ({"due": 1, "workers": None}, False),
    ],
)
def test_a_queue_lacks_a_worker_if_jobs_wait_and_it_is_known_to_have_none(figures, lacks):
    assert replace(IDLE, **figures).lacks_worker is lacks
