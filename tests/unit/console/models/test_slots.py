"""Which exec calls a user sees."""

from uuid import UUID, uuid4

import pytest

from rota.console.access import User
from rota.console.models.slots import CallingJob, exec_calls, job_id_of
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


JOB_ID = UUID(int=7)


@pytest.mark.parametrize(("call_id", "job_id"), [(f"{JOB_ID}.abc", JOB_ID), (str(JOB_ID), None), ("script.abc", None)])
def test_a_call_names_its_job_before_a_dot(call_id, job_id):
    assert job_id_of(JobView(call_id, "c1", "ocr", "running")) == job_id


@pytest.mark.parametrize(
    ("of_call", "of_job", "visible"),
    [
        ("acme", "acme", True),
        (None, None, True),
        (None, "acme", True),
        ("acme", "globex", False),
        ("globex", "acme", False),
    ],
)
def test_a_tenant_must_be_allowed_to_see_both_the_call_and_its_job(of_call, of_job, visible):
    calls = server("a", JobView(f"{JOB_ID}.abc", "c1", "ocr", "running", tenant=of_call))
    running, _ = exec_calls([calls], {JOB_ID: CallingJob("scan", of_job)}, User("ann", "viewer", "acme"))
    assert len(running) == visible


@pytest.mark.parametrize(("tenant", "instance", "position"), [(None, "a", 1), ("acme", None, None)])
def test_nobody_sees_a_calls_whole_id_and_a_tenant_sees_no_server_or_position(tenant, instance, position):
    calls = server("a", JobView(f"{JOB_ID}.0123456789", "c1", "ocr", "waiting", ahead=0))
    _, (call,) = exec_calls([calls], {JOB_ID: CallingJob("scan", "acme")}, User("ann", "admin", tenant))
    assert (call.id, call.job_id, call.kind) == (f"{JOB_ID}.012345", JOB_ID, "scan")
    assert (call.instance, call.position) == (instance, position)
