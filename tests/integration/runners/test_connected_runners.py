"""The database lists the runners of all live gateways, which place jobs by that list."""

import asyncio

import pytest

from rota.runners.gateway.io.retention import Retention
from tests.integration.runners.gateways import NO_POLLING, WAIT_S, Engine, LateReplica, connected, gateway, pair
from tests.integration.runners.test_runner_why import blockers, run_json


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


@pytest.mark.ci
@pytest.mark.parametrize("ending", ["close", "cancel"])
async def test_a_retry_reaches_another_runner_without_a_poll_however_the_session_ended(migrated_dsn, ending):
    async with (
        gateway(migrated_dsn, pace=NO_POLLING) as replica,
        Engine(replica) as engine,
        connected(replica, (await pair(replica, engine)).auth()) as bad,
        connected(replica, (await pair(replica, engine)).auth()) as good,
    ):
        job = await engine.create("e")
        assign = await bad.take(free=2)
        session = assign["sessionId"]
        staging = asyncio.create_task(engine.op(session, "stage", opId="1"))
        await bad.receive("op.request")
        error = {"code": "stage_failed", "message": "certificate verify failed", "retryable": True}
        await bad.of_job("op.response", assign, session, opId="1", ok=False, error=error)
        await staging
        if ending == "close":
            await asyncio.gather(engine.op(session, "close"), bad.answer(assign, {}))
        else:
            await bad.of_job("complete", assign, outcome="cancelled")
        await engine.job(job, wait="60s")
        await good.send("ready", {"freeSlots": 2})
        await listed(replica, "sum(slots) >= 3", [(True,)])
        retry = await engine.create("e", iteration=1)
        assert (await good.accept())["jobId"] == retry["jobId"]

        await good.send("ready", {"freeSlots": 0})
        await listed(replica, "min(free_slots)", [(0,)])
        waiting = await engine.create("e", iteration=2)
        await replica._reap()
        assert await blockers(migrated_dsn, waiting) == ["avoids_runners", "slots_full"]


@pytest.mark.ci
async def test_labels_choose_the_runner_across_replicas(migrated_dsn):
    async with (
        gateway(migrated_dsn, pace=NO_POLLING) as first,
        gateway(migrated_dsn, pace=NO_POLLING) as second,
        Engine(first) as engine,
        connected(first, (await pair(first, engine)).auth()) as plain,
        connected(second, (await pair(first, engine)).auth(), capabilities={"labels": ["gpu"]}) as gpu,
    ):
        await plain.send("ready", {"freeSlots": 2})
        await gpu.send("ready", {"freeSlots": 1})
        await listed(first, "free_slots", [(1,), (2,)])
        jobs = [await engine.create(preferredLabels=["gpu"]) for _ in range(2)]
        assert [(await runner.accept())["jobId"] for runner in (gpu, plain)] == [job["jobId"] for job in jobs]
        await engine.create(requires={"labels": ["gpu"]})
        assert (await gpu.take())["payload"]["requires"] == {"labels": ["gpu"]}

        job = await engine.create(requires={"labels": ["region=eu"]})
        why = await run_json(migrated_dsn, "jobs", "why", job["jobId"])
        assert "requires region=eu" in str(why) and "has no label region=eu" in str(why)
        assert sorted(one["labels"] for one in await run_json(migrated_dsn, "runner", "list")) == [[], ["gpu"]]
        same_key = job | {"requires": {"labels": ["gpu"]}}
        status, problem = await engine.request("POST", "/internal/v1/labelled-jobs", json=same_key)
        assert (status, problem["code"]) == (409, "labels_differ")


async def test_a_poll_during_a_runners_claim_makes_it_claim_again(migrated_dsn, monkeypatch):
    async with gateway(migrated_dsn, pace=NO_POLLING, of=LateReplica) as replica, Engine(replica) as engine:
        store, queried, resume = replica.driver.store, asyncio.Event(), asyncio.Event()
        claim = store.claim

        async def slow_claim(*args, **options):
            jobs = await claim(*args, **options)
            queried.set()
            await resume.wait()
            return jobs

        monkeypatch.setattr(store, "claim", slow_claim)
        async with connected(replica, (await pair(replica, engine)).auth()) as runner:
            await runner.send("ready", {"freeSlots": 1})
            await asyncio.wait_for(queried.wait(), WAIT_S)
            job = await engine.create(preferredLabels=["gpu"])
            await replica._poll()  # as the job's notification would
            resume.set()
            assert (await runner.accept())["jobId"] == job["jobId"]
