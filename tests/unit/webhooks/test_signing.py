"""Secrets and signatures in the format of Standard Webhooks."""

import time
from datetime import UTC, datetime

from standardwebhooks import Webhook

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
