"""A device's key file: its permissions, the errors for an invalid one, and signing with it."""

import base64
import os
from pathlib import Path

import pytest

from rota.errors import SettingsError
from rota.runners.agent.io import auth
from rota.runners.agent.io.identity import (
    FILE_NAME,
    PENDING_NAME,
    Identity,
    end_pairing,
    new_key,
    pending_key,
    public_key_of,
    read_identity,
    write_identity,
)
from rota.runners.gateway_address import GatewayAddress
from rota.runners.handshake import verify_device
from rota.runners.messages import DeviceAuth


def make_identity() -> Identity:
    return Identity("wss://runner.example", "device-1", "org-1", "mac-7", new_key()[0])


def test_the_identity_is_readable_only_by_its_owner(tmp_path: Path) -> None:
    stored = make_identity()
    path = write_identity(tmp_path / "state", stored)
    assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o600, 0o700)
    assert read_identity(tmp_path / "state") == stored
    assert [entry.name for entry in path.parent.iterdir()] == [FILE_NAME]
    assert stored.private_key not in repr(stored)


def test_an_unpaired_device_has_no_identity(tmp_path: Path) -> None:
    assert read_identity(tmp_path) is None
    assert read_identity(tmp_path / "nowhere") is None


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o666, 0o620])
def test_a_key_file_accessible_to_others_is_rejected(tmp_path: Path, mode: int) -> None:
    write_identity(tmp_path, make_identity()).chmod(mode)
    with pytest.raises(SettingsError, match="can be read by others"):
        read_identity(tmp_path)


def test_a_fifo_is_rejected_without_blocking(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / FILE_NAME, 0o600)
    with pytest.raises(SettingsError, match="is not a regular file"):
        read_identity(tmp_path)


def test_a_symlink_is_rejected(tmp_path: Path) -> None:
    path = write_identity(tmp_path / "a", make_identity())
    (tmp_path / "b").mkdir()
    (tmp_path / "b" / FILE_NAME).symlink_to(path)
    with pytest.raises(SettingsError, match="cannot be read"):
        read_identity(tmp_path / "b")


@pytest.mark.parametrize("content", ["", "{}", "[1]", '{"gateway": "g", "deviceId": "d", "orgId": "o", "name": "n"}'])
def test_a_malformed_file_suggests_pairing_again(tmp_path: Path, content: str) -> None:
    path = tmp_path / FILE_NAME
    path.write_text(content)
    path.chmod(0o600)
    with pytest.raises(SettingsError, match="rota runner pair"):
        read_identity(tmp_path)


def test_a_malformed_key_is_rejected(tmp_path: Path) -> None:
    write_identity(tmp_path, Identity("wss://g", "d", "o", "n", "c2hvcnQ"))
    with pytest.raises(SettingsError, match="not a valid pairing file"):
        read_identity(tmp_path)


def test_a_signature_is_valid_only_for_the_dialled_host() -> None:
    private, public = new_key()
    identity = Identity("wss://runner.example", "device-1", "org-1", "mac-7", private)
    key, other = (decoded(text) for text in (public, new_key()[1]))
    authenticate = auth.of_device(lambda: identity, GatewayAddress("runner.example", 443, True))
    first, second = authenticate(1_800_000_000.0), authenticate(1_800_000_000.0)
    assert isinstance(first, DeviceAuth)
    assert isinstance(second, DeviceAuth)
    assert first.nonce != second.nonce
    assert verify_device(first, public_key=key, host="runner.example")
    assert not verify_device(first, public_key=key, host="evil.example")
    assert not verify_device(first, public_key=other, host="runner.example")


def decoded(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "==")


def test_the_pools_secret_is_omitted_from_repr() -> None:
    credentials = auth.of_pool("s3cret", "vm-1")(0.0)
    assert "s3cret" not in repr(credentials)


def test_a_pending_pairing_reuses_its_key_for_the_same_code(tmp_path: Path) -> None:
    first = pending_key(tmp_path, "code-1")
    assert pending_key(tmp_path, "code-1") == first
    assert (tmp_path / PENDING_NAME).stat().st_mode & 0o777 == 0o600
    second = pending_key(tmp_path, "code-2")
    assert second != first and public_key_of(second) != public_key_of(first)
    (tmp_path / PENDING_NAME).chmod(0o644)  # the key may have been exposed
    third = pending_key(tmp_path, "code-2")
    assert third != second
    (tmp_path / PENDING_NAME).write_text("{}")
    assert pending_key(tmp_path, "code-2") != third
    end_pairing(tmp_path)
    end_pairing(tmp_path)
    assert list(tmp_path.iterdir()) == []
