"""Which exec calls a user sees."""

from uuid import uuid4

from rota.console.access import User
from rota.console.models.slots import exec_calls
from rota.slots.client.requests import tenant_of
from rota.slots.messages import JobView, Overview

OPERATOR = User("operator", "operator", None)


def server(name, *calls):
    return Overview(name, 1, {}, {}, list(calls))


def test_a_call_is_listed_once_where_it_is_closest_to_a_slot():
    first = server("a", JobView("x", "c1", "ocr", "waiting", ahead=4), JobView("y", "c1", "ocr", "waiting", ahead=0))
    second = server("b", JobView("x", "c1", "ocr", "waiting", ahead=1), JobView("y", "c1", "ocr", "running"))
    running, waiting = exec_calls([first, second], {}, OPERATOR)
    assert [(call.id, call.instance) for call in running] == [("y", "b")]
    assert [(call.id, call.instance, call.position) for call in waiting] == [("x", "b", 2)]


def test_without_a_known_job_a_tenant_sees_only_the_calls_made_in_its_name():
    tenant = "t" * 200
    calls = server(
        "a",
        JobView("own", "c1", "ocr", "running", tenant=tenant_of(tenant)),
        JobView("other", "c1", "ocr", "running", tenant="globex"),
        JobView("nobody", "c1", "ocr", "running"),
        JobView(f"{uuid4()}.1", "c1", "ocr", "running", tenant=tenant_of(tenant)),
    )
    running, _ = exec_calls([calls], {}, User("viewer", "viewer", tenant))
    assert [call.id for call in running] == ["own"]
