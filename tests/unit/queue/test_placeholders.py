"""The error of a batch's wait for the holder of a key."""

from uuid import UUID

import pytest

from rota.queue.placeholders import REPEATS, stopped_waiting
from rota.queue.steps import Dependency


@pytest.mark.parametrize("other_tenant", [False, True])
def test_the_error_names_only_a_holder_of_the_same_tenant(other_tenant):
    holder = Dependency(UUID(int=7), "work", other_tenant=other_tenant)
    assert (str(holder.id) in stopped_waiting(holder, REPEATS)) != other_tenant
