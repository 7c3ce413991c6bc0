"""A paired device rotates its key, and always has a key that the gateway accepts."""

import asyncio
import base64
import os
import stat
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from rota.cli.main import app
from rota.errors import RunnerError, SettingsError
from rota.io.net.tls import trusted
from rota.runners.agent.address import parse_gateway
from rota.runners.agent.io import pairing
from rota.runners.agent.io.identity import NEXT_NAME, Identity, _parse_key, new_key, read_identity, write_identity
from rota.runners.agent.io.main import runner_identity
from rota.runners.gateway.io.main import Replica
from rota.runners.handshake import sign_hello
from rota.settings import Settings
from tests.integration.runners.gateways import ACME, Device, Engine, b64, dialled, gateway


@pytest.fixture
async def replica(migrated_dsn: str) -> AsyncIterator[Replica]:
    async with gateway(migrated_dsn) as one:
        yield one


@pytest.fixture
async def paired(replica: Replica, tmp_path: Path) -> Identity:
    """Pairs a device whose key is stored in `tmp_path`."""
    code = str(await replica.driver.devices.new_code(ACME, "d"))
    at = parse_gateway(f"ws://127.0.0.1:{replica.server.serving.port}")
    return await pairing.pair(at, code, tmp_path, name="d", os="linux", arch="amd64", tls=trusted(None))


def stored_identity(folder: Path, name: str = "device.json") -> Identity:
    found = read_identity(folder, name=name)
    assert found is not None
    return found


async def rotate(replica: Replica, folder: Path, **options: Any) -> None:
    at = parse_gateway(f"ws://127.0.0.1:{replica.server.serving.port}")
    await pairing.rotate(at, folder, tls=trusted(None), **options)


async def is_accepted(replica: Replica, identity: Identity) -> bool:
    async with dialled(replica) as runner:
        await runner.hello(Device(identity.device_id, _parse_key(identity.private_key)).auth())
        try:
            await runner.receive("welcome")
        except Exception:
            return False
        return True


async def test_the_key_can_be_rotated_while_the_runner_runs(replica: Replica, paired: Identity, tmp_path: Path) -> None:
    settings = Settings(runner_state=str(tmp_path), runner_gateway=paired.gateway)
    authenticate = runner_identity(settings, pool=False).authenticate
    args = ["runner", "rotate"]
    env = {"ROTA_RUNNER_STATE": str(tmp_path), "ROTA_RUNNER_GATEWAY": paired.gateway}
    kept_env = {name: None for name in os.environ if name.startswith("ROTA_")}
    ran = await asyncio.to_thread(CliRunner().invoke, app, args, env=kept_env | env)
    assert ran.exit_code == 0 and "rotated" in ran.output, ran
    after = stored_identity(tmp_path)
    assert (after.device_id, after.org_id, after.name) == (paired.device_id, paired.org_id, paired.name)
    assert after.private_key != paired.private_key and paired.private_key not in ran.output
    assert stat.S_IMODE((tmp_path / "device.json").stat().st_mode) == 0o600 and not (tmp_path / NEXT_NAME).exists()
    # Both keys are valid, and the running runner signs with the new one without a restart.
    assert await is_accepted(replica, paired) and await is_accepted(replica, after)
    at = parse_gateway(paired.gateway)
    proof = authenticate(0.0)
    assert proof == sign_hello(
        private_key=_parse_key(after.private_key).private_bytes_raw(),
        device_id=after.device_id,
        host=at.host,
        wall=0.0,
        nonce=decoded(proof.nonce),
    )
    events = [(row.event, row.detail) for row in await replica.driver.devices.audit(ACME)]
    assert ("key rotated", "by the device") in events


def decoded(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


async def test_without_an_overlap_the_previous_key_expires_at_once(
    replica: Replica, paired: Identity, tmp_path: Path
) -> None:
    await rotate(replica, tmp_path, overlap_s=0)
    assert not await is_accepted(replica, paired)
    assert await is_accepted(replica, stored_identity(tmp_path))


@pytest.mark.ci
@pytest.mark.parametrize("overlap_s", [0, 3600])
async def test_a_rotation_whose_response_was_lost_can_be_completed(
    replica: Replica, paired: Identity, tmp_path: Path, overlap_s: int
) -> None:
    pending = msgspec.structs.replace(paired, private_key=new_key()[0])
    write_identity(tmp_path, pending, name=NEXT_NAME)
    public = _parse_key(pending.private_key).public_key().public_bytes_raw()
    await replica.driver.devices.rotate_key(paired.device_id, public, overlap_s=overlap_s)
    await rotate(replica, tmp_path)
    assert stored_identity(tmp_path) == pending and await is_accepted(replica, pending)


async def test_an_unreachable_gateway_leaves_the_current_key_in_place(
    replica: Replica, paired: Identity, tmp_path: Path
) -> None:
    nowhere = parse_gateway("ws://127.0.0.1:1")
    with pytest.raises(RunnerError, match="was not reached"):
        await pairing.rotate(nowhere, tmp_path, tls=trusted(None))
    tried = stored_identity(tmp_path, NEXT_NAME)
    assert stored_identity(tmp_path) == paired
    await rotate(replica, tmp_path)
    assert stored_identity(tmp_path) == tried


async def test_unauthorised_rotations_are_refused(replica: Replica, paired: Identity, tmp_path: Path) -> None:
    async with Engine(replica) as engine:
        device = Device(paired.device_id, _parse_key(paired.private_key))
        key = b64(Ed25519PrivateKey.generate().public_key().public_bytes_raw())

        async def request(auth: dict[str, Any], public_key: str = key, **more: Any) -> tuple[int, str]:
            status, body = await engine.request(
                "POST", "/v1/rotate", json={"auth": auth, "publicKey": public_key} | more
            )
            return status, body.get("code", "")

        # A hello's signature does not cover a new key, so it cannot authorise one. Neither can a foreign key's.
        assert await request(device.auth()) == (403, "unauthenticated")
        assert await request(Device(paired.device_id, Ed25519PrivateKey.generate()).auth()) == (403, "unauthenticated")
        assert await request(device.auth(nonce="short")) == (400, "invalid_request")
        assert await request(device.auth(), "no key") == (400, "invalid_key")
        assert await request(device.auth(), overlapSec=10**9) == (400, "invalid_request")
        # A replaced key cannot authorise another rotation.
        await rotate(replica, tmp_path)
        other = tmp_path / "thief"
        write_identity(other, paired)
        with pytest.raises(RunnerError, match="already replaced"):
            await rotate(replica, other)
        await replica.driver.devices.disable_org(ACME)
        with pytest.raises(RunnerError, match="may not use runners"):
            await rotate(replica, tmp_path)
        await replica.driver.devices.revoke(paired.device_id)
        with pytest.raises(RunnerError, match="revoked"):
            await rotate(replica, tmp_path)
    with pytest.raises(SettingsError, match="not paired"):
        await rotate(replica, tmp_path / "nobody")
    env = {"ROTA_RUNNER_STATE": str(tmp_path / "nobody")}
    ran = await asyncio.to_thread(CliRunner().invoke, app, ["runner", "rotate"], env=env)
    assert isinstance(ran.exception, SettingsError) and "rota runner pair CODE" in str(ran.exception)


async def test_a_rotation_request_cannot_be_replayed(replica: Replica, paired: Identity) -> None:
    async with Engine(replica) as engine:
        at = parse_gateway(paired.gateway)
        key = b64(Ed25519PrivateKey.generate().public_key().public_bytes_raw())
        request = pairing.RotateRequest(pairing.sign(paired, at, time.time(), next_key=key), key)
        body = msgspec.json.decode(msgspec.json.encode(request))
        assert (await engine.request("POST", "/v1/rotate", json=body))[0] == 200
        assert (await engine.request("POST", "/v1/rotate", json=body))[0] == 403
