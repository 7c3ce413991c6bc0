"""Version negotiation and authentication of a runner's hello, for both the signing and the verifying side.

A gateway runs the checks cheapest first: the format and versions (`check_hello`), then the clock (`check_time`), then
those that need the database. These are the device's signature (`verify_device`) or the pool's secret
(`credential_digest`), and finally the nonce. The store remembers a nonce for at least 240 s, across replicas and
restarts. A refusal never contains a secret. See docs/protocol/runners.md.
"""

import base64
import binascii
import hashlib
import re
from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from rota.runners import timestamps
from rota.runners.codes import CloseCode
from rota.runners.messages import Capabilities, DeviceAuth, Hello

CLOCK_WINDOW_S: Final = 120.0
NONCE_BYTES_MIN: Final = 16
NONCE_BYTES_MAX: Final = 128
SIGNATURE_BYTES: Final = 64
SUPPORTED_MINORS: Final = {1: 0}
"""The highest supported minor version of each major version."""
OLDEST_RUNNER: Final = "0.4.0"
"""The default of `gateway_min_agent`: the oldest release of Rota's runner for which no code has a special case.

It does not rise with each release, because customers update their runners rarely.
"""
_OUTDATED_RUNNERS: Final = ("0.1.0", "0.2.0", "0.3.0")

_VERSION: Final = re.compile(r"(\d{1,4})\.(\d{1,6})", re.ASCII)
_NUMBERS: Final = re.compile(r"\d{1,9}", re.ASCII)
_BASE64URL: Final = re.compile(r"[A-Za-z0-9_-]+={0,2}", re.ASCII)


@dataclass(frozen=True, slots=True)
class Refusal:
    """The reason for refusing a hello, which is sent to the runner.

    Attributes:
        code: The WebSocket close code.
        reason: What is wrong and how to fix it. Contains no secrets.
        tells_time: Whether to include the gateway's time, because the runner's clock is wrong.
    """

    code: CloseCode
    reason: str
    include_server_time: bool = False


def negotiate(version: str) -> str | None:
    """Returns the highest version supported by both this program and a runner that supports up to `version`.

    Returns None if there is no common major version, or `version` is malformed.
    """
    match = _VERSION.fullmatch(version)
    if match is None:
        return None
    major, minor = int(match[1]), int(match[2])
    ours = SUPPORTED_MINORS.get(major)
    return None if ours is None else f"{major}.{min(minor, ours)}"


def supported() -> str:
    """Returns a sentence that lists the supported protocol versions."""
    return "supported protocol versions: " + ", ".join(f"{major}.{minor}" for major, minor in SUPPORTED_MINORS.items())


def is_older(version: str, minimum: str) -> bool:
    """Returns whether an agent or font-set version is older than `minimum`.

    The numbers in the two strings are compared in order. A version without any number is older than all others.
    """
    ours, theirs = ([int(number) for number in _NUMBERS.findall(text)] for text in (version, minimum))
    width = max(len(ours), len(theirs))
    return not ours or [*ours, *[0] * (width - len(ours))] < [*theirs, *[0] * (width - len(theirs))]


def minimum_version(capabilities: Capabilities, configured: str | None) -> str | None:
    """Returns the `minAgentVersion` for a runner, given the setting `gateway_min_agent`.

    The default applies only to Rota's own runners, because others have their own version numbers. A hello does not
    name its program, so Rota's is recognised by the number of a release together with an extension of the protocol.
    """
    if configured is not None:
        return configured
    has_extensions = bool(capabilities.isolation) or capabilities.templates is not None
    if has_extensions and capabilities.agent_version in _OUTDATED_RUNNERS:
        return OLDEST_RUNNER
    return None


def check_hello(hello: Hello) -> Refusal | None:
    """Checks the protocol version and the format of a device's proof. Returns None if both are valid."""
    if negotiate(hello.protocol_version) is None:
        return Refusal(CloseCode.UNSUPPORTED, supported())
    return check_proof(hello.auth, "hello.auth") if isinstance(hello.auth, DeviceAuth) else None


def check_proof(auth: DeviceAuth, where: str) -> Refusal | None:
    """Checks the format of a device's proof. `where` is its field path, for the error. Returns None if valid."""
    if timestamps.parse(auth.ts) is None:
        return Refusal(
            CloseCode.UNSUPPORTED, f"{where}.ts must be an RFC 3339 time in UTC, such as 2026-01-02T03:04:05Z"
        )
    nonce = _decoded(auth.nonce)
    if nonce is None or not NONCE_BYTES_MIN <= len(nonce) <= NONCE_BYTES_MAX:
        return Refusal(
            CloseCode.UNSUPPORTED,
            f"{where}.nonce must be {NONCE_BYTES_MIN} to {NONCE_BYTES_MAX} random bytes in base64url",
        )
    signature = _decoded(auth.sig)
    if signature is None or len(signature) != SIGNATURE_BYTES:
        return Refusal(CloseCode.UNSUPPORTED, f"{where}.sig must be {SIGNATURE_BYTES} bytes in base64url")
    return None


def check_time(auth: DeviceAuth, *, wall: float) -> Refusal | None:
    """Checks that a device's clock is within `CLOCK_WINDOW_S` of the gateway's.

    Args:
        auth: A proof that has passed `check_proof`.
        wall: The gateway's Unix time.

    Returns:
        A refusal that states the clock's offset, or None.
    """
    signed_at = timestamps.parse(auth.ts)
    if signed_at is None:
        return Refusal(CloseCode.UNSUPPORTED, "hello.auth.ts is not a time in UTC")
    ahead_s = signed_at - wall
    if abs(ahead_s) <= CLOCK_WINDOW_S:
        return None
    where = "ahead" if ahead_s > 0 else "behind"
    return Refusal(
        CloseCode.UNAUTHENTICATED,
        f"the runner's clock is {abs(ahead_s):.0f} s {where}, and {CLOCK_WINDOW_S:.0f} s are allowed; set the clock",
        include_server_time=True,
    )


def signed_text(*, device_id: str, ts: str, nonce: str, host: str, next_key: str | None = None) -> bytes:
    """Returns the text that a device signs. It includes the host, so a hello cannot be replayed at another gateway.

    `next_key` is given for a key rotation request. That text has its own prefix and is never valid as a hello.
    """
    rest = f"{device_id}|{ts}|{nonce}|{host}"
    text = f"reelbolt-runner-hello-v1|{rest}" if next_key is None else f"rota-runner-rotate-v1|{rest}|{next_key}"
    return text.encode()


def verify_device(auth: DeviceAuth, *, public_key: bytes, host: str, next_key: str | None = None) -> bool:
    """Returns whether `public_key` signed this hello or key rotation request for this host.

    Args:
        auth: The proof.
        public_key: The device's registered key, 32 bytes.
        host: The result of `dialled_host`.
        next_key: The new key, for a rotation request.
    """
    text = signed_text(device_id=auth.device_id, ts=auth.ts, nonce=auth.nonce, host=host, next_key=next_key)
    try:
        Ed25519PublicKey.from_public_bytes(public_key).verify(_decoded(auth.sig) or b"", text)
    except InvalidSignature, ValueError:
        return False
    return True


def sign_hello(
    *, private_key: bytes, device_id: str, host: str, wall: float, nonce: bytes, next_key: str | None = None
) -> DeviceAuth:
    """Creates a device's proof for one hello or one key rotation request.

    Args:
        private_key: An Ed25519 key, 32 bytes.
        device_id: The id assigned at pairing.
        host: The gateway's host name, normalised as by `dialled_host`.
        wall: The Unix time.
        nonce: At least 16 random bytes that were never used before.
        next_key: The new key, for a rotation request.
    """
    ts, nonce_text = timestamps.stamp(wall), encoded(nonce)
    text = signed_text(device_id=device_id, ts=ts, nonce=nonce_text, host=host, next_key=next_key)
    return DeviceAuth(
        device_id=device_id,
        ts=ts,
        nonce=nonce_text,
        sig=encoded(Ed25519PrivateKey.from_private_bytes(private_key).sign(text)),
    )


def dialled_host(header: str, names: Collection[str]) -> str | None:
    """Returns the host that a runner connected to, in lower case without the port, or None if it is not in `names`.

    Args:
        header: The request's Host header, or the host of a URL.
        names: This gateway's host names, in lower case. The header alone proves nothing, because an attacker who
            replays a hello can set it freely.
    """
    name = header.strip().lower()
    if name.startswith("["):
        name = name[1 : name.find("]")]
    elif name.count(":") == 1:  # more colons are an IPv6 address without a port
        name = name.rsplit(":", 1)[0]
    name = name.rstrip(".")
    return name if name in names else None


def credential_digest(credential: str) -> bytes:
    """Returns the SHA-256 under which a pool secret is stored. The secret is long and random, so a fast hash is safe.

    Surrounding whitespace is ignored, because a runner may have read the secret from a file that ends with a newline.
    """
    return hashlib.sha256(credential.strip().encode()).digest()


def encoded(data: bytes) -> str:
    """Encodes bytes as base64url without padding."""
    return base64.urlsafe_b64encode(data, padded=False).decode()


def _decoded(text: str) -> bytes | None:
    if not _BASE64URL.fullmatch(text):
        return None
    try:
        return base64.urlsafe_b64decode(text.rstrip("="))
    except binascii.Error, ValueError:
        return None
