"""Gateways that terminate TLS themselves, with certificates from a private authority."""

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest

from rota.errors import SettingsError
from rota.io.net.tls import trusted, trusted_gateways
from rota.io.postgres.database import Database, Target
from rota.runners.client.io.http import GatewayClient
from rota.runners.monitor.io.status import RunnerStatus
from rota.settings import Settings
from tests.integration.certificates import make_authority
from tests.integration.runners.gateways import TOKEN, Engine, connected, gateway, pair


@pytest.mark.ci
async def test_runners_engines_operators_and_replicas_trust_the_configured_authority(
    migrated_dsn: str, tmp_path: Path
) -> None:
    make_authority(tmp_path)
    ca, tls = str(tmp_path / "ca.pem"), trusted(str(tmp_path / "ca.pem"))
    files: dict[str, Any] = {
        "gateway_cert": str(tmp_path / "server.pem"),
        "gateway_cert_key": str(tmp_path / "server.key"),
        "gateway_ca": ca,
    }
    async with (
        gateway(migrated_dsn, **files) as here,
        gateway(migrated_dsn, **files) as there,
        Engine(here, tls=tls) as engine,
        Engine(there, tls=tls) as elsewhere,
    ):
        assert here.server.serving.address.startswith("https:")
        device, job = await pair(here, engine), await engine.create()
        async with connected(here, device.auth(), tls=tls) as runner:
            assign = await runner.take()
            session = (await engine.until(job, "Running"))["sessionId"]
            forwarded = asyncio.create_task(elsewhere.op(session, "stat", {"path": "a"}))
            await runner.answer(assign, {"exists": False, "bytes": 0})
            assert (await forwarded)[0] == 200
        settings = Settings(dsn=migrated_dsn, gateway_token=TOKEN, gateway_ca=ca)
        database = Database(Target(migrated_dsn))
        await database.start()
        try:
            assert [seen.error for seen in (await RunnerStatus(database, settings).health()).gateways] == [None, None]
        finally:
            await database.stop()
        client = GatewayClient(here.server.serving.address, token=TOKEN, tls=trusted_gateways(ca))
        try:
            assert json.loads(await client._request_with_retries("GET", "/scaling"))["connectedCloudPool"] == 0
        finally:
            await client.close()


async def test_an_unreadable_ca_file_is_named_in_the_error(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("no certificate")
    for name in ("ca.pem", "none.pem"):
        with pytest.raises(SettingsError, match="gateway_ca = "):
            async with gateway("postgresql://nobody", gateway_ca=str(tmp_path / name)):
                pass
