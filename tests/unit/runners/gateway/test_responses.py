"""The response bodies of the gateway's HTTP API."""

import msgspec
import pytest

from rota.runners import records
from rota.runners.gateway import responses
from rota.runners.gateway.core.state import GatewayStats
from rota.runners.records import Depth, RestingRunner


def test_scaling_counts_only_pool_jobs() -> None:
    depths = [Depth(records.POOL, "a", "queued", 2), Depth(records.POOL, "b", "leased", 3)]
    depths.append(Depth(records.DESKTOP, "a", "queued", 9))
    found = responses.scaling(depths, GatewayStats(connected_cloud_pool=1), buffer=4)
    assert (found.desired_cloud_pool_slots, found.queued, found.running) == (9, 2, 3)
    assert len(msgspec.to_builtins(found)) == 10


@pytest.mark.parametrize(("queued", "desired"), [(0, 0), (1, 3)])
def test_the_unused_slots_of_resting_pool_runners_are_desired_again_while_there_is_work(queued, desired):
    resting = [RestingRunner("pool:bad", "CloudPool", 2), RestingRunner("desktop", "OrgRunner", 4)]
    depths = [Depth("CloudPool", "video.compile", "queued", queued)]
    assert responses.scaling(depths, GatewayStats(), buffer=0, resting=resting).desired_cloud_pool_slots == desired
