"""Decoding and encoding frames: invalid ones, size limits, and texts that are cleaned."""

import json
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from rota.errors import ProtocolError
from rota.runners import messages
from rota.runners.frames import DEPTH_MAX, PAYLOAD_BYTES_MAX, READ_BYTES_MAX, Frame, encode, from_runner
from rota.runners.messages import TEXT_MAX

JOB = "0197c7a0-0000-7000-8000-0000000000a1"


@pytest.mark.parametrize(
    ("frame", "expected"),
    [
        ("", "truncated"),
        ("hello", "malformed"),
        ("[]", "object"),
        ("null", "object"),
        ('{"v":1,"type":"ready","id":"1","payload":{"freeSlots":-1}}', "freeSlots"),
        ('{"v":1,"type":"ready","id":"1","payload":{"freeSlots":"2"}}', "freeSlots"),
        ('{"v":1,"type":"ready","id":"1","payload":{"freeSlots":1e400}}', "ready"),
        ('{"v":1,"type":"ready","id":"1","payload":[]}', "ready"),
        ('{"v":1,"type":"ready","id":7,"payload":{}}', "id"),
        ('{"v":"1","type":"ready","id":"1","payload":{}}', r"\$\.v"),
        ('{"v":1,"type":7,"id":"1","payload":{}}', "type"),
        ('{"v":1,"type":"accept","id":"1","jobId":"7","payload":{"leaseEpoch":1,"jobToken":""}}', "jobId"),
        (f'{{"v":1,"type":"accept","id":"1","jobId":"{JOB}","payload":{{"leaseEpoch":1.5,"jobToken":""}}}}', "Epoch"),
        (
            f'{{"v":1,"type":"accept","id":"1","jobId":"{JOB}","payload":{{"leaseEpoch":{2**63},"jobToken":""}}}}',
            "Epoch",
        ),
        ("[" * 100_000, "is invalid"),
        (b"\xff\xfe{}", "is invalid"),
        (b'{"v":1,"type":"bye","id":"1","payload":{"reason":"\xff"}}', "is invalid"),
    ],
)
def test_an_invalid_frame_is_refused_with_the_cause(frame: str | bytes, expected: str) -> None:
    with pytest.raises(ProtocolError, match=expected) as caught:
        from_runner(frame)
    assert caught.value.code == "bad_message"


@pytest.mark.parametrize("version", [0, 2, 99])
def test_an_unknown_envelope_version_has_its_own_error_code(version: int) -> None:
    with pytest.raises(ProtocolError, match=f"version {version}; supported is 1") as caught:
        from_runner(f'{{"v":{version},"kind":"something else"}}')
    assert caught.value.code == "unsupported_version"


@pytest.mark.parametrize(
    ("ok", "extra"),
    [("true", ""), ("false", ""), ("true", ',"result":{},"error":{"code":"c","message":"m","retryable":false}')],
)
def test_a_response_has_either_a_result_or_an_error(ok: str, extra: str) -> None:
    payload = f'{{"leaseEpoch":1,"jobToken":"t","opId":"a","ok":{ok}{extra}}}'
    with pytest.raises(ProtocolError, match="`result` if `ok`") as caught:
        from_runner(f'{{"v":1,"type":"op.response","id":"1","jobId":"{JOB}","sessionId":"{JOB}","payload":{payload}}}')
    assert caught.value.job_id == JOB


def complete_of(size: int) -> bytes:
    """Returns a `complete` frame whose payload has exactly this size."""
    head, tail = b'{"leaseEpoch":1,"jobToken":"t","outcome":"succeeded","result":{"x":"', b'"}}'
    payload = head + b"x" * (size - len(head) - len(tail)) + tail
    return f'{{"v":1,"type":"complete","id":"1","payload":{payload.decode()},"jobId":"{JOB}"}}'.encode()


def test_the_payload_limit_is_exact_in_both_directions() -> None:
    allowed = complete_of(PAYLOAD_BYTES_MAX)
    frame = from_runner(allowed)
    assert frame is not None
    assert encode(frame) == allowed
    assert len(allowed) < READ_BYTES_MAX
    with pytest.raises(ProtocolError, match="4,194,305 bytes") as caught:
        from_runner(complete_of(PAYLOAD_BYTES_MAX + 1))
    assert (caught.value.code, caught.value.job_id) == ("message_too_large", JOB)
    message = frame.message
    assert isinstance(message, messages.Complete)
    assert message.result is not None
    larger = msgspec.structs.replace(message, result={"x": message.result["x"] + "x"})
    with pytest.raises(ProtocolError, match="presigned URL"):
        encode(Frame("1", larger, JOB))


@pytest.mark.parametrize("of", [str, str.encode])
def test_nul_in_stored_messages_is_replaced(of: Callable[[str], str | bytes]) -> None:
    def decoded(kind: str, **fields: Any) -> Any:
        payload = {"leaseEpoch": 1, "jobToken": "t"} | fields
        job = "0197c7a0-0000-7000-8000-0000000000a1"
        envelope = {"v": 1, "type": kind, "id": "1", "jobId": job, "sessionId": job, "payload": payload}
        frame = from_runner(of(json.dumps(envelope)))
        assert frame is not None and (frame.id, frame.job_id) == ("1", job)
        return frame.message

    fail = {"class": "input", "code": "bad", "message": "a\0b", "retryable": False}
    assert decoded("fail", **fail).message == "a\ufffdb"
    deep = {"x\0": ["\0", {"y": "\0z", "n": 1, "no": None}]}
    clean = {"x\ufffd": ["\ufffd", {"y": "\ufffdz", "n": 1, "no": None}]}
    assert decoded("complete", outcome="succeeded", result=deep, metrics=deep).result == clean
    assert decoded("progress", stage="s", percent=1.5, detail="\0").detail == "\ufffd"
    # Op results are passed on unchanged, and text that only looks like an escape is kept.
    read = {"content": "a\0b", "encoding": "utf8", "bytes": 3}
    assert decoded("op.response", opId="1", ok=True, result=read).result == read
    assert decoded("complete", outcome="succeeded", result={"x": "\\u0000"}).result == {"x": "\\u0000"}


@pytest.mark.parametrize(
    ("kind", "field", "payload"),
    [
        ("fail", "message", {"class": "input", "code": "bad", "retryable": False}),
        ("progress", "detail", {"stage": "encode"}),
        ("reject", "message", {"reason": "busy"}),
    ],
)
def test_a_long_text_is_truncated_and_its_message_accepted(kind: str, field: str, payload: dict[str, Any]) -> None:
    """A job's outcome must not be lost because a program wrote a lot of output."""

    def decoded(text: str) -> Any:
        job = "0197c7a0-0000-7000-8000-0000000000a1"
        whole = {"leaseEpoch": 1, "jobToken": "t", field: text} | payload
        frame = from_runner(json.dumps({"v": 1, "type": kind, "id": "1", "jobId": job, "payload": whole}))
        assert frame is not None
        return getattr(frame.message, field)

    assert decoded("é" * TEXT_MAX) == "é" * TEXT_MAX
    assert decoded("é" * (TEXT_MAX + 1)) == "é" * (TEXT_MAX - 1) + "…"
    assert decoded("x" * 3_000_000) == "x" * (TEXT_MAX - 1) + "…"


def complete_with(result, job_id=JOB):
    payload = {"leaseEpoch": 1, "jobToken": "t", "outcome": "succeeded", "result": result}
    return json.dumps({"v": 1, "type": "complete", "id": "1", "jobId": job_id, "payload": payload})


def test_the_nesting_limit_is_exact_and_counts_lists_and_objects():
    result = {}
    for level in range(DEPTH_MAX - 1):
        result = [result] if level % 2 else {"inner": result}
    assert from_runner(complete_with(result)).message.result == result
    with pytest.raises(ProtocolError, match="nested deeper than 200") as caught:
        from_runner(complete_with({"outer": result}))
    assert (caught.value.job_id, caught.value.type) == (JOB, "complete")


def test_the_job_id_of_an_envelope_is_read_in_lower_case():
    assert from_runner(complete_with({}, JOB.upper())).job_id == JOB
