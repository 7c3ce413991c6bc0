"""The database lists the runners of all live gateways."""

import asyncio

from rota.runners.gateway.io.retention import Retention
from tests.integration.runners.gateways import NO_POLLING, WAIT_S, Engine, connected, gateway, pair


async def listed(replica, columns, expected):
    """Waits until `connected_runners` has these rows."""
    query = f"SELECT {columns} FROM rota.connected_runners ORDER BY 1"
    async with asyncio.timeout(WAIT_S):
        while [tuple(row) for row in await replica.driver.store.database.fetch(query)] != expected:
            await asyncio.sleep(0.01)


async def test_a_runners_row_follows_its_connection(migrated_dsn):
    async with gateway(migrated_dsn, pace=NO_POLLING, gateway_org_slots=3) as replica, Engine(replica) as engine:
        device = await pair(replica, engine)
        async with connected(replica, device.auth(), capabilities={"labels": ["region=eu"]}) as runner:
            await listed(replica, "org_id, labels, org_cap, takes_work", [("acme", ["region=eu"], 3, True)])
            for _ in range(2):
                await runner.send("heartbeat", {"freeSlots": 0, "running": []})
            await listed(replica, "takes_work", [(False,)])
            await engine.create()
            await runner.take(free=2)
            await listed(replica, "slots, free_slots, takes_work", [(2, 1, True)])
            await runner.send("drain", {"reason": "paused_by_user"})
            await listed(replica, "takes_work", [(False,)])
        await listed(replica, "runner_id", [])


async def test_the_rows_of_a_silent_gateway_do_not_count_and_are_restored_when_it_returns(migrated_dsn):
    async with gateway(migrated_dsn, pace=NO_POLLING) as replica, Engine(replica) as engine:
        database = replica.driver.store.database
        async with connected(replica, (await pair(replica, engine)).auth()):
            await listed(replica, "takes_work", [(True,)])
            await database.fetch("UPDATE rota.gateways SET seen_at = now() - interval '1 hour'")
            await listed(replica, "takes_work", [])
            await Retention(database, keep_s=1, keep_failed_s=1, audit_s=1).tidy()
            assert await database.fetch("SELECT FROM rota.runner_connections") == []
            await replica._reap()
            await listed(replica, "takes_work", [(True,)])
            replica.drain()
            await listed(replica, "takes_work", [(False,)])
