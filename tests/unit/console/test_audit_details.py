"""The parameters of an action that the audit log stores."""

from datetime import datetime
from typing import Annotated
from uuid import UUID

from msgspec import Meta, Raw

from rota.console.audit_details import details_of
from rota.console.parameters import Name, Params, Seconds, Verbatim
from rota.queue.job import State

ID = UUID("0192f0c1-7b5e-7c3a-9d41-3f6a2b8c5e70")


class Sample(Params):
    kind: Name = "any"
    state: list[State] = []  # noqa: RUF012 - msgspec copies it
    limit: Annotated[int, Meta(ge=1, le=100)] = 50
    delay_s: Seconds | None = None
    since: datetime | None = None
    id: UUID | None = None
    on: bool = False
    password: Verbatim = ""
    payload: Raw = Raw(b"{}")


def test_the_audit_log_gets_no_secrets_or_payloads():
    details = details_of(Sample(password="hunter2", id=ID, state=[State.DONE] * 101), private=["kind"])
    assert details == {
        "kind": "(hidden)",
        "state": [*["done"] * 100, "and 1 more"],
        "limit": 50,
        "id": str(ID),
        "on": False,
        "password": "(hidden)",
        "payload": "(hidden)",
    }
