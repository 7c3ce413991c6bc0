"""The response bodies of the gateway's HTTP API."""

from datetime import datetime, timedelta, timezone

import msgspec
import pytest

from rota.runners import records
from rota.runners.gateway import responses
from rota.runners.gateway.core.events import Identity
from rota.runners.gateway.core.state import GatewayStats, RunnerView
from rota.runners.records import Depth, DisabledOrg, RestingRunner
from tests.unit.runners.gateway.core.harness import CAPABILITIES, DESKTOP, POOL
from tests.unit.runners.samples import runner_job


def test_scaling_counts_only_pool_jobs() -> None:
    depths = [Depth(records.POOL, "a", "queued", 2), Depth(records.POOL, "b", "leased", 3)]
    depths.append(Depth(records.DESKTOP, "a", "queued", 9))
    found = responses.scaling(depths, GatewayStats(connected_cloud_pool=1), buffer=4)
    assert (found.desired_cloud_pool_slots, found.queued, found.running) == (9, 2, 3)
    assert len(msgspec.to_builtins(found)) == 10


@pytest.mark.parametrize(("queued", "desired"), [(0, 0), (1, 3)])
def test_the_unused_slots_of_resting_pool_runners_are_desired_again_while_there_is_work(queued, desired):
    resting = [RestingRunner("pool:bad", "CloudPool", 2), RestingRunner("desktop", "OrgRunner", 4)]
    depths = [Depth("CloudPool", "video.compile", "queued", queued)]
    assert responses.scaling(depths, GatewayStats(), buffer=0, resting=resting).desired_cloud_pool_slots == desired


NOON_IN_PARIS = datetime(2026, 1, 2, 12, tzinfo=timezone(timedelta(hours=1)))


def test_the_demand_is_listed_for_each_set_of_required_labels():
    depths = [
        Depth("CloudPool", "a", "queued", 1, ("gpu",)),
        Depth("CloudPool", "b", "queued", 2, ("gpu",)),
        Depth("CloudPool", "a", "leased", 4, ("eu", "gpu")),
        Depth("CloudPool", "a", "queued", 8),
        Depth("OrgRunner", "a", "queued", 16, ("gpu",)),
    ]
    found = responses.scaling(depths, GatewayStats(), buffer=0).by_labels
    assert [(one.labels, one.queued, one.running) for one in found] == [(("eu", "gpu"), 0, 4), (("gpu",), 3, 0)]


@pytest.mark.parametrize(
    ("state", "has_error"), [("failed", True), ("expired", True), ("cancelled", False), ("queued", False)]
)
def test_only_a_failed_or_expired_job_has_an_error(state, has_error):
    job = runner_job(state=state, error="It broke.", failure_class="runner", rerun=False)
    error = responses.job_body(job).error
    assert (error is not None) is has_error
    if has_error:
        assert (error.failure_class, error.message, error.rerun) == ("runner", "It broke.", None)


def test_a_job_reports_a_requested_cancel_and_the_origin_of_its_result():
    plain = responses.job_body(runner_job())
    assert (plain.cancel_requested, plain.from_runner) == (False, False)
    body = responses.job_body(runner_job(state="done", cancel_asked_at=NOON_IN_PARIS, result={}))
    assert (body.cancel_requested, body.from_runner) == (True, True)


def test_times_are_given_in_utc():
    body = responses.job_body(runner_job(created_at=NOON_IN_PARIS, started_at=NOON_IN_PARIS))
    assert (body.created_at.hour, body.started_at.hour, body.finished_at) == (11, 11, None)


def test_an_organisation_is_enabled_unless_it_has_a_record():
    assert not responses.organisation("acme", None).disabled
    body = responses.organisation("acme", DisabledOrg("acme", NOON_IN_PARIS, "unpaid"))
    assert (body.disabled, body.disabled_at.hour, body.reason) == (True, 11, "unpaid")


@pytest.mark.parametrize(
    ("org_id", "job_types", "listed"),
    [
        (None, [], ["worker-1", "device-1", "device-2"]),
        ("org-1", ["video.compile"], ["worker-1", "device-1"]),
        (None, ["video.compile", "video.analyze.extract"], []),
    ],
)
def test_runners_are_filtered_by_organisation_and_by_all_wanted_job_types(org_id, job_types, listed):
    identities = (POOL, DESKTOP, Identity("device-2", "Desktop", "org-2"))
    views = [RunnerView(identity, CAPABILITIES, 1, 0, draining=False, available=True) for identity in identities]
    assert [body.runner_id for body in responses.runner_bodies(views, org_id=org_id, job_types=job_types)] == listed
