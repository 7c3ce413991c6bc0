"""The body that creates a session's job, and the defaults in it."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest

import rota
from rota.interfaces.sessions import SessionRequest
from rota.runners.client import job_request

COMPILE, EXTRACT, WORKSPACE = "video.compile", "video.analyze.extract", "remotion.workspace-session"
MIB = 2**20
NOW = datetime(2030, 1, 1, tzinfo=UTC)


def request(job_type=COMPILE, **options):
    return SessionRequest(job_type, "CloudPool", "acme", "e", name="cut", **options)


def body(job_type=COMPILE, *, image=None, credits=None, **options):
    return job_request.body_of(request(job_type, **options), image=image, credits=credits)


def test_only_a_compile_spec_has_a_mode():
    assert body()["spec"] == {"executionId": "e", "stepId": "cut", "mode": "Reencode"}
    assert body(mode="StreamCopy")["spec"]["mode"] == "StreamCopy"
    assert body(spec={"mode": "StreamCopy"})["spec"]["mode"] == "StreamCopy"
    assert "mode" not in body(EXTRACT)["spec"]


@pytest.mark.parametrize(
    ("invalid", "message"),
    [
        (request(mode="copy"), "Invalid mode 'copy'"),
        (request(EXTRACT, mode="Reencode"), "has no mode"),
        (request(deadline=NOW.replace(tzinfo=None)), "with a time zone"),
        (request(deadline=60), "Invalid deadline 60"),
    ],
)
def test_an_invalid_option_is_an_input_failure(invalid, message):
    with pytest.raises(rota.GatewayRefused, match=message) as raised:
        job_request.check(invalid)
    assert raised.value.failure_class == "input"


def test_only_a_workspace_requires_the_image():
    assert body(WORKSPACE, image="sha256:1")["requires"] == {"runtimeImageDigest": "sha256:1"}
    assert body(WORKSPACE)["requires"] == body(image="sha256:1")["requires"] == {}


def test_credits_are_sent_exactly_and_only_if_they_are_limited():
    assert "creditsAvailable" not in body()
    sent = [body(credits=credits)["creditsAvailable"] for credits in (Decimal(0), Decimal("1E+3"), Decimal("0.10"))]
    assert sent == ["0", "1000", "0.10"]


@pytest.mark.parametrize(
    ("session", "path", "content_type", "expected"),
    [
        (request(EXTRACT), "grid.png", "image/png", 256 * MIB),
        (request(EXTRACT), "SOUND.WAV", "application/octet-stream", 512 * MIB),
        (request(EXTRACT), "sound", "audio/wav; rate=16000", 512 * MIB),
        (request(EXTRACT, output_bytes_max=900 * MIB), "grid.png", "image/png", 900 * MIB),
        (request(), "cut.mp4", "video/mp4", 4096 * MIB),
    ],
)
def test_the_default_size_limit_of_an_output(session, path, content_type, expected):
    assert job_request.default_publish_bytes_max(session, path=path, content_type=content_type) == expected


def test_the_budget_is_the_time_until_the_deadline():
    session = request(deadline=NOW + timedelta(seconds=90))
    assert job_request.remaining_s(session, NOW) == 90
    with pytest.raises(rota.SessionError, match="has passed") as raised:
        job_request.remaining_s(session, NOW + timedelta(seconds=90))
    assert raised.value.code == "deadline_passed"
