"""Validation and signing of hellos."""

import base64

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from rota.runners import handshake, timestamps
from rota.runners.messages import Capabilities, DeviceAuth, Hello, PoolAuth

KEY = bytes(range(32))
PUBLIC = Ed25519PrivateKey.from_private_bytes(KEY).public_key().public_bytes_raw()
NOW = 1_800_000_000.0
CAPABILITIES = Capabilities(
    protocol_version="1.0",
    agent_version="1.2.0",
    os="linux",
    arch="amd64",
    slots=1,
    container="none",
    runtime_image_digest=None,
    ffmpeg_version="8.0",
    fontset_version="1",
    job_types=(),
    max_output_bytes=1,
)


def signed(*, wall: float = NOW, host: str = "runner.invalid", nonce: bytes = b"0123456789abcdef") -> DeviceAuth:
    return handshake.sign_hello(private_key=KEY, device_id="device-1", host=host, wall=wall, nonce=nonce)


def hello(auth: DeviceAuth | PoolAuth, version: str = "1.0") -> Hello:
    return Hello(protocol_version=version, auth=auth, capabilities=CAPABILITIES)


def test_the_signed_text_matches_the_protocol_exactly() -> None:
    text = handshake.signed_text(device_id="d", ts="2026-01-02T03:04:05Z", nonce="bm9uY2U", host="runner.example.com")
    assert text == b"reelbolt-runner-hello-v1|d|2026-01-02T03:04:05Z|bm9uY2U|runner.example.com"


def test_a_signature_from_another_implementation_verifies() -> None:
    """A test vector for the key 00…1f. Ed25519 is deterministic, so every implementation produces these bytes."""
    auth = DeviceAuth(
        device_id="device-1",
        ts="2026-01-02T03:04:05Z",
        nonce="MDEyMzQ1Njc4OWFiY2RlZg",
        sig="2GzfyqWRHXWkY8TGikjIQRmwVyKk8R7NZrfQ8npU3tWpFmYfPl3iXpH-G3_UCXGGRTqcpne7rblhqPdXm-1yDA",
    )
    text = b"reelbolt-runner-hello-v1|device-1|2026-01-02T03:04:05Z|MDEyMzQ1Njc4OWFiY2RlZg|runner.invalid"
    made = base64.urlsafe_b64encode(Ed25519PrivateKey.from_private_bytes(KEY).sign(text)).decode().rstrip("=")
    assert made == auth.sig
    assert handshake.verify_device(auth, public_key=PUBLIC, host="runner.invalid")


def test_a_signature_is_valid_only_for_its_key_and_host() -> None:
    auth = signed()
    assert handshake.check_hello(hello(auth)) is None
    assert handshake.check_time(auth, wall=NOW) is None
    assert handshake.verify_device(auth, public_key=PUBLIC, host="runner.invalid")
    assert not handshake.verify_device(auth, public_key=PUBLIC, host="other.invalid")
    assert not handshake.verify_device(auth, public_key=bytes(32), host="runner.invalid")
    assert not handshake.verify_device(auth, public_key=b"short", host="runner.invalid")
    for field, value in (("device_id", "device-2"), ("ts", timestamps.stamp(NOW + 1)), ("nonce", "bm9uY2U" * 4)):
        changed = msgspec.structs.replace(auth, **{field: value})
        assert not handshake.verify_device(changed, public_key=PUBLIC, host="runner.invalid")


@pytest.mark.parametrize(
    ("ahead_s", "expected"),
    [
        (119.0, None),
        (-119.0, None),
        (121.0, "121 s ahead"),
        (-121.0, "121 s behind"),
        (315_360_000.0, "315360000 s ahead"),
    ],
)
def test_clock_skew_is_limited_in_both_directions(ahead_s: float, expected: str | None) -> None:
    refusal = handshake.check_time(signed(wall=NOW + ahead_s), wall=NOW)
    if expected is None:
        assert refusal is None
    else:
        assert refusal is not None
        assert expected in refusal.reason
        assert (int(refusal.code), refusal.include_server_time) == (4401, True)


@pytest.mark.parametrize(
    "ts",
    [
        "2026-01-02T03:04:05",
        "2026-01-02T03:04:05+02:00",
        "2026-01-02 03:04:05Z",
        "1767323045",
        "",
        "2026-13-02T03:04:05Z",
    ],
)
def test_a_time_that_is_not_in_utc_is_malformed(ts: str) -> None:
    refusal = handshake.check_hello(hello(msgspec.structs.replace(signed(), ts=ts)))
    assert refusal is not None
    assert (int(refusal.code), "RFC 3339" in refusal.reason) == (4400, True)


@pytest.mark.parametrize("nonce", ["", "c2hvcnQ", "no base64!", "A" * 1000])
def test_a_nonce_is_16_random_bytes_or_more(nonce: str) -> None:
    refusal = handshake.check_hello(hello(msgspec.structs.replace(signed(), nonce=nonce)))
    assert refusal is not None
    assert "nonce" in refusal.reason


@pytest.mark.parametrize("sig", ["", "AAAA", "!" * 86, "A" * 200])
def test_a_signature_of_the_wrong_length_is_refused(sig: str) -> None:
    refusal = handshake.check_hello(hello(msgspec.structs.replace(signed(), sig=sig)))
    assert refusal is not None
    assert "sig" in refusal.reason


@pytest.mark.parametrize(
    ("version", "agreed"),
    [
        ("1.0", "1.0"),
        ("1.7", "1.0"),
        ("2.0", None),
        ("0.9", None),
        ("1", None),
        ("one", None),
        ("", None),
        ("1.0.0", None),
    ],
)
def test_the_highest_common_version_is_negotiated(version: str, agreed: str | None) -> None:
    assert handshake.negotiate(version) == agreed
    refusal = handshake.check_hello(hello(PoolAuth(credential="x", worker_name="w"), version))
    assert (refusal is None) == (agreed is not None)
    if refusal is not None:
        assert (int(refusal.code), refusal.reason) == (4400, "supported protocol versions: 1.0")


@pytest.mark.parametrize(
    ("version", "minimum", "older"),
    [
        ("1.2.0", "1.2", False),
        ("1.2", "1.2.1", True),
        ("1.10", "1.9", False),
        ("v2", "1.9.9", False),
        ("0.9-beta", "1", True),
        ("unknown", "1", True),
        ("", "0", True),
        ("2026.1", "2025.12", False),
    ],
)
def test_versions_are_compared_by_their_numbers(version: str, minimum: str, *, older: bool) -> None:
    assert handshake.is_older(version, minimum) is older


@pytest.mark.parametrize(
    ("header", "host"),
    [
        ("runner.example.com", "runner.example.com"), ("Runner.Example.com:8443", "runner.example.com"),
        ("runner.example.com.", "runner.example.com"), ("[::1]:80", "::1"), ("::1", "::1"), ("evil.example", None),
        ("", None), ("runner.example.com.evil.example", None),
    ],
)  # fmt: skip
def test_the_host_header_is_accepted_only_for_the_gateways_own_names(header: str, host: str | None) -> None:
    """An attacker who replays a hello controls the Host header, so the header must not decide what is verified."""
    assert handshake.dialled_host(header, {"runner.example.com", "::1"}) == host


def test_no_refusal_and_no_repr_shows_a_secret() -> None:
    auth = PoolAuth(credential="very-secret", worker_name="w")
    assert "very-secret" not in repr(hello(auth))
    assert signed().sig not in repr(hello(signed()))
    assert handshake.credential_digest("very-secret") != handshake.credential_digest("very-secreT")
    assert handshake.credential_digest("very-secret") == handshake.credential_digest("very-secret\n")
    assert len(handshake.credential_digest("very-secret")) == 32


@pytest.mark.parametrize(
    ("version", "extensions", "configured", "minimum"),
    [
        ("0.3.0", {"isolation": ("seccomp",)}, None, "0.4.0"),
        ("0.3.0", {"templates": ()}, None, "0.4.0"),
        ("0.4.0", {"isolation": ("seccomp",)}, None, None),
        ("0.1.0", {}, None, None),
        ("0.2.7", {"isolation": ("seccomp",)}, None, None),
        ("0.1.0", {}, "2.0", "2.0"),
        ("0.3.0", {"isolation": ("seccomp",)}, "0", "0"),
    ],
)
def test_the_default_minimum_spares_other_implementations(version, extensions, configured, minimum):
    capabilities = msgspec.structs.replace(CAPABILITIES, agent_version=version, **extensions)
    assert handshake.minimum_version(capabilities, configured) == minimum
