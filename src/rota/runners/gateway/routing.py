"""Decides where an op goes when its session is not on this replica."""

from collections.abc import Mapping
from typing import Final

from rota.runners.gateway.api import Problem
from rota.runners.records import SessionRow

REASON_CHARS_MAX: Final = 400
"""How much of a job's error is repeated in the reason for its lost session."""
STATUS: Final[Mapping[str, int]] = {
    "session_not_found": 404,
    "session_lost": 410,
    "session_owner_unreachable": 502,
}


def seek(session: SessionRow | None, *, instance: str, forwarded: bool) -> str | Problem:
    """Routes an op whose session is not on this replica: returns the owning replica's address, or an error.

    A request that was already forwarded is never forwarded again.
    """
    if session is None:
        return Problem(code="session_not_found", message="This session does not exist. Do not retry.")
    if session.closed_at is not None:
        detail = f" ({session.error[:REASON_CHARS_MAX].rstrip('.')})" if session.error else ""
        return _lost(f"closed: {session.closed_reason or 'ended'}{detail}")
    if not session.held:
        return _lost("its lease is gone")
    if session.cancel_asked:
        return _lost("its job was cancelled")
    if session.gateway_instance == instance:
        return _lost("its runner is not connected")
    if session.address is None or forwarded:
        # A new gateway may receive requests for the one that had its address before. Those sessions are not lost.
        problem = "is not registered" if session.address is None else f"is not this one, {instance}"
        return Problem(
            code="session_owner_unreachable",
            message=f"The gateway {session.gateway_instance} that owns this session {problem}.",
        )
    return session.address


def _lost(reason: str) -> Problem:
    return Problem(
        code="session_lost", reason=reason, message=f"This session cannot serve an op: {reason}. Open a new one."
    )
