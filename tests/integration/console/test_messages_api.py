"""Messages through the admin API and the pages."""

import pytest

import rota
from tests.integration.console.history import OTHER, OWN, PRIVATE
from tests.integration.console.running_worker import WAIT_S, working
from tests.integration.console.sites import MARKUP
from tests.integration.console.workflows import suspended_at

pytestmark = pytest.mark.ci


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)

    @app.job
    async def chat(ctx):
        return await ctx.receive("turn", "chat", type=list[str])

    return app


async def test_a_message_is_sent_once_and_only_its_owners_see_it(site):
    app, client = site.app, await site.client("operator", tenant=OWN)
    job = await app.enqueue("chat", tenant=OWN)

    async def send(sender=client, **body):
        return await sender.post(f"/api/jobs/{job.id}/messages", json=body)

    assert [(await send(name=MARKUP, value=PRIVATE, key="k")).json()["sent"] for _ in range(2)] == [True, False]
    assert (await send(name="chat", value=5)).json()["sent"] is True
    assert (await send(name="chat")).status_code == (await send(name="chat", value=1, key="")).status_code == 400
    assert (await send(await site.client("operator", tenant=OTHER), name="chat", value=[])).status_code == 404
    assert (await send(await site.client("viewer"), name="chat", value=[])).status_code == 403
    async with working(app):
        await suspended_at(app, job, "turn")
    steps = (await client.get(f"/api/jobs/{job.id}/steps")).json()
    assert [(one["name"], one["value"]) for one in steps["messages"]] == [(MARKUP, PRIVATE)]
    assert [(one["topic"], one["tries"]) for one in steps["steps"]] == [("chat", 1)]
    page = (await client.get(f"/jobs/{job.id}")).text
    assert all(text in page for text in ("Unread messages", "Send a message", "1 rejected", PRIVATE))
    assert MARKUP not in page
    restricted = await site.client("viewer", payloads=False)
    for path in (f"/jobs/{job.id}", f"/api/jobs/{job.id}/steps"):
        assert PRIVATE not in (await restricted.get(path)).raise_for_status().text

    await send(name="chat", value=[PRIVATE])
    async with working(app):
        assert await app.result(job, timeout_s=WAIT_S) == [PRIVATE]
    assert (await send(name="chat", value=[])).status_code == 409
    assert (await client.get(f"/api/jobs/{job.id}/steps")).json()["unread"] == 1
    assert "Unread messages" in (await client.get(f"/jobs/{job.id}")).text
    audit = (await (await site.client()).get("/api/audit")).text
    assert '"send_message"' in audit and PRIVATE not in audit
