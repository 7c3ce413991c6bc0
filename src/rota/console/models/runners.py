"""Runners, their gateways and their sessions, as the console shows them. A runner's organisation is its tenant."""

import shlex
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any
from uuid import UUID

import msgspec
from msgspec import Struct

from rota.console.models.runner_jobs import RunnerJobCredits, job_credits
from rota.runners.gateway.api import RunnerBody
from rota.runners.gateway.runner_url import public_name
from rota.runners.messages import Capabilities
from rota.runners.monitor.containers import ContainerSupport, connected_support, stored_support
from rota.runners.monitor.executions import CreditsRow, ExecutionJob
from rota.runners.monitor.explain import GatewayStatus
from rota.runners.records import AuditRow, Device, DisabledOrg, SessionSummary
from rota.settings import Settings


class RunnerCapabilities(Struct, frozen=True):
    """What a runner reports about itself. None of it is verified. A pool runner's platform is not known.

    `workspaces` is whether its gateway gives it workspace jobs. If not, `workspace_refusal` says why.
    """

    version: str
    slots: int
    job_types: list[str]
    platform: str | None = None
    ffmpeg_version: str | None = None
    sandbox: list[str] = []
    container: str = "none"
    container_mode: str | None = None
    image_digest: str | None = None
    workspaces: bool = False
    workspace_refusal: str | None = None
    labels: tuple[str, ...] = ()


class RunnerInfo(Struct, frozen=True):
    """A paired device, or a connected runner of the pool, which has no tenant.

    `state` is `connected`, `draining`, `outdated` (too old to be given jobs), `offline`, `disabled` or `revoked`. It is
    `paired` if the gateways could not be asked. `connected_at` is when the device last connected.
    """

    id: str
    name: str
    tenant: str | None
    state: str
    running: int
    capabilities: RunnerCapabilities | None
    paired_at: datetime | None = None
    connected_at: datetime | None = None


class GatewayInfo(Struct, frozen=True):
    """A live gateway. `runners` is the number connected to it, or null if it was not asked or did not answer."""

    instance: str
    address: str
    runners: int | None
    error: str | None


class DisabledTenant(Struct, frozen=True):
    """A tenant that may not use runners."""

    tenant: str
    disabled_at: datetime
    reason: str | None


class RunnerList(Struct, frozen=True):
    """Up to 1,000 devices. Only the deployment's users get the pool, the gateways and the reasons for disabling."""

    devices: list[RunnerInfo]
    pool: list[RunnerInfo]
    gateways: list[GatewayInfo]
    disabled: list[DisabledTenant]


class RunnerSession(Struct, frozen=True):
    """A session on a runner. `closed_at` is null while it is open.

    `template` is that of a workspace, and `replaces` is the job of the lost workspace that it rebuilds.
    """

    id: UUID
    job_id: UUID
    job_type: str
    job_state: str
    tenant: str
    runner_id: str
    opened_at: datetime
    closed_at: datetime | None
    closed_reason: str | None
    template: str | None = None
    replaces: UUID | None = None
    credits: RunnerJobCredits | None = None


class RunnerSessionList(Struct, frozen=True):
    """The open sessions, followed by the latest closed ones."""

    sessions: list[RunnerSession]


class RunnerEvent(Struct, frozen=True):
    """An event in the runners' audit trail. Events of the pool have no tenant."""

    at: datetime
    tenant: str | None
    event: str
    runner_id: str | None
    job_id: UUID | None
    detail: str | None


class RunnerEventPage(Struct, frozen=True):
    """Events, newest first. Pass `next` as `cursor` for the older ones."""

    events: list[RunnerEvent]
    next: int | None


class PairingCode(Struct, frozen=True):
    """A one-time code, and the command that uses it on the device. The code cannot be retrieved again.

    Unless `gateway_known`, the command assumes a TLS proxy on port 443, or has the placeholder `GATEWAY`.
    """

    code: str
    tenant: str
    valid_s: float
    command: str
    gateway_known: bool


def runner_list(
    devices: Sequence[Device], gateways: Sequence[GatewayStatus], disabled: Sequence[DisabledOrg], *, deployment: bool
) -> RunnerList:
    """Combines the paired devices with the gateways' connections. `deployment` adds what belongs to no tenant."""
    connected = {runner.runner_id: runner for gateway in gateways for runner in gateway.runners or ()}
    all_answered = all(gateway.runners is not None for gateway in gateways)
    listed = [_device_info(device, connected.get(device.device_id), all_answered=all_answered) for device in devices]
    listed.sort(key=lambda device: (device.state == "revoked", device.tenant, device.name.casefold()))
    tenants = [DisabledTenant(org.org_id, org.disabled_at, org.reason if deployment else None) for org in disabled]
    if not deployment:
        return RunnerList(listed, pool=[], gateways=[], disabled=tenants)
    return RunnerList(
        listed,
        pool=[_pool_info(runner) for _, runner in sorted(connected.items()) if runner.org_id is None],
        gateways=[
            GatewayInfo(one.instance, one.address, None if one.runners is None else len(one.runners), one.error)
            for one in gateways
        ],
        disabled=tenants,
    )


def runner_session(
    row: SessionSummary, job: ExecutionJob | None = None, cost: CreditsRow | None = None
) -> RunnerSession:
    """Describes a session."""
    return RunnerSession(
        id=row.session_id,
        job_id=row.job_id,
        job_type=row.job_type,
        job_state=row.job_state,
        tenant=row.org_id,
        runner_id=row.runner_id,
        opened_at=row.opened_at,
        closed_at=row.closed_at,
        closed_reason=row.closed_reason,
        template=job.template_label if job else None,
        replaces=job.replaces if job else None,
        credits=job_credits(cost),
    )


def event_page(rows: Sequence[AuditRow], *, limit: int) -> RunnerEventPage:
    """Builds a page from up to `limit` + 1 rows. The extra row shows that there is another page."""
    events = [RunnerEvent(row.at, row.org_id, row.event, row.runner_id, row.job_id, row.detail) for row in rows[:limit]]
    return RunnerEventPage(events, next=rows[limit - 1].id if len(rows) > limit else None)


def pair_command(code: str, url: str | None, settings: Settings) -> str:
    """Returns the command that pairs a device. Without the gateway's URL, it has the public name or a placeholder."""
    url = url or f"wss://{public_name(settings) or 'GATEWAY'}"
    return shlex.join(["rota", "runner", "pair", code, "--gateway", url])


def _device_info(device: Device, runner: RunnerBody | None, *, all_answered: bool) -> RunnerInfo:
    state = device.state
    if state == "paired" and runner is not None:
        state = _connection_state(runner)
    elif state == "paired" and all_answered:
        state = "offline"
    return RunnerInfo(
        id=device.device_id,
        name=device.name,
        tenant=device.org_id,
        state=state,
        running=runner.running if runner else 0,
        capabilities=_stored_capabilities(device.capabilities),
        paired_at=device.created_at,
        connected_at=device.seen_at,
    )


def _pool_info(runner: RunnerBody) -> RunnerInfo:
    capabilities = RunnerCapabilities(runner.agent_version, runner.slots, list(runner.job_types), labels=runner.labels)
    capabilities = _with_container(capabilities, connected_support(runner))
    return RunnerInfo(runner.runner_id, runner.runner_id, None, _connection_state(runner), runner.running, capabilities)


def _connection_state(runner: RunnerBody) -> str:
    if runner.required_version is not None:
        return "outdated"
    return "draining" if runner.draining else "connected"


def _stored_capabilities(stored: Mapping[str, Any] | None) -> RunnerCapabilities | None:
    support = stored_support(stored)
    if support is None:
        return None  # The device has never connected, or another version of Rota stored them.
    reported = msgspec.convert(stored, Capabilities)
    capabilities = RunnerCapabilities(
        version=reported.agent_version,
        slots=reported.slots,
        job_types=list(reported.job_types),
        platform=f"{reported.os}/{reported.arch}",
        ffmpeg_version=reported.ffmpeg_version,
        sandbox=list(reported.isolation),
        labels=reported.labels,
    )
    return _with_container(capabilities, support)


def _with_container(capabilities: RunnerCapabilities, support: ContainerSupport) -> RunnerCapabilities:
    obstacle = support.obstacle()
    return msgspec.structs.replace(
        capabilities,
        container=support.runtime,
        container_mode=support.mode,
        image_digest=support.image_digest,
        workspaces=obstacle is None,
        workspace_refusal=None if obstacle is None else obstacle.words,
    )
