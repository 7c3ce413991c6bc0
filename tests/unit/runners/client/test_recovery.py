"""Whether a failed op is retried, and whether its workspace is rebuilt."""

import pytest

import rota
from rota.runners.client.recovery import is_store_outage, may_be_loss, may_retry, needs_rebuild
from rota.runners.client.responses import ChecksumRequired, JobView
from rota.runners.journal.marker import REPLACED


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


def failed(code, *, retryable=False):
    return rota.OpFailed("It failed.", code=code, retryable=retryable)


def test_an_upload_is_waited_for_unless_it_only_lacks_a_checksum():
    assert is_store_outage(failed("publish_failed", retryable=True))
    assert not is_store_outage(ChecksumRequired("It failed.", code="publish_failed", retryable=True))


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (rota.SessionLost("lost"), True),
        (rota.OpCancelled("cancelled"), True),
        (rota.OpTimeout("late"), True),
        (failed("cancelled"), True),
        (failed("timeout"), False),
        (rota.SessionNotFound("unknown"), False),
        (TimeoutError(), False),
    ],
)
def test_the_errors_that_a_lost_session_can_cause(error, expected):
    assert may_be_loss(error) is expected


@pytest.mark.parametrize(
    ("error", "job", "expected"),
    [
        (rota.SessionLost("lost"), JobView("job", "Running"), True),
        (rota.OpTimeout("late"), JobView("job", "Running"), False),
        (rota.OpTimeout("late"), JobView("job", "Expired"), True),
        (rota.SessionLost("lost"), JobView("job", "Cancelled"), False),
        (rota.SessionLost("lost"), JobView("job", "Cancelled", cancel_requested=False), True),
        (rota.SessionLost("lost"), JobView("job", "Running", cancel_requested=True), False),
        (rota.SessionLost("lost"), JobView("job", "Failed", error={"class": "input"}), False),
        (rota.SessionLost("lost"), JobView("job", "Failed", error={"class": "runner"}), True),
        (rota.SessionLost("lost"), JobView("job", "Failed", error="input"), True),
    ],
)
def test_an_op_is_retried_after_a_loss_that_neither_a_cancel_nor_the_input_caused(error, job, expected):
    assert may_retry(error, job) is expected


@pytest.mark.parametrize(
    ("error", "after_a_read", "after_a_write"),
    [
        (rota.OpTimeout("late"), True, True),
        (rota.SessionLost("lost", reason=REPLACED), True, True),
        (rota.SessionLost("lost"), False, False),
        (rota.OpCancelled("cancelled"), False, False),
        (rota.SessionNotFound("unknown"), False, False),
        (rota.GatewayRefused("refused", code="too_large"), False, False),
        (rota.ObjectError("down"), False, False),
        (failed("disk_full", retryable=True), False, False),
        (failed("stage_failed"), False, False),
        (failed("stage_failed", retryable=True), False, True),
        (failed("timeout"), False, True),
        (RuntimeError(), False, True),
    ],
)
def test_a_workspace_is_rebuilt_if_its_session_is_unusable_or_its_files_may_differ(error, after_a_read, after_a_write):
    assert needs_rebuild(error, changes_files=False) is after_a_read
    assert needs_rebuild(error, changes_files=True) is after_a_write
