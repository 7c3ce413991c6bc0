"""How the recorded outcome of a job refines the error of its lost session."""

import pytest

from rota.errors import OpFailed, SessionLost
from rota.interfaces.sessions import SessionRequest
from rota.runners.client.ended_jobs import explained
from rota.runners.client.responses import JobView


def error_of(state, error, *, may_rerun=True):
    request = SessionRequest("video.compile", "CloudPool", "acme", "e", _may_rerun=lambda: may_rerun)
    return explained(SessionLost("The session is lost."), JobView("job", state, error=error), request)


@pytest.mark.parametrize(
    ("state", "error", "failure_class"),
    [
        ("Expired", {"class": "platform"}, "platform"),
        ("Failed", {"class": "runner"}, "runner"),
        ("Failed", "input", "runner"),
        ("Cancelled", {"class": "input"}, None),
    ],
)
def test_a_lost_session_gets_the_class_of_its_job(state, error, failure_class):
    lost = error_of(state, error)
    assert (type(lost), lost.failure_class) == (SessionLost, failure_class)


@pytest.mark.parametrize(
    ("recorded", "code", "message"),
    [
        ({"code": "no_video", "message": "It has no picture."}, "no_video", "It has no picture."),
        ({"code": None, "message": None}, "invalid_input", ""),
        ({"code": "c" * 201, "message": "m" * 2001}, "c" * 200, "m" * 2000),
    ],
    ids=["complete", "empty", "long"],
)
def test_invalid_input_becomes_a_failure_that_is_not_retried(recorded, code, message):
    failed = error_of("Failed", {"class": "input"} | recorded)
    assert (type(failed), failed.failure_class, failed.code, failed.retryable) == (OpFailed, "input", code, False)
    assert str(failed) == f"The session failed because of its input ({code}): {message}"


@pytest.mark.parametrize("failure_class", ["runner", "input"])
@pytest.mark.parametrize(
    ("recorded", "may_rerun", "reruns"),
    [(True, True, True), (True, False, False), (None, True, False), (1, True, False)],
)
def test_work_runs_again_without_using_a_try_only_if_both_sides_allow_it(failure_class, recorded, may_rerun, reruns):
    assert error_of("Failed", {"class": failure_class, "rerun": recorded}, may_rerun=may_rerun)._rerun is reruns
