"""The console's actions on webhooks and runners, with a real receiver, gateway and runner, also over TLS."""

import asyncio
import shlex

import pytest

from tests.integration.certificates import make_authority
from tests.integration.console.sites import eventually
from tests.integration.programs import ROTA, run_rota, running
from tests.integration.runners.gateways import TOKEN, gateway
from tests.integration.webhooks.receivers import drained, make_app, reach, receiving, working


@pytest.fixture
def app(migrated_dsn):
    return make_app(migrated_dsn, webhook_max_tries=1, gateway_token=TOKEN)


async def test_the_event_of_a_tenants_user_reaches_only_that_tenants_targets(site, app):
    url = "https://hooks.example.com"
    own, other, shared = [await app.webhooks.add(url, tenant=tenant) for tenant in ("acme", "globex", None)]
    await app.webhooks.add(url, tenant="acme", event_types="order.*")
    acme, event = await site.client("operator", tenant="acme"), {"type": "invoice.paid", "tenant": "acme"}

    assert (await acme.post("/api/webhooks/events", json=event)).json()["deliveries"] == 1
    assert (await acme.submit("emit_webhook_event", type="invoice.paid")).status_code == 303
    assert [len(await app.webhooks.deliveries(target)) for target in (own, other, shared)] == [2, 0, 0]
    assert (await acme.post("/api/webhooks/events", json={"type": "rota.job.failed"})).status_code == 400

    assert (await app.webhooks.emit("invoice.paid", tenant="acme")).deliveries == 2
    assert (await (await site.client("operator")).post("/api/webhooks/events", json=event)).json()["deliveries"] == 2
    delivery = (await app.webhooks.deliveries(shared))[0]
    for path in (f"targets/{shared.id}/test", f"targets/{shared.id}/replay", f"deliveries/{delivery.id}/replay"):
        assert (await acme.post(f"/api/webhooks/{path}")).status_code == 404


@pytest.mark.ci
async def test_a_replay_to_an_https_receiver_leaves_no_failed_job(site, app, tmp_path, monkeypatch):
    authority, tls = make_authority(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority))
    admin = await site.client(tenant="acme")

    async def job_states():
        return sorted(job["state"] for job in (await admin.get("/api/jobs")).json()["jobs"])

    async with receiving(tls) as receiver:
        receiver.answers["in"] = 500
        url = receiver.url("in").replace("http:", "https:")
        added = (await admin.post("/api/webhooks/targets", json={"url": url})).json()
        target = added["target"]["id"]
        async with working(app):
            for count in (1, 2):
                await admin.submit("emit_webhook_event", type="invoice.paid")
                failed = await reach(app, target, "failed", count)
        assert await job_states() == ["failed", "failed"]

        receiver.answers["in"] = 204
        assert (await admin.post(f"/api/webhooks/deliveries/{failed[0].id}/replay")).json()["state"] == "pending"
        assert await job_states() == ["failed", "queued"]
        assert (await admin.post(f"/api/webhooks/targets/{target}/replay")).json() == {"replayed": 2}
        async with working(app):
            await drained(app)

    assert await job_states() == ["done", "done"]
    assert await app.webhooks.counts(target) == {"pending": 0, "failed": 0, "held": 0}
    assert [request.is_signed_with(added["secret"]) for request in receiver.requests["in"]] == [True] * 4


@pytest.mark.ci
async def test_a_runner_pairs_over_wss_with_the_command_that_the_console_shows(site, app, migrated_dsn, tmp_path):
    authority, _ = make_authority(tmp_path)
    files = {"gateway_cert": str(tmp_path / "server.pem"), "gateway_cert_key": str(tmp_path / "server.key")}
    environ = {"ROTA_RUNNER_STATE": str(tmp_path / "state"), "ROTA_RUNNER_CA": str(authority)}
    admin, database = await site.client(tenant="acme"), await app._database()
    assert not (await admin.post("/api/runners/pairing-codes")).json()["gateway_known"]

    async with gateway(migrated_dsn, **files) as replica:
        await eventually(lambda: database.fetch("SELECT FROM rota.gateways"))
        words = shlex.split((await admin.post("/api/runners/pairing-codes")).json()["command"])
        assert words[-1] == f"wss://127.0.0.1:{replica.server.serving.port}"
        paired = await asyncio.to_thread(run_rota, words[1:], folder=tmp_path, environ=environ)
        assert paired.status == 0, paired
        with running([*ROTA, "runner", "run"], folder=tmp_path, environ=environ):
            await eventually(lambda: database.fetch("SELECT FROM rota.runner_connections"))
            (device,) = (await admin.get("/api/runners")).json()["devices"]
            assert device["tenant"] == "acme"
