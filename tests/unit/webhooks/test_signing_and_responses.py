import time
from datetime import UTC, datetime

import pytest
from standardwebhooks import Webhook

from rota import Settings
from rota.webhooks import signing
from rota.webhooks.io.kind import WebhookKind
from rota.webhooks.responses import retry_after_s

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


@pytest.mark.parametrize(
    ("header", "wait_s"),
    [
        (" 120 ", 120),
        ("9" * 400, 3600),
        ("Thu, 01 Jan 1970 00:10:00 GMT", 540),
        ("Thu, 01 Jan 1970 00:00:00 GMT", 0),
        ("-5", 0),
        ("nan", 0),
        ("soon", 0),
        ("", 0),
    ],
)
def test_retry_after_is_seconds_or_a_date_within_a_bound(header, wait_s):
    assert retry_after_s(header, now=60) == wait_s


@pytest.mark.parametrize(
    ("settings", "limit"),
    [
        ({}, 4),
        ({"role": ("default",)}, 4),
        ({"role": ("webhooks",), "webhook_limit": 9}, 9),
        ({"role": ("api",), "roles": {"api": ("rota.webhook",)}}, 4),
        ({"role": ("builds",)}, None),
        ({"role": ("default",), "roles": {"default": ("mail",)}}, None),
        ({"webhook_limit": 0}, None),
        ({"limits": {"ROTA_LIMIT_ROTA_WEBHOOK": 0}}, None),
    ],
)
def test_roles_and_limits_decide_whether_a_worker_delivers(settings, limit):
    kind = WebhookKind.of(Settings(**settings))
    assert (kind and kind.limit) == limit
