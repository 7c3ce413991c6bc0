"""Connected runners for the tests of explanations and checks."""

from datetime import UTC, datetime
from typing import Any
from uuid import UUID

import msgspec

from rota.model.ids import JobId
from rota.runners.gateway.api import RunnerBody
from rota.runners.monitor.explain import GatewayStatus, RunnerFacts

NOW = datetime(2026, 5, 4, 12, 0, tzinfo=UTC)
ID = JobId(UUID("0197c7a0-0000-7000-8000-0000000000a1"))
POOL_RUNNER = RunnerBody(
    runner_id="pool:vm-1",
    kind="CloudPool",
    org_id=None,
    agent_version="1.0",
    job_types=("video.compile",),
    slots=2,
    free_slots=1,
    running=1,
    draining=False,
    available=True,
    fontset_version="2025.1",
    max_output_bytes=10**12,
)
DESKTOP_RUNNER = RunnerBody(
    runner_id="desk-1",
    kind="Desktop",
    org_id="acme",
    agent_version="1.0",
    job_types=("video.compile",),
    slots=1,
    free_slots=1,
    running=0,
    draining=False,
    available=True,
    fontset_version="2025.1",
    max_output_bytes=10**12,
)


def changed(runner: RunnerBody, **values: Any) -> RunnerBody:
    return msgspec.structs.replace(runner, **values)


def facts_with(*runners: RunnerBody) -> RunnerFacts:
    return RunnerFacts(gateways=[GatewayStatus("gateway-1", "http://g1", runners)], asked=True)


WORKSPACE = "remotion.workspace-session"
OURS, THEIRS = "sha256:" + "a" * 64, "sha256:" + "b" * 64
PODMAN = changed(POOL_RUNNER, container="podman", job_types=(WORKSPACE,), runtime_image_digest=OURS)
BUBBLEWRAP = changed(POOL_RUNNER, container="bubblewrap", workspace_refusal="refused", runtime_image_digest=OURS)
OTHER_IMAGE = changed(PODMAN, runner_id="pool:vm-2", runtime_image_digest=THEIRS)
