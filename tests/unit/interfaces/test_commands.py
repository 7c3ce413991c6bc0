"""Queue positions."""

from rota.interfaces.commands import QueuePosition


def test_unclaimed_jobs_move_a_position_back_and_scale_its_estimate() -> None:
    assert QueuePosition(3, 2, 40.0, 60.0).behind(4) == QueuePosition(7, 2, 80.0, 120.0, 4)
    assert QueuePosition(0, 1, None, None).behind(2) == QueuePosition(2, 1, None, None, 2)
    assert QueuePosition(3, 2, 40.0, 60.0).behind(0) == QueuePosition(3, 2, 40.0, 60.0)
