"""Decides what an op's failure means for its session: whether to retry the op, and whether to rebuild a workspace."""

import re
from typing import Final, TypeGuard

from rota.errors import (
    GatewayRefused,
    ObjectError,
    OpCancelled,
    OpFailed,
    OpTimeout,
    SessionError,
    SessionLost,
    SessionNotFound,
)
from rota.runners.client.responses import ChecksumRequired, JobView
from rota.runners.codes import FailureClass, OpCode
from rota.runners.journal.marker import REPLACED

REFUSALS: Final = frozenset(
    {
        OpCode.INVALID_PATH,
        OpCode.INVALID_ARGS,
        OpCode.UNSUPPORTED_OP,
        OpCode.FILE_TOO_LARGE,
        OpCode.DISK_FULL,
        OpCode.STAGE_FAILED,
    }
)
"""The error codes after which a file is as it was before the op."""
_NEEDS_NO_WAIT: Final = re.compile(
    r" 40[0-7]\b| (SHA-?256|digest|certificate)\b|became shorter|cannot be used|^The session received",
    re.IGNORECASE,
)
"""The retryable failures that a new URL or another try cures at once or never. Only an error's message has its cause.

"Cannot be used" is about a runner's proxy setting, or about the store of a local session, whose client has waited.
"""


def is_store_outage(error: OpFailed) -> bool:
    """Returns whether waiting may cure the failure of a transfer."""
    if error.code not in (OpCode.STAGE_FAILED, OpCode.PUBLISH_FAILED) or isinstance(error, ChecksumRequired):
        return False
    cause = str(error).rpartition("cannot be restored.")[2]  # without the name of a workspace's file
    return error.retryable and not _NEEDS_NO_WAIT.search(cause)


def may_be_loss(error: BaseException) -> TypeGuard[SessionError]:
    """Returns whether an op can fail with this error because its session is lost."""
    if isinstance(error, OpFailed):
        return error.code == OpCode.CANCELLED  # the answer of a runner that shuts down
    return isinstance(error, SessionLost | OpCancelled | OpTimeout)


def may_retry(error: SessionError, job: JobView) -> bool:
    """Returns whether the session was lost through no decision of its users, given its job's state after the error.

    A gateway also answers 410 for a cancelled session. It may answer 409 `op_cancelled` when a lease expires, and it
    answers 504 when the op's timeout passes before the lease of a dead runner does.
    """
    if job.state == "Cancelled" if job.cancel_requested is None else job.cancel_requested:
        return False
    if isinstance(job.error, dict) and job.error.get("class") == FailureClass.INPUT:
        return False
    return isinstance(error, SessionLost) or job.ended


def needs_rebuild(error: Exception, *, changes_files: bool) -> bool:
    """Returns whether the session must be replaced before the next op, after an error that is passed to the caller.

    That is so if the session cannot serve more ops, or if its files may differ from the journal.
    """
    match error:
        case OpTimeout():
            return True
        case SessionLost() if error.reason == REPLACED:
            return True
        case SessionLost() | OpCancelled() | SessionNotFound() | GatewayRefused() | ObjectError():
            return False
        case OpFailed():
            # A `stage` that may be retried may have left a file that was cut off.
            is_refusal = error.code in REFUSALS and not (error.code == OpCode.STAGE_FAILED and error.retryable)
            return changes_files and not is_refusal
        case _:
            return changes_files
