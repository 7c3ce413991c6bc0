"""Telling the suspension of a job from a failure or another cancellation."""

from asyncio import CancelledError

import pytest

from rota.interfaces.suspension import SUSPENDING, Suspending, is_suspension


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (Suspending(), True),
        (CancelledError(SUSPENDING), True),
        (CancelledError("The job has timed out"), False),
        (CancelledError(), False),
        (None, False),
    ],
)
def test_a_cancellation_is_a_suspension_only_with_its_message(error, expected):
    assert is_suspension(error) is expected
