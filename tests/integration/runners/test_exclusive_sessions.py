"""An execution has one open session, however many engines and gateways there are. Both are real."""

import asyncio
import json
import os
import queue
import sys
from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest

import rota
from rota.runners.client.io import execution_lease
from rota.settings import load
from tests.integration.runners.gateways import ACME, NO_POLLING, TOKEN, WAIT_S, Engine, connected, gateway, pair

pytestmark = pytest.mark.ci

JOB = {"target": "CloudPool", "orgId": ACME, "jobType": "video.compile", "executionId": "e", "exclusive": True}
HOLDER = """
import asyncio, time, rota
from rota.runners.client.io import execution_lease

execution_lease.LEASE_S = 1

async def main():
    app = rota.App()
    def session(execution_id):
        return app.session("video.compile", target="OrgRunner", tenant="acme", execution_id=execution_id)
    async with session("e") as first, session("f"), session("g"):
        print(first.job_id, flush=True)
        time.sleep(600)

asyncio.run(main())
"""


async def serve(runner):
    """Accepts every job, answers every op, and confirms every cancellation."""
    assigns = {}
    await runner.send("ready", {"freeSlots": 8})
    async for text in runner.socket:
        message = json.loads(text)
        if message["type"] == "assign":
            assigns[message["jobId"]] = message
            await runner.of_job("accept", message)
        elif message["type"] == "op.request":
            answer = {"opId": message["payload"]["opId"], "ok": True, "result": {}}
            await runner.of_job("op.response", assigns[message["jobId"]], message["sessionId"], **answer)
        elif message["type"] == "cancel":
            await runner.of_job("complete", assigns[message["jobId"]], outcome="cancelled")


@pytest.fixture
async def replica(migrated_dsn):
    async with gateway(migrated_dsn) as started:
        yield started


@pytest.fixture
async def http(replica):
    async with (
        Engine(replica) as engine,
        connected(replica, (await pair(replica, engine)).auth(), capabilities={"slots": 8}) as runner,
    ):
        serving = asyncio.create_task(serve(runner))
        yield engine
        serving.cancel()
        await asyncio.wait([serving])


@pytest.fixture
def environ(http, tmp_path):
    return {
        "ROTA_GATEWAY_URL": http.base,
        "ROTA_GATEWAY_TOKEN": TOKEN,
        "ROTA_OBJECTS": f"folder:{tmp_path}",
        "ROTA_OBJECTS_URL": f"{http.base}/objects",
    }


@pytest.fixture
def session(environ, tmp_path):
    """Opens each session in an app of its own, which shares nothing with the others but the gateway."""

    @asynccontextmanager
    async def open_session(execution_id="e", *, policy=None, **options):
        app = rota.App(settings=load(environ=environ, folder=tmp_path))
        if policy is not None:
            app.compute_policy(policy)
        try:
            async with app.session(
                "video.compile", target="OrgRunner", tenant=ACME, execution_id=execution_id, **options
            ) as opened:
                yield opened
        finally:
            await app._sessions.stop()

    return open_session


@pytest.fixture
def refused(monkeypatch):
    """An event that is set when an engine starts to wait for another's job."""
    event = asyncio.Event()
    job = execution_lease.GatewayClient.job

    async def spy(client, job_id, **options):
        if "wait_s" in options and "until" not in options:
            event.set()
        return await job(client, job_id, **options)

    monkeypatch.setattr(execution_lease.GatewayClient, "job", spy)
    monkeypatch.setattr(execution_lease, "BLOCKED_WAIT_S", 1)
    return event


@pytest.fixture
async def holder(environ, tmp_path):
    """A process that blocks its event loop while it has three open sessions, and the job of the execution `e`."""
    environ = {name: value for name, value in os.environ.items() if not name.startswith("ROTA_")} | environ
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", HOLDER, env=environ, cwd=tmp_path, stdout=asyncio.subprocess.PIPE
    )
    try:
        yield process, (await asyncio.wait_for(process.stdout.readline(), WAIT_S)).decode().strip()
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def job_id_of(opening):
    async with opening as opened:
        return opened.job_id


async def test_a_second_engine_waits_for_the_first_but_another_execution_does_not(session, http, refused):
    async with session() as first:
        second = asyncio.create_task(job_id_of(session()))
        await asyncio.wait_for(refused.wait(), WAIT_S)
        assert await job_id_of(session("other")) != first.job_id
        assert not second.done()
    earlier, later = await http.job({"jobId": first.job_id}), await http.job({"jobId": await second})
    assert earlier["jobId"] != later["jobId"] and (earlier["state"], later["state"]) == ("Succeeded", "Succeeded")


async def test_the_wait_ends_with_an_error_that_names_the_other_job(session):
    async with session() as first:
        with pytest.raises(rota.ExecutionBusy, match=f"{first.job_id}.* within 0.1 s") as raised:
            await job_id_of(session(wait_s=0.1))
    assert raised.value.job_id == first.job_id


async def test_a_restarted_engine_gets_a_new_session_unless_it_names_the_old_one(session):
    assert await job_id_of(session()) != await job_id_of(session())
    async with session(name="cut") as first:
        assert await job_id_of(session(name="cut")) == first.job_id
    with pytest.raises(rota.SessionLost):
        await job_id_of(session(name="cut"))


@pytest.mark.soak
async def test_a_killed_process_does_not_block_its_execution(session, http, refused, holder):
    process, held = holder
    process.kill()
    assert await job_id_of(session(wait_s=WAIT_S)) != held
    assert (await http.job({"jobId": held}))["state"] == "Cancelled"


@pytest.mark.soak
async def test_a_process_that_blocks_its_event_loop_renews_all_leases_at_once(replica, holder):
    # One statement gives all of its rows the same time.
    query = """SELECT count(*) = 3 AND count(DISTINCT engine_until) = 1
                      AND min(engine_until) > max(created_at) + interval '2 s' FROM rota.runner_jobs"""
    async with asyncio.timeout(WAIT_S):
        while not (await replica.driver.store.database.fetch(query))[0][0]:
            await asyncio.sleep(0.05)


async def test_only_open_sessions_are_renewed(environ, tmp_path, monkeypatch):
    renewals = queue.SimpleQueue()

    async def spy(_client, job_ids, *, timeout_s):
        renewals.put(job_ids)

    async def until_renewed(*sessions):
        async with asyncio.timeout(WAIT_S):
            while renewals.empty() or renewals.get() != [each.job_id for each in sessions]:
                await asyncio.sleep(0.01)

    monkeypatch.setattr(execution_lease, "LEASE_S", 1)
    monkeypatch.setattr(execution_lease.GatewayClient, "renew_leases", spy)
    app = rota.App(settings=load(environ=environ, folder=tmp_path))
    open_session = partial(app.session, "video.compile", target="OrgRunner", tenant=ACME)
    try:
        async with open_session() as outer:
            async with open_session() as inner:
                await until_renewed(outer, inner)
            await until_renewed(outer)
        async with open_session() as later:
            await until_renewed(later)
    finally:
        await app._sessions.stop()


async def test_an_engine_that_has_waited_asks_for_the_balance_again(session, refused):
    balance = [100]

    def policy(_tenant):
        return rota.ComputePolicy(credits_available=balance[0])

    seen = []
    create = execution_lease.GatewayClient.create

    async def spy(client, body):
        seen.append(body.get("creditsAvailable"))
        return await create(client, body)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(execution_lease.GatewayClient, "create", spy)
        async with session():
            second = asyncio.create_task(job_id_of(session(policy=policy)))
            await asyncio.wait_for(refused.wait(), WAIT_S)
            balance[0] = 7
        await second
    assert (seen[1], seen[-1]) == ("100", "7")


async def test_replicas_create_one_of_many_concurrent_exclusive_jobs(migrated_dsn, replica):
    async with gateway(migrated_dsn, pace=NO_POLLING) as other, Engine(replica) as one, Engine(other) as two:
        answers = await asyncio.gather(
            *((one, two)[n % 2].request("POST", "/internal/v1/jobs", json=JOB | {"stepId": str(n)}) for n in range(12))
        )
        assert sorted(status for status, _ in answers) == [201] + [409] * 11
        (winner,) = [n for n, (status, _) in enumerate(answers) if status == 201]
        assert {body["jobId"] for _, body in answers} == {answers[winner][1]["jobId"]}
        assert {body["code"] for status, body in answers if status == 409} == {"execution_busy"}
        assert (await two.request("POST", "/internal/v1/jobs", json=JOB | {"stepId": str(winner)}))[0] == 200
        # A request without the field is not refused.
        assert (await two.request("POST", "/internal/v1/jobs", json=JOB | {"exclusive": None}))[0] == 201
