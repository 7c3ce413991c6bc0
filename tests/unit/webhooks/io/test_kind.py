"""Which workers deliver webhooks."""

import pytest

from rota import Settings
from rota.webhooks.io.kind import WebhookKind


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
