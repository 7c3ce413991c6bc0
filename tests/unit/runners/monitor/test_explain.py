"""The explanations of `rota jobs why` for runner jobs."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from rota.queue.admin.tenant_view import for_tenant
from rota.queue.job import JobRow, State
from rota.queue.monitor.facts import PauseFacts
from rota.runners.gateway.api import RunnerBody
from rota.runners.monitor.explain import Explanation, GatewayStatus, RunnerFacts, explain_runner
from rota.runners.records import DESKTOP, POOL, RunnerJob
from tests.unit.runners.monitor.samples import (
    BUBBLEWRAP,
    DESKTOP_RUNNER,
    ID,
    NOW,
    OTHER_IMAGE,
    OURS,
    PODMAN,
    POOL_RUNNER,
    THEIRS,
    WORKSPACE,
    changed,
    facts_with,
)


def explained(facts: RunnerFacts, *, state: str = "queued", target: str = POOL, **more: Any) -> Explanation:
    leased = state == "leased"
    row = JobRow(
        id=ID,
        kind="video.compile",
        tenant="acme",
        priority=0,
        state=State(state),
        place=target,
        tries=1,
        max_tries=2,
        run_after=NOW,
        created_at=NOW - timedelta(seconds=60),
        started_at=NOW - timedelta(seconds=30),
        finished_at=NOW,
        heartbeat_at=NOW,
        lease_until=more.pop("lease_until", NOW + timedelta(seconds=31)) if leased else None,
        lease_epoch=3,
        leased_by="runner:pool:vm-1",
        dedupe_key=None,
        dedupe_scope=None,
        last_error="it broke",
        progress=None,
        cancel_asked_at=more.pop("cancel_asked_at", None),
        now=NOW,
    )
    values = {
        "id": ID,
        "target": target,
        "org_id": "acme",
        "job_type": "video.compile",
        "spec": {},
        "state": state,
        "priority": 0,
        "epoch": 3,
        "lease_until": row.lease_until,
        "tries": 1,
        "max_tries": 2,
        "error": None,
        "result": None,
        "progress": None,
        "created_at": NOW,
        "started_at": NOW,
        "finished_at": None,
        "cancel_asked_at": None,
        "idempotency_key": "k",
        "execution_id": "e",
        "runtime_digest": None,
        "fontset_version": "2025.1",
        "output_bytes_max": 10**9,
        "timeout_s": 60,
        "idle_s": 60,
        "one_shot": False,
        "runner_id": "pool:vm-1",
        "gateway_instance": "gateway-1",
        "session_id": ID,
        "accepted_at": NOW,
        "cancel_reason": None,
        "failure_class": None,
        "failure_code": None,
        "failure_retryable": None,
        "claimed_class": None,
    } | more
    return explain_runner(row, RunnerJob(**values), facts)  # type: ignore[arg-type]


def codes(facts: RunnerFacts, **more: Any) -> list[str]:
    return [blocker.code for blocker in explained(facts, **more).gates]


@pytest.mark.parametrize(
    ("runners", "code", "words"),
    [
        ((), "no_runner", "No pool runner is connected."),
        ((DESKTOP_RUNNER,), "no_runner", "No pool runner is connected."),
        ((changed(POOL_RUNNER, fontset_version="2024.9"),), "no_fit", "pool:vm-1 has no font set 2025.1 or later"),
        ((changed(POOL_RUNNER, job_types=("video.analyze.extract",)),), "no_fit", "has no job type video.compile"),
        ((changed(POOL_RUNNER, max_output_bytes=5),), "no_fit", "has no outputs of 1,000,000,000 bytes"),
        ((changed(POOL_RUNNER, draining=True, available=False),), "draining", "is draining"),
        ((changed(POOL_RUNNER, free_slots=0, running=2), changed(POOL_RUNNER, draining=True)),
         "slots_full", "2 of 2 slots"),
        ((changed(POOL_RUNNER, required_version="2"),), "outdated", "pool:vm-1 has version 1.0 and needs 2"),
        ((changed(POOL_RUNNER, required_version="2"), POOL_RUNNER), "free", "a suitable runner is free"),
        ((POOL_RUNNER,), "free", "a suitable runner is free"),
    ],
)  # fmt: skip
def test_the_connected_runners_decide_the_blocker(runners: tuple[RunnerBody, ...], code: str, words: str) -> None:
    (blocker,) = explained(facts_with(*runners)).gates
    assert blocker.code == code and words in " ".join((blocker.words, *blocker.details))


def test_a_job_of_an_organisation_waits_for_its_own_devices() -> None:
    assert codes(facts_with(POOL_RUNNER), target=DESKTOP) == ["no_runner"]
    assert codes(facts_with(changed(DESKTOP_RUNNER, org_id="other")), target=DESKTOP) == ["no_runner"]
    assert codes(facts_with(DESKTOP_RUNNER), target=DESKTOP) == ["free"]
    assert "organisation acme" in explained(facts_with(POOL_RUNNER), target=DESKTOP).gates[0].words


def test_blockers_from_the_database_are_listed_too() -> None:
    held = replace(
        facts_with(),
        disabled_s=120.0,
        disabled_reason="unpaid",
        held=4,
        cap=4,
        ahead=7,
        pauses=[PauseFacts("tenant", "acme", None, "ada", 60.0, None)],
    )
    explanation = explained(held)
    assert [blocker.code for blocker in explanation.gates] == [
        "paused",
        "organisation_disabled",
        "org_cap",
        "no_runner",
    ]
    assert "unpaid" in explanation.gates[1].words and explanation.gates[1].opens == "rota runner enable acme"
    assert (
        "4 of its 4 slots" in explanation.gates[2].words
        and explanation.line is not None
        and explanation.line.startswith("7 jobs")
    )
    assert codes(replace(facts_with(DESKTOP_RUNNER), held=4, cap=4), target=DESKTOP) == [
        "free"
    ]  # the cap applies only to the pool
    assert codes(replace(facts_with(POOL_RUNNER), declined={"pool:vm-1": 12.0})) == ["declined"]
    assert codes(replace(facts_with(POOL_RUNNER), declined={"pool:vm-2": 12.0})) == ["free"]


def test_unknown_runners_are_reported_as_unknown() -> None:
    assert codes(RunnerFacts()) == ["no_gateway"]
    quiet = RunnerFacts(gateways=[GatewayStatus("gateway-1", "http://g1")])
    assert codes(quiet) == ["unknown", "not_asked"]
    broken = RunnerFacts(
        gateways=[GatewayStatus("g", "http://g1", error="refused"), *facts_with().gateways], asked=True
    )
    assert codes(broken) == ["unknown", "gateway_silent"]
    assert explained(broken).gates[1].details == ["http://g1: refused"]


def test_a_leased_job_shows_its_runner_and_lease() -> None:
    (blocker,) = explained(facts_with(POOL_RUNNER), state="leased").gates
    assert blocker.code == "running" and blocker.words == "It runs on pool:vm-1."
    assert any("12:00:31 UTC, 31 s" in line for line in blocker.details) and "gateway gateway-1" in blocker.details[0]
    (blocker,) = explained(facts_with(POOL_RUNNER), state="leased", accepted_at=None, cancel_asked_at=NOW).gates
    assert blocker.code == "assigned" and any("Cancellation" in line for line in blocker.details)
    (blocker,) = explained(facts_with(), state="leased").gates
    assert any("not connected" in line for line in blocker.details)
    late = NOW - timedelta(seconds=5)
    (blocker,) = explained(facts_with(), state="leased", lease_until=late).gates
    assert blocker.code == "overdue" and "10 s" in (blocker.opens or "")
    (blocker,) = explained(RunnerFacts(), state="leased", lease_until=late).gates
    assert "rota gateway" in (blocker.opens or "")


def test_a_failed_job_shows_its_failure_class() -> None:
    how = {"failure_class": "runner", "failure_code": "verification_failed", "claimed_class": "platform"}
    (blocker,) = explained(facts_with(), state="failed", **how).gates
    assert blocker.details[-1] == "Class runner, code verification_failed; the runner claimed platform."
    (blocker,) = explained(facts_with(), state="done").gates
    assert blocker.code == "done"


def workspace(facts):
    return explained(facts, job_type=WORKSPACE, runtime_digest=OURS)


@pytest.mark.parametrize(
    ("runner", "code", "text"),
    [
        (PODMAN, "free", "Nothing blocks it"),
        (POOL_RUNNER, "no_container", "rota runner build-image"),
        (BUBBLEWRAP, "bubblewrap_refused", "ROTA_GATEWAY_ALLOW_BUBBLEWRAP"),
        (changed(BUBBLEWRAP, container="lxc"), "no_workspaces", "does not offer workspaces"),
        (OTHER_IMAGE, "image_differs", f"pool:vm-2 has {THEIRS}"),
        (changed(PODMAN, max_output_bytes=5), "no_fit", "has no outputs of"),
    ],
)
def test_a_queued_workspace_names_what_the_runner_lacks(runner, code, text):
    (gate,) = workspace(facts_with(runner)).gates
    assert gate.code == code and text in repr(gate)


def test_each_cause_is_named_and_a_tenant_learns_no_runner_names():
    explanation = workspace(facts_with(POOL_RUNNER, OTHER_IMAGE))
    assert [gate.words for gate in for_tenant(explanation).gates] == [
        "A connected pool runner has no container runtime.",
        "A connected pool runner has another runtime image than the job requires.",
    ]
    assert "vm-" in repr(explanation) and "vm-" not in repr(for_tenant(explanation))
