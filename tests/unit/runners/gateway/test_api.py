"""The requests of the internal API."""

import hashlib

import pytest

from rota.runners.gateway import api
from rota.runners.records import idempotency_key


@pytest.mark.parametrize(
    ("text", "wait"),
    [
        (None, 0),
        ("0", 0),
        ("30s", 30),
        ("30", 30),
        ("60", 60),
        ("61s", 60),
        ("999999", 60),
        ("-1", None),
        ("abc", None),
        ("", None),
        ("3.5", None),
        ("s", None),
        ("٣", None),
        ("1m", None),
    ],
)
def test_waits_are_whole_seconds_and_capped(text: str | None, wait: int | None) -> None:
    assert api.wait_s(text) == wait


def test_a_new_job_gets_the_protocols_default_key_and_limits() -> None:
    request = api.CreateJob(
        target="CloudPool",
        org_id="o",
        job_type="video.compile",
        execution_id="e",
        step_id="s",
        iteration=2,
        purpose="p",
    )
    new = api.new_job(request)
    assert new.idempotency_key == idempotency_key("e", "s", "2", "p")
    assert new.idempotency_key == hashlib.sha256(b"e|s|2|p").hexdigest()
    assert (new.output_bytes_max, new.timeout_s, new.idle_s) == (4 * 1024**3, 14_400, 1_800)
