"""Where an op goes when its session is not on this replica."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any
from uuid import UUID

import pytest

from rota.model.ids import JobId
from rota.runners.gateway import api, routing
from rota.runners.records import SessionRow

JOB = UUID(int=7)
NOW = datetime(2026, 1, 2, tzinfo=UTC)


def session(**changes: Any) -> SessionRow:
    row = SessionRow(
        UUID(int=1), JobId(JOB), 1, "e", "r", "mine", None, None, "leased", "video.compile", False, True, 60, "http://a"
    )
    return replace(row, **changes)


@pytest.mark.parametrize(
    ("row", "forwarded", "where"),
    [
        (None, False, "session_not_found"),
        (session(closed_at=NOW, closed_reason="done"), False, "session_lost"),
        (session(held=False, gateway_instance="other"), False, "session_lost"),
        (session(cancel_asked=True, gateway_instance="other"), False, "session_lost"),
        (session(), False, "session_lost"),
        (session(), True, "session_lost"),
        (session(gateway_instance="other"), True, "session_owner_unreachable"),
        (session(gateway_instance="other", address=None), False, "session_owner_unreachable"),
    ],
)
def test_an_op_that_cannot_be_forwarded_gets_the_matching_error(
    row: SessionRow | None, forwarded: bool, where: str
) -> None:
    found = routing.seek(row, instance="mine", forwarded=forwarded)
    assert isinstance(found, api.Problem) and found.code == where
    assert (found.reason is not None) == (where == "session_lost")


def test_an_op_is_forwarded_to_the_owner_of_its_session() -> None:
    assert routing.seek(session(gateway_instance="other"), instance="mine", forwarded=False) == "http://a"


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"closed_at": NOW, "held": False}, "closed: ended"),
        ({"closed_at": NOW, "closed_reason": "failed", "error": "No space."}, "closed: failed (No space)"),
        ({"closed_at": NOW, "error": "x" * 401}, f"closed: ended ({'x' * 400})"),
        ({"held": False, "cancel_asked": True}, "its lease is gone"),
        ({"cancel_asked": True}, "its job was cancelled"),
        ({}, "its runner is not connected"),
    ],
    ids=range(6),
)
def test_a_lost_session_names_its_most_final_cause(changes, reason):
    assert routing.seek(session(**changes), instance="mine", forwarded=False).reason == reason


@pytest.mark.parametrize(("address", "problem"), [(None, "is not registered."), ("http://a", "is not this one, new.")])
def test_an_unreachable_owner_is_named_with_the_cause(address, problem):
    found = routing.seek(session(gateway_instance="old", address=address), instance="new", forwarded=True)
    assert found.message == f"The gateway old that owns this session {problem}"
