"""An enqueue, a job and a step cost no more work than `workloads.py` records."""

import pytest

from tests.budgets.counting import count, quiet_server
from tests.budgets.workloads import LOWEST, RECORDED, ROOM, WORKLOADS, Work
from tests.postgres_servers import ALL_SERVERS

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module", params=ALL_SERVERS)
def quiet(request, fast_place):
    with quiet_server(request.param, fast_place) as server:
        yield server


@pytest.mark.parametrize("name", WORKLOADS)
def test_the_work_is_within_its_budget(quiet, name):
    counts = zip(Work._fields, count(quiet, name), RECORDED[name], LOWEST, strict=True)
    changes = [
        f"{field} changed from {recorded} to {counted}"
        for field, counted, recorded, lowest in counts
        if not lowest <= counted / recorded <= 1 + ROOM
    ]
    assert not changes, f"{name}: {', '.join(changes)}. If that is intended, record it in tests/budgets/workloads.py."
