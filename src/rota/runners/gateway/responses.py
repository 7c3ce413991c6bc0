"""Builds the response bodies of the gateway's HTTP API from stored records and from the state of this replica."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import asdict
from datetime import UTC, datetime

from rota.runners import records
from rota.runners.gateway.api import (
    Credits,
    Failure,
    JobBody,
    LabelledDemand,
    Organisation,
    Rotated,
    RunnerBody,
    Scaling,
)
from rota.runners.gateway.core.state import GatewayStats, RunnerView
from rota.runners.gateway.usage import credits_of
from rota.runners.records import Depth, DisabledOrg, RunnerJob


def job_body(job: RunnerJob) -> JobBody:
    """Converts a job to its response body."""
    failed = job.state in ("failed", "expired")
    failure = Failure(
        failure_class=job.failure_class,
        code=job.failure_code,
        message=job.error,
        retryable=job.failure_retryable,
        claimed_class=job.claimed_class,
        rerun=job.rerun or None,
    )
    return JobBody(
        job_id=job.id,
        state=job.protocol_state,
        target=job.target,
        org_id=job.org_id,
        job_type=job.job_type,
        execution_id=job.execution_id,
        idempotency_key=job.idempotency_key,
        priority=job.priority,
        attempt=job.tries,
        lease_epoch=job.epoch,
        created_at=_utc(job.created_at),
        started_at=_utc_or_none(job.started_at),
        accepted_at=_utc_or_none(job.accepted_at),
        finished_at=_utc_or_none(job.finished_at),
        session_id=job.session_id,
        runner_id=job.runner_id,
        gateway_instance=job.gateway_instance,
        cancel_requested=job.cancel_asked_at is not None,
        error=failure if failed else None,
        progress=job.progress,
        result=job.result,
        from_runner=job.result is not None,
        credits=Credits(**asdict(credits_of(job))),
    )


def organisation(org_id: str, disabled: DisabledOrg | None) -> Organisation:
    """Returns the response body for an organisation."""
    if disabled is None:
        return Organisation(org_id=org_id, disabled=False)
    return Organisation(org_id=org_id, disabled=True, disabled_at=_utc(disabled.disabled_at), reason=disabled.reason)


def rotated(device_id: str, until: datetime | None) -> Rotated:
    """Returns the response body for a key rotation."""
    return Rotated(device_id=device_id, previous_until=_utc_or_none(until))


def runner_bodies(
    views: Iterable[RunnerView], *, org_id: str | None, job_types: Iterable[str]
) -> tuple[RunnerBody, ...]:
    """Returns the runners that support all of `job_types` and can serve `org_id` (any organisation if None)."""
    wanted = set(job_types)
    return tuple(
        RunnerBody(
            runner_id=view.identity.runner_id,
            kind=view.identity.kind,
            org_id=view.identity.org_id,
            agent_version=view.capabilities.agent_version,
            job_types=view.capabilities.job_types,
            slots=view.capabilities.slots,
            free_slots=view.free,
            running=view.running,
            draining=view.draining,
            available=view.available,
            container=view.capabilities.container,
            fontset_version=view.capabilities.fontset_version,
            max_output_bytes=view.capabilities.max_output_bytes,
            runtime_image_digest=view.capabilities.runtime_image_digest,
            workspace_refusal=view.workspace_refusal,
            container_mode=view.capabilities.container_mode,
            templates=view.capabilities.templates,
            labels=view.capabilities.labels,
            required_version=view.required_version,
        )
        for view in views
        if wanted <= set(view.capabilities.job_types) and (org_id is None or view.identity.org_id in (None, org_id))
    )


def scaling(
    depths: Iterable[Depth], stats: GatewayStats, *, buffer: int, resting: Iterable[records.RestingRunner] = ()
) -> Scaling:
    """Returns the autoscaling figures. The desired slots are the pool's queued and running jobs plus `buffer`.

    An autoscaler takes the unused slots of a resting runner for capacity. They are added, unless no slot is needed.
    """
    pool = [depth for depth in depths if depth.target == records.POOL]
    queued = sum(depth.jobs for depth in pool if depth.state == "queued")
    running = sum(depth.jobs for depth in pool if depth.state == "leased")
    desired = queued + running + buffer
    if desired:
        desired += sum(runner.free_slots for runner in resting if runner.target == records.POOL)
    counts = Counter[tuple[tuple[str, ...], str]]()
    for depth in pool:
        counts[depth.labels, depth.state] += depth.jobs
    by_labels = tuple(
        LabelledDemand(labels=labels, queued=counts[labels, "queued"], running=counts[labels, "leased"])
        for labels in sorted({depth.labels for depth in pool if depth.labels})
    )
    return Scaling(
        desired_cloud_pool_slots=desired,
        queued=queued,
        running=running,
        buffer=buffer,
        connected_cloud_pool=stats.connected_cloud_pool,
        available_cloud_pool=stats.available_cloud_pool,
        free_slots_cloud_pool=stats.free_slots_cloud_pool,
        free_slots_org_runner=stats.free_slots_org_runner,
        runners_without_job_types=stats.runners_without_job_types,
        draining_runners=stats.draining_runners,
        by_labels=by_labels,
    )


def _utc(at: datetime) -> datetime:
    return at.astimezone(UTC)


def _utc_or_none(at: datetime | None) -> datetime | None:
    return None if at is None else _utc(at)
