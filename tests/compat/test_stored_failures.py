"""A workflow that has failed on one release is retried by the same plan on another."""

import signal

import pytest

from bench.upgrade.deployment import LAST_RELEASE
from tests.compat.deployment import CURRENT, each_release, upgrade, use_release
from tests.integration.steps import test_manual_retries as trips
from tests.integration.steps.test_reruns import SHOP, effects, pages, retry

pytestmark = pytest.mark.ci


def switch(site, worker, release):
    """Replaces the worker and the commands of a site by those of another release, on this checkout's schema."""
    worker.signal(signal.SIGTERM)
    worker.status()
    upgrade(site)
    use_release(site, release)
    site.worker()


@each_release(since="0.2.0")
def test_a_trip_that_a_release_has_undone_needs_a_choice(site_of, release):
    site = site_of(release)
    switch(site, trips.fail(site, trips.TRIPS), CURRENT)
    trips.assert_the_trips_need_a_choice(site)


@pytest.mark.parametrize(
    ("failing", "retrying"), [("0.6.0", CURRENT), (LAST_RELEASE, CURRENT), (CURRENT, LAST_RELEASE)]
)
def test_a_retry_keeps_the_progress_and_the_failed_step(site_of, failing, retrying):
    site = site_of(failing)
    site.write(SHOP)
    site.run("for one in copy_in_loop, quoted_failure, own_failure: one.enqueue()")
    worker = site.worker()
    assert site.outcomes() == [("failed", None)] * 3
    (site.folder / "repaired").touch()
    switch(site, worker, retrying)

    jobs = dict(site.sql("SELECT kind, id::text FROM rota.jobs"))
    outcomes = [retry(site, jobs[task])["outcome"] for task in ("copy_in_loop", "quoted_failure", "own_failure")]
    assert outcomes == ["queued", "needs_choice", "queued"]
    retry(site, jobs["quoted_failure"], "--keep-steps")
    assert site.outcomes() == [("done", None)] * 3
    assert effects(site, "copy_in_loop") == ["truncate", *pages(1, 2, 3, 4, 5)]
