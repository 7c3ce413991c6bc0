"""The Runners pages: devices, the pool, sessions, pairing and the audit trail.

A runner's organisation is its tenant. To a tenant's user, another tenant's device does not exist.
"""

from functools import partial
from typing import Annotated, Final

from msgspec import Meta, Struct

from rota.console.access import Role
from rota.console.io.call import CACHE_S, Call
from rota.console.io.section import Section
from rota.console.models.runners import (
    PairingCode,
    RunnerEventPage,
    RunnerInfo,
    RunnerList,
    RunnerSessionList,
    event_page,
    pair_command,
    runner_list,
    runner_session,
)
from rota.console.parameters import ExactName, Name, Params
from rota.console.problems import Problem, invalid
from rota.console.stale_forms import Seen, check_seen, fingerprint
from rota.console.views import LIVE_S, Page, Redirect
from rota.errors import PairingError
from rota.runners import pairing
from rota.runners.gateway.io.devices import Devices
from rota.runners.monitor.explain import GatewayStatus
from rota.runners.monitor.io.status import PAGE_TIMEOUT_S, RunnerStatus
from rota.runners.records import Device

SESSIONS_MAX: Final = 50

section = Section("Runners")


class DeviceRef(Params, frozen=True):
    """A paired device."""

    id: Name


class DeviceName(DeviceRef, frozen=True):
    """A device's new name."""

    name: Name
    seen: Seen | None = None


class NewPairingCode(Params, frozen=True):
    """`tenant` defaults to the caller's. The device gets `name` unless it sends its own."""

    tenant: ExactName | None = None
    name: Name = "desktop"
    valid_s: Annotated[float, Meta(ge=1, le=pairing.VALID_S_MAX, extra={"duration": True})] = pairing.VALID_S


class RunnerTenant(Params, frozen=True):
    """The tenant whose use of runners changes."""

    tenant: ExactName


class TenantToDisable(RunnerTenant, frozen=True):
    """`reason` is recorded in the audit trail, which the tenant's admins can read."""

    reason: Name | None = None


class RunnerEventParams(Params, frozen=True):
    """A page of the audit trail, optionally of one tenant."""

    tenant: ExactName | None = None
    cursor: Annotated[int, Meta(ge=1, le=2**53)] | None = None
    limit: Annotated[int, Meta(ge=1, le=1000)] = 50


class RunnerAccess(Struct, frozen=True):
    """Whether a tenant may use runners."""

    tenant: str
    enabled: bool


@section.operation("GET", "/runners", role=Role.VIEWER)
async def list_runners(call: Call, params: Params) -> RunnerList:
    """List the paired devices, the connected runners of the pool, and the gateways."""

    async def load() -> RunnerList:
        devices, tenant = Devices(call.database), call.user.tenant
        disabled = await devices.disabled_orgs(None if tenant is None else [tenant])
        return runner_list(await devices.devices(tenant), await _gateways(call), disabled, deployment=tenant is None)

    return await call.cached("runners", load)


@section.operation("GET", "/runners/devices/{id}", role=Role.VIEWER)
async def get_device(call: Call, params: DeviceRef) -> RunnerInfo:
    """Get a paired device."""
    return runner_list([await _device(call, params.id)], await _gateways(call), [], deployment=False).devices[0]


@section.operation("GET", "/runners/sessions", role=Role.VIEWER)
async def list_runner_sessions(call: Call, params: Params) -> RunnerSessionList:
    """List up to 50 sessions: the open ones, then the latest closed ones."""

    async def load() -> RunnerSessionList:
        status = _status(call)
        rows = await status.sessions(call.user.tenant, limit=SESSIONS_MAX)
        ids = [row.job_id for row in rows]
        jobs, costs = await status.described(ids), await status.credits(ids)
        return RunnerSessionList([runner_session(row, jobs.get(row.job_id), costs.get(row.job_id)) for row in rows])

    return await call.cached("runner sessions", load)


@section.operation("GET", "/runners/audit", role=Role.ADMIN)
async def list_runner_events(call: Call, params: RunnerEventParams) -> RunnerEventPage:
    """Read the audit trail of devices and runner jobs."""
    rows = await _status(call).audit_trail(_own(call, params.tenant), below=params.cursor, limit=params.limit + 1)
    return event_page(rows, limit=params.limit)


@section.operation("POST", "/runners/pairing-codes", role=Role.ADMIN, payloads=True)
async def create_pairing_code(call: Call, params: NewPairingCode) -> PairingCode:
    """Create a one-time code that pairs a device with a tenant.

    The device receives the contents of jobs, so this needs the right to see payloads.
    """
    if (tenant := _own(call, params.tenant)) is None:
        raise Problem(400, "Give the tenant whose jobs the device will run.", field="tenant")
    _check_names(tenant=tenant, name=params.name)
    code = str(await Devices(call.database).new_code(tenant, params.name, valid_s=params.valid_s))
    url = call.app.settings.runner_gateway or await _status(call).runner_url()
    command = pair_command(code, url, call.app.settings)
    return PairingCode(code, tenant, params.valid_s, command, gateway_known=url is not None)


@section.form(create_pairing_code)
def _code_created(params: NewPairingCode, code: PairingCode) -> Page:
    return Page("runners/code.html", {"code": code})


@section.operation("POST", "/runners/devices/{id}/rename", role=Role.ADMIN)
async def rename_device(call: Call, params: DeviceName) -> RunnerInfo:
    """Rename a device."""
    _check_names(name=params.name)
    await _device(call, params.id)
    check = partial(check_seen, params.seen, subject="This device")
    await Devices(call.database).rename(params.id, params.name, check=check)
    return await get_device(call, params)


@section.form(rename_device)
def _renamed(params: DeviceName, device: RunnerInfo) -> Redirect:
    return Redirect(message=f"The device is renamed to {device.name}.")


@section.operation("POST", "/runners/devices/{id}/revoke", role=Role.ADMIN)
async def revoke_device(call: Call, params: DeviceRef) -> RunnerInfo:
    """Revoke a device permanently. It is disconnected at once, and its jobs end."""
    await _device(call, params.id)
    await Devices(call.database).revoke(params.id)
    return await get_device(call, params)


@section.form(revoke_device)
def _revoked(params: DeviceRef, device: RunnerInfo) -> Redirect:
    return Redirect(message=f"The device {device.name} is revoked.")


@section.operation("POST", "/runners/disable", role=Role.ADMIN, deployment=True)
async def disable_runners(call: Call, params: TenantToDisable) -> RunnerAccess:
    """Block a tenant from using runners. Its devices are disconnected, and it cannot open sessions."""
    _check_names(tenant=params.tenant)
    await Devices(call.database).disable_org(params.tenant, reason=params.reason)
    return RunnerAccess(params.tenant, enabled=False)


@section.operation("POST", "/runners/enable", role=Role.ADMIN, deployment=True)
async def enable_runners(call: Call, params: RunnerTenant) -> RunnerAccess:
    """Let a disabled tenant use runners again."""
    await Devices(call.database).enable_org(params.tenant)
    return RunnerAccess(params.tenant, enabled=True)


@section.form(disable_runners)
@section.form(enable_runners)
def _access_changed(params: RunnerTenant, access: RunnerAccess) -> Redirect:
    return Redirect(message=f"Runners are {'enabled' if access.enabled else 'disabled'} for {access.tenant}.")


@section.page("/runners")
async def runners_page(call: Call, params: Params) -> Page:
    """Shows the runners and their sessions."""
    runners, sessions = await list_runners(call, params), (await list_runner_sessions(call, params)).sessions
    values = {"runners": runners, "sessions": sessions, "names": _names(runners)}
    return Page("runners/runners.html", values, live_s=LIVE_S)


@section.page("/runners/devices/{id}")
async def device_page(call: Call, params: DeviceRef) -> Page:
    """Shows one device."""
    device = await get_device(call, params)
    return Page("runners/device.html", {"device": device, "seen": fingerprint(device.name)}, live_s=LIVE_S)


@section.page("/runners/pair", role=Role.ADMIN, payloads=True)
async def pairing_page(call: Call, params: Params) -> Page:
    """Shows the form for a pairing code."""
    return Page("runners/pair.html")


@section.page("/runners/audit", role=Role.ADMIN)
async def runner_events_page(call: Call, params: RunnerEventParams) -> Page:
    """Shows the audit trail."""
    page, names = await list_runner_events(call, params), _names(await list_runners(call, params))
    live_s = LIVE_S if params.cursor is None else None
    return Page("runners/audit.html", {"page": page, "params": params, "names": names}, live_s=live_s)


def _status(call: Call) -> RunnerStatus:
    return RunnerStatus(call.database, call.app.settings, timeout_s=PAGE_TIMEOUT_S)


async def _gateways(call: Call) -> list[GatewayStatus]:
    """Returns the runners of all tenants, who share this answer. `runner_list` selects from it."""
    return await call.state.cached("gateways", _status(call).gateways, for_s=CACHE_S)


async def _device(call: Call, device_id: str) -> Device:
    device = (await Devices(call.database).find([device_id])).get(device_id)
    if device is None or not call.user.owns(device.org_id):
        raise Problem(404, "No device has this ID.", field="id")
    return device


def _own(call: Call, tenant: str | None) -> str | None:
    """Returns the tenant that a request names, or else the user's."""
    if tenant is not None and not call.user.owns(tenant):
        raise Problem(403, f"You can manage only the runners of the tenant {call.user.tenant}.", field="tenant")
    return tenant or call.user.tenant


def _check_names(**names: str) -> None:
    for field, name in names.items():
        try:
            pairing.check_name(field, name)
        except PairingError:
            raise invalid(field, f"use 1 to {pairing.NAME_MAX} printable characters") from None


def _names(runners: RunnerList) -> dict[str, str]:
    return {device.id: device.name for device in runners.devices}
