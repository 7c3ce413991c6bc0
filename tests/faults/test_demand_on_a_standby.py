"""An autoscaler may query a standby, which cannot read the unlogged table of workers."""

import pytest

from tests.faults.network import network
from tests.faults.processes import until
from tests.faults.replication import PRIMARY, STANDBY, cluster

pytestmark = pytest.mark.ci

REGISTER = """
    INSERT INTO rota.servers (holder, host, pid, version, role, settings_digest, kinds, running, passes, draining,
                              started_at, seen_at, declared)
    VALUES ('web:1:aa', 'web', 1, '', 'all', '', '{"render": 1}', '{}', '{}', false, now(), now(),
            '{"render": {"roles": ["media"], "limits": {"fleet": 6}}}')
"""
DEMAND = "SELECT rota.demand(role => 'media')"


def test_roles_and_limits_apply_on_a_standby_and_after_its_promotion(fast_place):
    with network(PRIMARY, STANDBY) as net, cluster(net, fast_place) as servers:
        servers.primary.sql(REGISTER)
        servers.primary.sql("SELECT rota.enqueue('render') FROM generate_series(1, 30)")
        until(
            lambda: servers.standby.sql("SELECT to_regclass('rota.declared_kinds') IS NOT NULL") == [True],
            what="the schema arrives",
        )
        until(lambda: servers.standby.sql("SELECT count(*) FROM rota.open_jobs") == [30], what="the jobs arrive")
        assert servers.standby.sql(DEMAND) == [6]
        assert servers.standby.sql("SELECT rota.workers_needed()") == [6]
        servers.standby.promote()
        assert servers.standby.sql("SELECT count(*) FROM rota.servers") == [0]
        assert servers.standby.sql(DEMAND) == [6]
