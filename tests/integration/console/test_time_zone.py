"""Pages show and read times in the browser's time zone, and the API stays in UTC."""

import html
import re
from datetime import UTC, datetime, timedelta

import pytest

from tests.claims import AS_WORKER
from tests.integration.console.browser import ZONE, expect
from tests.integration.console.routes import GET_PATHS
from tests.integration.console.sites import check_page, text_of

ENQUEUED = datetime(2026, 7, 1, 12, tzinfo=UTC)
TIME_IN_UTC = re.compile(r".{0,60}\d\d:\d\d(?:\.\d+)?(?: UTC(?![+-])|Z|\+00:?00)")


@pytest.fixture
async def job_id(site):
    job = await site.app.enqueue("report", {})
    await (await site.app._database()).fetch("UPDATE rota.open_jobs SET created_at = $1", ENQUEUED)
    return job.id


@pytest.mark.ci
async def test_the_first_page_of_a_browser_is_in_its_zone(site, job_id):
    page = await site.page("/jobs", timezone_id="Asia/Kolkata")
    await expect(page.locator("html")).not_to_have_attribute("data-zone", "UTC")
    await page.goto(f"{site.url}/jobs/{job_id}")
    await expect(page.get_by_label("Timeline")).to_contain_text("2026-07-01 17:30:00 UTC+05:30")
    await check_page(page, "job-time-zone")


async def test_a_typed_time_is_in_the_viewers_zone_unless_it_names_its_own(site, job_id):
    client = await site.client()
    client.cookies.set("rota_zone", "America/New_York")
    for since, is_found in {
        "2026-07-01 07:59": True,
        "2026-07-01 08:01": False,
        "2026-07-01 11:59 UTC": True,
        "2026-07-01 UTC": True,
        "2026-07-01 17:29:00 UTC+05:30": True,
        "2026-07-01 17:31:00 UTC+05:30": False,
    }.items():
        page = await client.get("/jobs", params={"since": since})
        assert (page.status_code, f"/jobs/{job_id}" in page.text) == (200, is_found), since
    assert len((await client.get("/api/jobs", params={"since": "2026-07-01 08:01"})).json()["jobs"]) == 1
    for zone, shown in {"America/New_York": "America/New_York", "Mars/Olympus": "UTC", "Europe": "UTC"}.items():
        client.cookies.set("rota_zone", zone)
        assert f"Times in {shown}" in text_of(await client.get("/"))


async def test_no_page_shows_a_time_in_utc(site):
    database, tomorrow = await site.app._database(), datetime.now(UTC) + timedelta(days=1)
    later = await site.app.enqueue("report", {}, run_after=tomorrow, expires=tomorrow + timedelta(hours=1))
    running, done, cancelled = [await site.app.enqueue("mail", {}, run_after=tomorrow) for _ in range(3)]
    await site.app.cancel(cancelled.id)
    await site.app.cancel(done.id)
    await database.fetch("UPDATE rota.ended_jobs SET state = 'done' WHERE id = $1", done.id)
    await database.fetch(
        "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, tries = 1, leased_by = 'web:1', "
        f"started_at = now(), heartbeat_at = now(), lease_until = now() + '1 hour' WHERE id = $1 AND {AS_WORKER}",
        running.id,
    )
    await site.app.pause("report", for_s=3600)
    client = await site.client()
    assert TIME_IN_UTC.search(shown(await client.get("/"))), "a viewer in UTC has filled the caches"
    client.cookies.set("rota_zone", ZONE)
    paths = [path for path in GET_PATHS if "{" not in path and not path.startswith("/api")]
    paths += [f"/jobs/{job.id}" for job in (later, running, done, cancelled)]
    paths += [f"/jobs/{cancelled.id}/retry", "/?period=week", "/jobs?ended_since=2026-07-01T12:00:00Z"]
    assert {path: found for path in paths if (found := TIME_IN_UTC.findall(shown(await client.get(path))))} == {}
    assert "The lease lasts until" in shown(await client.get(f"/jobs/{running.id}"))
    assert TIME_IN_UTC.search((await client.get(f"/api/jobs/{later.id}/why")).text)


def shown(response):
    """Returns the text of a page, its tooltips, and its labels for screen readers."""
    labels = re.findall(r' (?:title|aria-label)="([^"]*)"', response.text)
    return html.unescape(" ".join([text_of(response), *labels]))
