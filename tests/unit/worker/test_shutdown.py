"""The time limits of a shutdown."""

import pytest

from rota.io.process.supervision.supervisor import OUTLIVES_AT_EXIT_S
from rota.settings import Settings
from rota.worker import shutdown


def test_the_default_shutdown_ends_within_thirty_seconds():
    killed_s = shutdown.wait_s(45, by_s=shutdown.UNRESPONSIVE_S, grace_s=Settings().stop_grace_s, elapsed_s=0)
    assert killed_s + OUTLIVES_AT_EXIT_S <= 29.5
    assert shutdown.wait_s(45, by_s=shutdown.WRITTEN_S, grace_s=Settings().stop_grace_s, elapsed_s=0) <= 29.5


@pytest.mark.parametrize(("grace_s", "elapsed_s", "expected"), [(25, 25, 2), (25, 28, 0.5), (25, 3, 5), (60, 60, 5)])
def test_a_phase_is_shortened_only_to_fit_the_default_shutdown(grace_s, elapsed_s, expected):
    assert shutdown.wait_s(5, by_s=2, grace_s=grace_s, elapsed_s=elapsed_s) == expected
