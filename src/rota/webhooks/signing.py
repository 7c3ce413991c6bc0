"""Secrets and signatures in the format of Standard Webhooks (https://www.standardwebhooks.com)."""

import base64
import contextlib
import hmac
from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from rota.errors import WebhookError
from rota.settings.checks import stripped

PREFIX: Final = "whsec_"
KEY_BYTES: Final = 32
"""The length of a generated key. The standard allows 24 to 64 bytes."""
KEYS_CACHED_MAX: Final = 256
"""The most keys whose HMAC state is cached. Setting one up costs more than signing a typical body."""


def secret_of(key: bytes) -> str:
    """Returns the text form of a key."""
    return PREFIX + base64.b64encode(key).decode()


def key_of(secret: object) -> bytes:
    """Returns the key of a secret. The prefix and the padding may be missing.

    Raises:
        WebhookError: The secret is invalid. The message does not repeat it.
    """
    if isinstance(secret, str):
        encoded = stripped(secret).removeprefix(PREFIX).rstrip("=")
        with contextlib.suppress(ValueError):
            key = base64.b64decode(encoded, validate=True, padded=False)
            if 24 <= len(key) <= 64:
                return key
    raise WebhookError(
        f"Invalid secret: use {PREFIX} followed by 24 to 64 bytes in base64, or leave it out to generate one.",
        field="secret",
    )


@lru_cache(maxsize=KEYS_CACHED_MAX)
def _keyed(key: bytes) -> hmac.HMAC:
    return hmac.new(key, digestmod="sha256")


def signed_headers(keys: Iterable[bytes], *, event_id: str, timestamp: int, body: bytes) -> dict[str, str]:
    """Returns the three headers of the standard, with one signature for each key."""
    signed = f"{event_id}.{timestamp}.".encode() + body
    signatures = []
    for key in keys:
        mac = _keyed(key).copy()
        mac.update(signed)
        signatures.append(f"v1,{base64.b64encode(mac.digest()).decode()}")
    return {"webhook-id": event_id, "webhook-timestamp": str(timestamp), "webhook-signature": " ".join(signatures)}
