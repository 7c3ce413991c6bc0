"""Invalid, unknown and oversized frames of the slot protocol. tests/protocol has the golden frames."""

import pytest

from rota.errors import ProtocolError
from rota.slots import messages
from rota.slots.messages import encode, from_client, from_server


def test_unknown_types_are_ignored_by_both_sides() -> None:
    assert from_client('{"type":"PARLEY","job_id":7}') is None
    assert from_server('{"type":"PARLEY","job_id":7}') is None
    assert from_client('{"type":"OFFER","job_id":"a"}') is None, "only client message types are decoded"


@pytest.mark.parametrize(
    ("frame", "message"),
    [
        ("", "^This frame is invalid"),
        ("hello", "^This frame is invalid"),
        ("[]", "^This frame is invalid"),
        ('{"job_id":"a"}', "`type`"),
        ('{"type":7}', "type"),
        ('{"type":"WANT","service":"s"}', "`job_id`"),
        ('{"type":"WANT","job_id":"","service":"s"}', "job_id"),
        ('{"type":"WANT","job_id":"../x","service":"s"}', "job_id"),
        ('{"type":"WANT","job_id":"a","service":"s","priority":"high"}', "priority"),
        ('{"type":"WANT","job_id":"a","service":"s","priority":99999999999}', "priority"),
        ('{"type":"JOB","job_id":"a","job":{"args":{"x":{"y":1}}}}', "args"),
        ("[" * 100_000, "is invalid"),
        (b"\xff\xfe{}", "is invalid"),
        (b'{"type":"WANT","job_id":"a","service":"\xff"}', "is invalid"),
    ],
)
def test_an_invalid_frame_is_rejected_with_the_reason(frame: str | bytes, message: str) -> None:
    with pytest.raises(ProtocolError, match=message) as caught:
        from_client(frame)
    assert caught.value.code == "bad_frame"


@pytest.mark.parametrize(
    ("frame", "start", "job_id"),
    [
        ('{"type":"WANT","job_id":"a7"}', "This WANT frame is invalid", "a7"),
        (f'{{"type":"WANT","job_id":"{"a" * 101}"}}', "This WANT frame is invalid", "a" * 100),
        ('{"type":"WANT","job_id":7}', "This WANT frame is invalid", None),
        ('{"type":"WANT"}', "This WANT frame is invalid", None),
        ('{"job_id":"a7"}', "This frame is invalid", None),
    ],
)
def test_the_error_carries_the_type_and_the_job_id_if_they_are_readable(frame, start, job_id) -> None:
    with pytest.raises(ProtocolError, match=f"^{start}") as caught:
        from_client(frame)
    assert caught.value.job_id == job_id


def test_a_frame_may_be_exactly_as_long_as_the_peers_limit() -> None:
    frame = b'{"type":"QUERY"}'
    assert encode(messages.Query(), frame_bytes_max=len(frame)) == frame
    with pytest.raises(ProtocolError):
        encode(messages.Query(), frame_bytes_max=len(frame) - 1)


def test_a_frame_over_the_peers_limit_is_not_encoded() -> None:
    big = messages.Job("a", messages.Work(args=["x" * 2000]))
    assert len(encode(big)) > 2000
    with pytest.raises(ProtocolError, match=r"JOB would be a frame of 2,.* limit is 1,000") as caught:
        encode(big, frame_bytes_max=1000)
    assert (caught.value.code, caught.value.job_id) == ("frame_too_large", "a")


def test_ok_is_only_an_exit_with_status_0() -> None:
    assert messages.Receipt(ended_by="exit", exit=0).ok
    assert not messages.Receipt(ended_by="exit", exit=1).ok
    assert not messages.Receipt(ended_by="exit", signal="SIGSEGV").ok
    assert not messages.Receipt(ended_by="exit", exit=0, error="the output broke off").ok
    assert not messages.Receipt(ended_by="timeout", exit=0).ok


def test_another_status_is_ok_if_the_service_declares_it_a_success() -> None:
    assert messages.Receipt(ended_by="exit", exit=1, success=True).ok
    assert not messages.Receipt(ended_by="exit", exit=1, success=True, error="the output broke off").ok
