"""A credential in an engine's request never reaches a runner, and is neither stored nor logged."""

import asyncio
import json
import logging

import pytest

from rota.settings import Settings, secrets_of
from tests.integration.runners.gateways import KEY, TOKEN, Engine, connected, gateway, pair

SECRETS = (
    "postgresql://rota:word@db.example/rota",
    TOKEN,
    KEY,
    "rpool_0123456789abcdef0123456789",
    "AKIAABCDEFGHIJKLMNOP",
    "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIA==\n-----END PRIVATE KEY-----",
    "Bearer 0123456789abcdef0123",
    "https://s3.example/b/k?X-Amz-Signature=0123456789",
)


async def test_specs_and_ops_with_credentials_are_refused(
    migrated_dsn: str, caplog: pytest.LogCaptureFixture, capsys: pytest.CaptureFixture[str]
) -> None:
    caplog.set_level(logging.DEBUG)
    async with gateway(migrated_dsn) as replica, Engine(replica) as engine:
        device = await pair(replica, engine)
        async with connected(replica, device.auth()) as runner:
            await runner.send("ready", {"freeSlots": 2})
            for number, secret in enumerate(SECRETS):
                for spec in ({"steps": [{"with": secret}]}, {secret: "as a name"}):
                    body = {
                        "target": "OrgRunner",
                        "orgId": "acme",
                        "jobType": "video.compile",
                        "executionId": f"e{number}",
                        "spec": spec,
                    }
                    status, problem = await engine.request("POST", "/internal/v1/jobs", json=body)
                    assert (status, problem["code"]) == (400, "credential_not_allowed"), spec
                    assert secret not in json.dumps(problem["message"].partition(" holds ")[2])
            job = await engine.create()
            await runner.accept()  # the first job offered is the clean one
            running = await engine.until(job, "Running")
            for secret in SECRETS:
                args = {"argv": ["-i", "a.mp4", "-metadata", f"comment={secret}", "b.mp4"]}
                status, problem = await engine.op(running["sessionId"], "ffmpeg", args)
                assert (status, problem["code"]) == (400, "credential_not_allowed"), secret
            op_task = asyncio.create_task(
                engine.op(running["sessionId"], "stage", {"url": SECRETS[-1], "path": "a.mp4", "maxBytes": 1})
            )
            request = await runner.receive("op.request")
            assert request["payload"]["op"] == "stage"
            assert [message["type"] for message in runner.seen] == ["welcome"]
            op_task.cancel()
        stored = await replica.driver.store.database.fetch("SELECT payload::text AS spec FROM rota.jobs")
        assert [json.loads(row["spec"]) for row in stored] == [{"mode": "Reencode"}]
    output = caplog.text + "".join(capsys.readouterr())
    assert "a credential was not sent to a runner" in output
    assert not [secret for secret in SECRETS if secret in output]


def test_all_of_a_programs_secrets_are_scanned_for() -> None:
    settings = Settings(
        dsn="postgresql://rota:p%40ss-word-of-rota@db/rota",
        gateway_key="a" * 32 + ", " + "b" * 32,
        gateway_token="t" * 20,
    )
    assert secrets_of(settings) >= {"p@ss-word-of-rota", "a" * 32, "b" * 32, "t" * 20}
    assert secrets_of(Settings()) == set()
