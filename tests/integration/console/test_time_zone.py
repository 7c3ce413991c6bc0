"""Pages show and read times in the browser's time zone, and the API stays in UTC."""

from datetime import UTC, datetime

import pytest

from tests.integration.console.browser import expect
from tests.integration.console.sites import check_page, text_of

ENQUEUED = datetime(2026, 7, 1, 12, tzinfo=UTC)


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
