"""Runners, gateways, sessions and events, as the console shows them."""

from dataclasses import replace
from uuid import UUID

import msgspec
import pytest

from rota.console.models.runners import RunnerCapabilities, event_page, pair_command, runner_list, runner_session
from rota.runners.codes import JobType
from rota.runners.gateway.api import RunnerBody
from rota.runners.messages import Capabilities
from rota.runners.monitor.executions import ExecutionJob
from rota.runners.monitor.explain import GatewayStatus
from rota.runners.records import AuditRow, Device, DisabledOrg, SessionSummary
from rota.settings import Settings
from tests.unit.console.models.rows import NOW

SILENT = GatewayStatus("g2", "https://g2", None, "timed out")


def device(name="mac", tenant="acme", **changes):
    return replace(Device(name, tenant, name, b"key", None, None, None, NOW, None, None), **changes)


def runner(name="mac", tenant="acme", *, draining=False, **more):
    return RunnerBody(name, "desktop", tenant, "1.0", ("media",), 4, 2, 2, draining, True, **more)


def gateway(*runners):
    return GatewayStatus("g1", "https://g1", runners)


def listed(*devices, gateways=()):
    return runner_list(devices, gateways, [], deployment=True).devices


@pytest.mark.parametrize(
    ("changes", "gateways", "state", "running"),
    [
        ({}, [gateway(runner()), SILENT], "connected", 2),
        ({}, [gateway(runner(draining=True))], "draining", 2),
        ({}, [gateway(runner(required_version="2"))], "outdated", 2),
        ({}, [gateway(runner("other"))], "offline", 0),
        ({}, [], "offline", 0),
        ({}, [gateway(), SILENT], "paired", 0),
        ({"revoked_at": NOW}, [gateway(runner())], "revoked", 2),
        ({"org_disabled": True}, [gateway()], "disabled", 0),
    ],
)
def test_a_device_is_offline_only_if_every_gateway_has_answered(changes, gateways, state, running):
    (info,) = listed(device(**changes), gateways=gateways)
    assert (info.state, info.running) == (state, running)


def test_devices_are_sorted_by_tenant_and_name_with_the_revoked_last():
    devices = listed(device("a", revoked_at=NOW), device("b", "globex"), device("D"), device("c"))
    assert [one.name for one in devices] == ["c", "D", "b", "a"]


def test_only_the_deployment_sees_the_pool_the_gateways_and_why_a_tenant_is_disabled():
    facts = (
        [device()],
        [gateway(runner("p2", None), runner(), runner("p1", None)), SILENT],
        [DisabledOrg("acme", NOW, "unpaid")],
    )
    whole, own = runner_list(*facts, deployment=True), runner_list(*facts, deployment=False)
    assert [(one.id, one.state) for one in whole.pool] == [("p1", "connected"), ("p2", "connected")]
    assert [(one.runners, one.error) for one in whole.gateways] == [(3, None), (None, "timed out")]
    assert whole.disabled[0].reason == "unpaid"
    assert (own.devices, own.pool, own.gateways, own.disabled[0].reason) == (whole.devices, [], [], None)


@pytest.mark.parametrize(("container", "refusal"), [("podman", None), ("none", "has no container runtime")])
def test_a_device_has_the_capabilities_that_it_last_reported(container, refusal):
    types = (JobType.REMOTION.value,)
    reported = Capabilities(
        "1", "1.2", "linux", "arm64", 4, container, "sha256:1", "7.1", "3", types, 100, "rootless", ("landlock",)
    )
    (info,) = listed(device(capabilities=msgspec.to_builtins(reported)))
    assert info.capabilities == RunnerCapabilities(
        "1.2",
        4,
        list(types),
        "linux/arm64",
        "7.1",
        ["landlock"],
        container,
        "rootless",
        "sha256:1",
        refusal is None,
        refusal,
    )


@pytest.mark.parametrize("stored", [None, {"slots": "many"}])
def test_missing_or_unreadable_capabilities_are_null(stored):
    assert listed(device(capabilities=stored))[0].capabilities is None


def test_a_session_has_a_template_only_with_its_job():
    row = SessionSummary(UUID(int=3), UUID(int=2), "workspace", "leased", "acme", "any", "mac", NOW, None, None)
    job = ExecutionJob(row.job_id, "workspace", "leased", "acme", "e1", NOW, template="node", replaces=UUID(int=1))
    sessions = runner_session(row), runner_session(row, job)
    assert [(one.template, one.replaces) for one in sessions] == [(None, None), ("node", UUID(int=1))]


@pytest.mark.parametrize(("ids", "following"), [([9, 8], None), ([9, 8, 7], 8)])
def test_a_page_of_events_has_a_cursor_only_if_another_row_follows(ids, following):
    page = event_page([AuditRow(one, NOW, None, f"event {one}", None, None, None) for one in ids], limit=2)
    assert ([one.event for one in page.events], page.next) == (["event 9", "event 8"], following)


@pytest.mark.parametrize(
    ("url", "names", "address"),
    [
        (None, None, "wss://GATEWAY"),
        (None, " a.example , b.example", "wss://a.example"),
        ("wss://[::1]:8443", "a.example", "'wss://[::1]:8443'"),
    ],
)
def test_the_pairing_command_has_the_best_known_address_quoted_for_a_shell(url, names, address):
    assert pair_command("AB-12", url, Settings(gateway_names=names)) == f"rota runner pair AB-12 --gateway {address}"
