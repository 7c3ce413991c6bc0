"""The limits of a batch's wait for the holder of a key."""

from uuid import UUID

import pytest

from rota.queue.placeholders import REPEATS, repeats_max, stopped_waiting
from rota.queue.steps import Dependency


@pytest.mark.parametrize(
    ("pause_s", "has_changed", "expected"), [(0, True, 1000), (3599, True, 1000), (0, False, 20), (3600, True, 1)]
)
def test_a_holder_may_repeat_longer_while_it_advances(pause_s, has_changed, expected):
    assert repeats_max(pause_s=pause_s, has_changed=has_changed) == expected


@pytest.mark.parametrize("other_tenant", [False, True])
def test_the_error_names_only_a_holder_of_the_same_tenant(other_tenant):
    holder = Dependency(UUID(int=7), "work", other_tenant=other_tenant)
    assert (str(holder.id) in stopped_waiting(holder, REPEATS)) != other_tenant
