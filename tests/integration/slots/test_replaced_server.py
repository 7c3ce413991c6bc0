"""A resting exec server is reported for as long as a worker is connected to it."""

import asyncio

from rota.queue.io.machines import MachineStore
from rota.worker.io import registration
from tests.integration.slots.real_exec_server import real_exec_server
from tests.integration.slots.test_exec_jobs import WAIT_S, bench_of

SERVICES = """
[services.read]
command = ["true"]
"""


async def rest(store, machine):
    for job in "abc":
        await store.failed("read", machine, job, "", "no data")
        await store.succeeded("read", "another:8750", job, "", None)


async def test_the_alert_ends_when_the_server_has_left(migrated_dsn, monkeypatch):
    monkeypatch.setattr(registration, "CHANGE_REPORT_INTERVAL_S", 0.1)
    async with real_exec_server(SERVICES) as server, bench_of(migrated_dsn, server) as bench:
        store = MachineStore(await bench.app._database())
        for machine in (server.broker.name, "replaced:8750"):
            await rest(store, machine)

        async def reported():
            return {row.machine for row in await store.resting()}

        bench.app.job("nothing")(lambda ctx: None)

        assert await reported() == {server.broker.name, "replaced:8750"}, "without workers, nothing is known"
        async with bench.working(), asyncio.timeout(WAIT_S):
            await bench.app.run("read")
            while await reported() != {server.broker.name}:
                await asyncio.sleep(0.05)
