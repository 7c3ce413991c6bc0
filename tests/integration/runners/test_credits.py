"""Prices, refunds and credit limits as engines and operators see them. The gateways are real."""

import asyncio

import pytest
from click.testing import CliRunner

import rota
from rota.cli.main import app
from rota.model.failure_classes import of_job
from rota.runners.gateway.core import op_gate
from rota.settings import load
from tests.integration.runners.gateways import ACME, NO_POLLING, TOKEN, Engine, connected, gateway, pair
from tests.integration.runners.test_runner_why import run_json

FILM = {"requested": {"durationSec": 120, "width": 960, "height": 540}}
FAILURE = {"class": "platform", "message": "not my fault", "retryable": True}


@pytest.fixture
async def replica(migrated_dsn):
    async with gateway(migrated_dsn, credits_desktop_share=1) as started:
        yield started


@pytest.fixture
async def engine(replica):
    async with Engine(replica) as made:
        yield made


async def test_a_job_is_charged_the_price_of_the_time_of_its_creation(migrated_dsn, replica, engine, tmp_path):
    (tmp_path / "rota.toml").write_text("credits_compile = 0.1\ncredits_per_minute = '0.4'")
    prices = load(environ={"ROTA_CREDITS_DESKTOP_SHARE": "50%"}, folder=tmp_path)
    names = ("credits_compile", "credits_per_minute", "credits_desktop_share")
    async with (
        gateway(migrated_dsn, pace=NO_POLLING, **{name: getattr(prices, name) for name in names}) as earlier,
        Engine(earlier) as creator,
    ):
        job = await creator.create(spec=FILM)
    assert job["credits"] == {"state": "reserved", "price": "0.1500", "reserved": "0.1500", "settled": "0.0000"}
    async with connected(replica, (await pair(replica, engine)).auth()) as runner:
        await runner.of_job("complete", await runner.take(), outcome="succeeded", result={"credits": 0})
        ended = await engine.until(job, "Succeeded")
    assert ended["credits"] == {"state": "charged", "price": "0.1500", "reserved": "0.0000", "settled": "0.1500"}

    await engine.create(spec=FILM)
    assert await run_json(migrated_dsn, "runner", "credits") == [
        {"org_id": ACME, "open_jobs": 1, "reserved": "1.5000", "settled_jobs": 1, "settled": "0.1500"}
    ]
    assert (await run_json(migrated_dsn, "runner", "credits", "--org", "other"))[0]["settled"] == "0.0000"
    shown = await run_json(migrated_dsn, "runner", "credits", "--job", job["jobId"])
    assert shown == {"job_id": job["jobId"], "org_id": ACME, **ended["credits"]}
    table = await asyncio.to_thread(CliRunner().invoke, app, ["runner", "credits", "--dsn", migrated_dsn])
    assert table.stdout.split()[-5:] == [ACME, "1", "1.5000", "1", "0.1500"]


@pytest.mark.ci
@pytest.mark.parametrize("available", [2.5, "2.5"])
async def test_a_job_beyond_the_available_credits_gets_402(engine, available):
    for _ in range(2):
        await engine.create(creditsAvailable=available)
    body = {"target": "CloudPool", "orgId": ACME, "jobType": "video.compile", "executionId": "e"}
    status, problem = await engine.request("POST", "/internal/v1/jobs", json=body | {"creditsAvailable": available})
    assert (status, problem["code"]) == (402, "insufficient_credits")
    assert "2.5 available, 2 reserved by its unfinished jobs, and 1 needed" in problem["message"]
    for invalid in ("NaN", "many", True, ""):
        assert (await engine.request("POST", "/internal/v1/jobs", json=body | {"creditsAvailable": invalid}))[0] == 400


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("ending", "pooled", "failure_class", "state"),
    [
        ("claims platform", True, "runner", "charged"), ("claims session_lost", True, "runner", "charged"),
        ("claims cancelled", False, None, "charged"), ("shuts down", False, "runner", "charged"),
        ("shuts down", True, "platform", "refunded"), ("restarts", False, "runner", "charged"),
        ("restarts", True, "platform", "refunded"), ("ignores an op", True, "platform", "refunded"),
        ("ignores an op", False, "runner", "charged"),
        ("idles", True, None, "charged"), ("is revoked", False, "platform", "refunded"),
    ],
)  # fmt: skip
async def test_only_the_platforms_failures_are_refunded(
    replica, engine, monkeypatch, *, ending, pooled, failure_class, state
):
    monkeypatch.setattr(op_gate, "OP_MARGIN_S", 0.0)
    monkeypatch.setattr(op_gate, "LATE_ANSWER_S", 0.1)
    device = await pair(replica, engine)
    pool = {"kind": "pool", "credential": await replica.driver.devices.new_credential(), "workerName": "w"}
    limits = {"idleTimeoutSec": 1} if ending == "idles" else {}
    job = await engine.create(target="CloudPool" if pooled else "OrgRunner", limits=limits)
    async with connected(replica, pool if pooled else device.auth()) as runner:
        assign = await runner.take()
        _, running = await engine.request("GET", f"/internal/v1/jobs/{job['jobId']}?wait=60s&until=running")
        match ending:
            case "claims platform":
                await runner.of_job("fail", assign, code="not_my_fault", **FAILURE)
            case "claims session_lost":
                await runner.of_job("fail", assign, code="session_lost", **FAILURE)
            case "claims cancelled":
                await runner.of_job("complete", assign, outcome="cancelled")
            case "shuts down":
                await runner.send("drain", {"reason": "shutdown"})
                await runner.send("bye", {"reason": "shutdown"})
            case "restarts":
                async with connected(replica, pool if pooled else device.auth()):
                    await engine.until(job, "Expired")
            case "ignores an op":
                await engine.op(running["sessionId"], "stat", {"path": "a"}, timeoutSec=1)
            case "is revoked":
                await replica.driver.devices.revoke(device.device_id)
        ended = await engine.job(job, wait="60s")
    assert (ended.get("error", {}).get("class"), ended["credits"]["state"]) == (failure_class, state)


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("target", "code", "retryable", "failure_class"),
    [
        ("CloudPool", "disk_full", True, "platform"), ("CloudPool", "container_unavailable", True, "platform"),
        ("CloudPool", "disk_full", False, "runner"), ("OrgRunner", "disk_full", True, "runner"),
        ("OrgRunner", "container_unavailable", True, "runner"), ("CloudPool", "render_failed", False, "input"),
    ],
)  # fmt: skip
async def test_a_failed_op_is_refunded_if_the_pool_is_at_fault(
    migrated_dsn, replica, engine, tmp_path, *, target, code, retryable, failure_class
):
    pool = {"kind": "pool", "credential": await replica.driver.devices.new_credential(), "workerName": "w"}
    auth = pool if target == "CloudPool" else (await pair(replica, engine)).auth()
    settings = rota.Settings(
        dsn=migrated_dsn,
        gateway_url=engine.base,
        gateway_token=TOKEN,
        objects=f"folder:{tmp_path}",
        objects_url=f"{engine.base}/objects",
    )

    async def work():
        async with (
            rota.App(settings=settings) as client,
            client.session("video.compile", target=target, tenant=ACME) as session,
        ):
            await session.stat("a")

    async with connected(replica, auth) as runner:
        working = asyncio.create_task(work())
        assign, op = await runner.take(), await runner.receive("op.request")
        error = {"code": code, "message": "failed", "retryable": retryable}
        await runner.of_job("op.response", assign, op["sessionId"], opId=op["payload"]["opId"], ok=False, error=error)
        with pytest.raises(rota.OpFailed) as failed:
            await working
        ended = await engine.until(assign, "Failed")
    assert failed.value.failure_class == ended["error"]["class"] == of_job("Failed", ended["error"]) == failure_class
    assert ended["credits"]["settled"] == ("0.0000" if failure_class == "platform" else "1.0000")


async def test_work_is_charged_until_a_job_has_paid_for_it(replica, engine):
    async def create(purpose, **body):
        return await engine.create("e", purpose=purpose, workKey="w", target="CloudPool", **body)

    await engine.request("DELETE", f"/internal/v1/jobs/{(await create('never runs'))['jobId']}")
    pool = {"kind": "pool", "credential": await replica.driver.devices.new_credential(), "workerName": "w"}
    async with connected(replica, pool) as runner:
        for code, settled in (("disk_full", "0.0000"), ("crash", "1.0000"), ("second_crash", "0.0000")):
            job = await create(code)
            await runner.of_job("fail", await runner.take(), code=code, **FAILURE)
            assert (await engine.until(job, "Failed"))["credits"]["settled"] == settled
    assert (await create("another tenant", orgId="other"))["credits"]["price"] == "1.0000"
