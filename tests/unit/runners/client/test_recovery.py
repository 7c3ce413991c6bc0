"""Whether a failed op is retried, and whether its workspace is rebuilt."""

import pytest

import rota
from rota.runners.client.recovery import is_store_outage


@pytest.mark.parametrize(
    ("message", "waits"),
    [
        ("The object store cannot be reached (Connection refused).", True),
        ("connect ECONNREFUSED store.example.com:403", True),
        ("The workspace is incomplete, because 'a 404 page' cannot be restored. The object store answered 502.", True),
        ("The object store answered 400 (ExpiredToken).", False),
        ("The proxy answered 407.", False),
        ("self-signed certificate", False),
    ],
)
def test_only_an_outage_is_waited_for(message, waits):
    assert is_store_outage(rota.OpFailed(message, code="stage_failed", retryable=True)) is waits
    assert not is_store_outage(rota.OpFailed(message, code="stage_failed", retryable=False))
    assert not is_store_outage(rota.OpFailed(message, code="disk_full", retryable=True))
