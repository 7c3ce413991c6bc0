"""Queue positions."""

from rota.interfaces.commands import Place


def test_unclaimed_jobs_move_a_position_back_and_scale_its_estimate() -> None:
    assert Place(3, 2, 40.0, 60.0).behind(4) == Place(7, 2, 80.0, 120.0, 4)
    assert Place(0, 1, None, None).behind(2) == Place(2, 1, None, None, 2)
    assert Place(3, 2, 40.0, 60.0).behind(0) == Place(3, 2, 40.0, 60.0)
