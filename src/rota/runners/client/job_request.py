"""Turns a session request into the body that creates its runner job, and fills in the defaults."""

import hashlib
import math
from datetime import datetime
from decimal import Decimal
from typing import Any, Final, get_args

import msgspec

from rota.errors import GatewayRefused, SessionError
from rota.interfaces.sessions import CompileMode, SessionRequest
from rota.runners.codes import JobType
from rota.runners.records import OUTPUT_BYTES, OUTPUT_BYTES_OTHER, TARGETS, idempotency_key

ARTEFACT_BYTES: Final = 256 * 1024**2
"""The default size limit for an output of an extract session. Only WAV files may use the job's whole limit."""
_WAV_TYPES: Final = frozenset({"audio/wav", "audio/x-wav", "audio/wave", "audio/vnd.wave"})


def check(request: SessionRequest) -> None:
    """Raises `GatewayRefused` if the request is invalid in a way that needs no gateway to detect."""
    if request.target not in TARGETS:
        raise GatewayRefused(f"Invalid target {request.target!r}: use {' or '.join(TARGETS)}.", code="bad_target")
    if not request.tenant:
        raise GatewayRefused("A session belongs to an organisation. Give tenant=….", code="bad_org")
    if request.mode is not None and request.job_type != JobType.COMPILE:
        raise GatewayRefused(f"A {request.job_type} session has no mode. Only {JobType.COMPILE} has.", code="bad_mode")
    if request.mode is not None and request.mode not in get_args(CompileMode):
        raise GatewayRefused(f"Invalid mode {request.mode!r}: use Reencode or StreamCopy.", code="bad_mode")
    deadline: object = request.deadline
    if deadline is not None and not (isinstance(deadline, datetime) and deadline.utcoffset() is not None):
        raise GatewayRefused(f"Invalid deadline {deadline!r}: use a datetime with a time zone.", code="invalid_request")


def remaining_s(request: SessionRequest, now: datetime) -> float:
    """Returns what is left of the execution's time budget, which is infinite unless the caller has given a deadline.

    Raises:
        SessionError: The deadline has passed.
    """
    if request.deadline is None:
        return math.inf
    left_s = (request.deadline - now).total_seconds()
    if left_s <= 0:
        error = SessionError(f"The deadline {request.deadline.isoformat()} has passed, so no session is opened.")
        error.code = "deadline_passed"
        raise error
    return left_s


def lifetime_s(request: SessionRequest, now: datetime) -> int:
    """Returns how long a session may last once a runner has it. Raises the error of `remaining_s`."""
    return math.ceil(min(request.timeout_s, remaining_s(request, now)))


def output_bytes_max(request: SessionRequest) -> int:
    """Returns the size limit that no output of the session can exceed."""
    return request.output_bytes_max or OUTPUT_BYTES.get(request.job_type, OUTPUT_BYTES_OTHER)


def default_publish_bytes_max(request: SessionRequest, *, path: str, content_type: str) -> int:
    """Returns the size limit for a file that is published without a limit of its own."""
    is_wav = path.lower().endswith(".wav") or content_type.partition(";")[0].strip().lower() in _WAV_TYPES
    if request.job_type == JobType.EXTRACT and not request.output_bytes_max and not is_wav:
        return ARTEFACT_BYTES
    return output_bytes_max(request)


def work_of(request: SessionRequest) -> str:
    """Returns a digest of what a session is for, which is the same when a later run or a rebuild opens it again."""
    spec = request.spec
    what: object = (request.name, request.mode, dict(spec))
    if request.job_type == JobType.REMOTION:
        what = (spec.get("projectId"), spec.get("template"))
    return hashlib.sha256(
        msgspec.json.encode((request.work, request.tenant, request.job_type, what), enc_hook=repr)
    ).hexdigest()


def body_of(request: SessionRequest, *, image: str | None, credits: Decimal | int | None) -> dict[str, Any]:
    """Returns the body of `POST /internal/v1/jobs`.

    Args:
        request: A request whose name, target, purpose and lifetime are final.
        image: The digest of the runtime image that workspaces require, if any.
        credits: The credits that the organisation has left, if they are limited.
    """
    assert request.name is not None, "the engine names every session"
    spec = {"executionId": request.execution_id, "stepId": request.name, **request.spec}
    if request.job_type == JobType.COMPILE:
        spec["mode"] = request.mode or spec.get("mode", "Reencode")
    body: dict[str, Any] = {
        "idempotencyKey": idempotency_key(request.execution_id, request.name, request.iteration, request.purpose),
        "executionId": request.execution_id,
        "stepId": request.name,
        "iteration": request.iteration,
        "purpose": request.purpose,
        "target": request.target,
        "orgId": request.tenant,
        "jobType": request.job_type,
        "spec": spec,
        "requires": {},
        "limits": {"maxOutputBytes": output_bytes_max(request), "idleTimeoutSec": request.idle_s},
        "timeoutSec": request.timeout_s,
        "priority": request.priority,
    }
    if request.fontset is not None:
        body["requires"]["fontsetVersion"] = request.fontset
    if image is not None and request.job_type == JobType.REMOTION:
        body["requires"]["runtimeImageDigest"] = image
    if request.require_labels:
        body["requires"]["labels"] = request.require_labels
    if request.prefer_labels:
        body["preferredLabels"] = request.prefer_labels
    if request._counts_backlog:
        body["countsBacklog"] = True
    if request._last_try:
        body["lastTry"] = True
    if credits is not None:
        body["creditsAvailable"] = format(Decimal(credits), "f")
    return body
