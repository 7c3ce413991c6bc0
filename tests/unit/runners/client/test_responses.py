"""Parsing a gateway's responses, and the exception for each error."""

import json

import pytest

import rota
from rota.runners.client.responses import (
    ChecksumRequired,
    OpAnswer,
    error_for_response,
    read_job,
    read_op_response,
    read_staging,
    result_or_raise,
)
from rota.runners.messages import OpError


@pytest.mark.parametrize(
    "body",
    [
        {"code": "internal_api_disabled"},
        {"error": "internal_api_disabled"},
        {"error": {"code": "internal_api_disabled"}},
        {"error": "There is no token.", "code": "internal_api_disabled"},
    ],
)
def test_a_disabled_api_is_recognised_in_each_layout(body):
    """The protocol does not define the body of an error."""
    assert isinstance(error_for_response(503, json.dumps(body).encode()), rota.GatewayAbsent)


@pytest.mark.parametrize(
    ("status", "body", "kind"),
    [
        (404, {"code": "session_not_found"}, rota.SessionNotFound),
        (404, {"code": "not_found"}, rota.GatewayRefused),
        (410, {}, rota.SessionLost),
        (409, {"code": "execution_busy", "jobId": "job"}, rota.ExecutionBusy),
        (409, {"code": "execution_busy"}, rota.GatewayRefused),
        (409, {"code": "op_in_flight"}, rota.OpInFlight),
        (409, {"code": "op_cancelled"}, rota.OpCancelled),
        (504, {"code": "op_timeout"}, rota.OpTimeout),
        (502, {}, rota.GatewayAway),
        (503, {}, rota.GatewayAway),
        (504, {}, rota.GatewayAway),
        (500, {"code": "session_owner_unreachable"}, rota.GatewayAway),
        (500, {"code": "op_timeout"}, rota.GatewayRefused),
    ],
)
def test_the_status_and_the_code_decide_the_exception(status, body, kind):
    assert type(error_for_response(status, json.dumps(body).encode())) is kind


@pytest.mark.parametrize(
    ("body", "ending"),
    [
        (b'{"code": "bad", "message": "long", "reason": "short"}', "(400 bad): short."),
        (b'{"code": "bad", "message": "long"}', "(400 bad): long."),
        (b'{"code": "bad"}', "(400 bad): no reason given."),
        (b"<h1>Bad\n   request</h1>", "(400 unknown): <h1>Bad request</h1>."),
    ],
)
def test_a_refusal_quotes_the_reason_or_else_the_message_or_the_body(body, ending):
    assert str(error_for_response(400, body)).endswith(ending)


@pytest.mark.parametrize(
    ("state", "ended", "session"), [("Assigned", False, None), ("Running", False, "s"), ("Expired", True, None)]
)
def test_only_a_running_job_has_an_open_session(state, ended, session):
    job = read_job(json.dumps({"jobId": "job", "state": state, "sessionId": "s", "news": 1}).encode())
    assert (job.ended, job.open_session) == (ended, session)


def test_staging_numbers_are_consecutive_and_default_to_one():
    assert list(read_staging(b'{"n": 4}')) == [4]
    assert list(read_staging(b'{"n": 4, "count": 2}')) == [4, 5]


@pytest.mark.parametrize(
    ("read", "body"),
    [
        (read_job, b"<html>"),
        (read_op_response, b"{}"),
        (read_staging, b'{"n": -1}'),
        (read_staging, b'{"n": 0, "count": 0}'),
    ],
)
def test_a_malformed_response_points_to_the_setting(read, body):
    with pytest.raises(rota.GatewayRefused, match="Check ROTA_GATEWAY_URL"):
        read(body)


def test_a_successful_op_without_a_result_has_an_empty_one():
    assert result_or_raise("close", OpAnswer(ok=True)) == {}


@pytest.mark.parametrize(
    ("error", "kind", "attributes"),
    [
        (OpError("timeout", "Too slow.", True), rota.OpFailed, {"code": "timeout", "retryable": True}),
        (None, rota.OpFailed, {"code": "unknown", "retryable": False}),
        (OpError("publish_failed", "Refused.", True, "md5"), ChecksumRequired, {"content_md5": "md5"}),
        (
            OpError("op_expired", "Evicted.", False),
            rota.SessionLost,
            {"reason": "op_expired", "failure_class": "runner"},
        ),
    ],
)
def test_a_failed_op_raises_the_runners_error(error, kind, attributes):
    with pytest.raises(rota.SessionError) as caught:
        result_or_raise("publish", OpAnswer(ok=False, error=error))
    assert type(caught.value) is kind
    assert {name: getattr(caught.value, name) for name in attributes} == attributes
