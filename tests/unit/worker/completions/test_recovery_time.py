"""The setting `recovery_s` shortens long leases, without making their jobs stall sooner."""

import pytest

import rota
from rota.app.worker_setup import _handlers_of


@pytest.mark.parametrize(("declared_s", "expected"), [(300, (30, 10, 300)), (15, (15, 5, 0))])
def test_only_a_longer_lease_is_shortened(declared_s, expected):
    app = rota.App(settings=rota.Settings(recovery_s=30))

    @app.job(lease_s=declared_s, heartbeat_s=declared_s / 3)
    async def work(ctx): ...

    kind = _handlers_of(app)["work"].kind
    assert (kind.lease_s, kind.heartbeat_s, kind.stall_s) == expected
