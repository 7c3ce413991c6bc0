"""The buttons that stand for the commands of `rota jobs why` and `rota doctor`."""

import html
import re

import pytest

from rota.queue.steps import NEVER
from tests.integration.console.running_worker import working
from tests.integration.console.sites import MARKUP, text_of
from tests.integration.console.test_start_conditions import blocked
from tests.integration.console.workflows import Studio, suspended_at
from tests.integration.queue.admin.seeding import query, state_of


@pytest.fixture
def app(migrated_dsn):
    return Studio(dsn=migrated_dsn).app


async def submit(client, page, label):
    """Submits the form of the button with this label."""
    (form,) = [one for one in page.text.split("<form") if f">{label}</button>" in one]
    fields = re.findall(r'name="(\w+)" value="([^"]*)"', form.partition("</form>")[0])
    data = {name: html.unescape(value) for name, value in fields}
    return await client.post(re.search(r"/actions/\w+", form)[0], data=data)


async def press(client, path, label):
    """Presses a button, which must then be gone."""
    assert (await submit(client, await client.get(path), label)).status_code == 303
    assert f">{label}</button>" not in (await client.get(path)).text


async def test_only_an_operator_gets_buttons_and_only_the_api_has_commands(app, site):
    failed, behind = await blocked(app)
    operator, viewer = await site.client("operator"), await site.client("viewer")
    for path, api in (("/", "/api/doctor"), (f"/jobs/{behind}", f"/api/jobs/{behind}/why")):
        assert "Open that job Retry failed job Skip failed job" in text_of(await operator.get(path))
        assert not re.search("rota jobs|/actions/", (await viewer.get(path)).text)
        assert f"rota jobs skip {failed}" in (await viewer.get(api)).text
    await press(operator, f"/jobs/{behind}", "Retry failed job")
    assert await state_of(app, failed) == "queued"
    job = await app.enqueue("post", tenant=MARKUP)
    for pause in ({"everything": True}, {"tenant": MARKUP}):
        await app.pause(**pause)
        link = re.search(r'href="[^"]*(/pause\?[^"]*)">Resume…', (await operator.get(f"/jobs/{job.id}")).text)
        await press(operator, html.unescape(link[1]), "Resume")


@pytest.mark.ci
async def test_a_waiting_job_is_woken_continued_or_cancelled(app, site):
    async with working(app):
        sleeping, waiting = await app.enqueue("long", {"steps": 0}), await app.enqueue("review", {})
        await suspended_at(app, sleeping, "cool-off")
        await suspended_at(app, waiting, "approval")
    operator = await site.client("operator")
    await press(operator, f"/jobs/{sleeping.id}", "Wake now")
    await query(app, "UPDATE rota.open_jobs SET run_after = $1", NEVER)
    await press(operator, f"/jobs/{sleeping.id}", "Continue now")
    await query(app, "UPDATE rota.steps SET started_at = now() - interval '100 days'")
    plan = await submit(operator, await operator.get("/"), "Cancel that job…")
    assert (await submit(operator, plan, "Cancel 1 job")).status_code == 303
    assert await state_of(app, waiting.id) == "cancelled"
