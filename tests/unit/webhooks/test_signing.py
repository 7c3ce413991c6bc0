"""Secrets and signatures in the format of Standard Webhooks."""

import base64
import time
from datetime import UTC, datetime

import pytest
from standardwebhooks import Webhook

from rota.errors import WebhookError
from rota.webhooks import signing

KEY = bytes(range(32))
SECRET = signing.secret_of(KEY)


def test_signature_equals_that_of_the_reference_library():
    now = int(time.time())
    signature = Webhook(SECRET).sign("one", datetime.fromtimestamp(now, UTC), "{}")
    headers = signing.signed_headers([KEY], event_id="one", timestamp=now, body=b"{}")
    assert headers == {"webhook-id": "one", "webhook-timestamp": str(now), "webhook-signature": signature}


def test_a_pasted_secret_is_accepted():
    for pasted in (f"\ufeff {SECRET}\r\n", SECRET.removeprefix("whsec_"), SECRET.rstrip("=")):
        assert signing.key_of(pasted) == KEY


def test_each_key_adds_its_signature_and_signing_leaves_no_state():
    def signature(*keys):
        return signing.signed_headers(keys, event_id="one", timestamp=1, body=b"{}")["webhook-signature"]

    other = bytes(24)
    assert signature(KEY) != signature(other)
    assert signature(KEY, other) == f"{signature(KEY)} {signature(other)}"


@pytest.mark.parametrize("length", [24, 25, 26, 64])
def test_a_key_of_24_to_64_bytes_survives_its_text_form(length):
    assert signing.key_of(signing.secret_of(b"\xff" * length)) == b"\xff" * length


@pytest.mark.parametrize(
    "secret",
    [
        signing.secret_of(bytes(23)),
        signing.secret_of(bytes(65)),
        base64.urlsafe_b64encode(b"\xff" * 3 + KEY).decode(),
        SECRET + "é",
        KEY,
    ],
    ids=["short", "long", "another alphabet", "not ASCII", "bytes"],
)
def test_an_invalid_secret_is_refused_without_repeating_it(secret):
    with pytest.raises(WebhookError, match="24 to 64 bytes in base64") as raised:
        signing.key_of(secret)
    assert raised.value.field == "secret" and str(secret) not in str(raised.value)
