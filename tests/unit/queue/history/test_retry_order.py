"""Of several jobs that are retried, each comes behind those that it waits for."""

import pytest

from rota.queue.history.retry_order import awaited_first


@pytest.mark.parametrize(
    ("ids", "edges", "order"),
    [
        ([3, 1, 2], [], [3, 1, 2]),
        ([1, 2, 3], [(1, 2), (2, 3)], [3, 2, 1]),
        ([1, 2, 3], [(1, 2), (1, 3)], [2, 3, 1]),
        # Job 9 is not retried.
        ([2, 1], [(2, 9), (9, 1)], [2, 1]),
        # The jobs that depend on a cycle come last, oldest first.
        ([3, 2, 1, 4], [(1, 2), (2, 1), (3, 2)], [4, 1, 2, 3]),
    ],
)
def test_awaited_jobs_come_first(ids, edges, order):
    assert awaited_first(ids, edges) == order
