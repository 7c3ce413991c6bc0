"""The search by error text, and the different messages of an error group."""

import html
import re

import rota
from rota.queue.job import State
from rota.testing import drain
from tests.integration.console.sites import eventually, serving, text_of
from tests.integration.console.test_errors import GROUP, fail


async def found(client, **query):
    return [job["id"] for job in (await client.get("/api/jobs", params=query)).json()["jobs"]]


async def ended(client, bulk):
    async def report():
        current = (await client.get(f"/api/bulk-actions/{bulk['id']}")).json()
        return current if current["ended_at"] else None

    return await eventually(report)


async def test_the_jobs_of_one_message_are_retried_without_the_others(site):
    # The first message is a part of the second, and has a line break, which a form would change.
    short = [await fail(site, error="Gateway:\nstatus 50") for _ in range(3)]
    other = await fail(site, error="Gateway:\nstatus 503")
    client = await site.client("operator")
    assert await found(client, error="STATUS 503") == [str(other)]
    assert len(await found(client, error="status 50")) == 4
    assert (await client.get(f"/api/errors/{GROUP}")).json()["messages"]["counts"] == [
        {"message": "Gateway: status 50", "jobs": 3, "failed_jobs": 3},
        {"message": "Gateway: status 503", "jobs": 1, "failed_jobs": 1},
    ]
    assert "Latest: Gateway" in text_of(await client.get("/errors"))

    page = (await client.get(f"/errors/{GROUP}")).text
    assert "503" not in re.search(r'<div class="heading">.*?</div>', page, re.DOTALL)[0]
    link = html.unescape(re.search(r'/bulk-actions/new\?([^"]*message=[^"]*)', page)[1])
    assert (await client.get(f"/api/bulk-actions/preview?{link}")).json()["count"] == 3
    wanted = {"action": "retry", "state": ["failed"], "error": "gateway", "message": "Gateway: status 50"}
    bulk = (await client.post("/api/bulk-actions", json=wanted)).json()
    assert (bulk["filter"]["error"], bulk["filter"]["message"]) == ("gateway", "Gateway: status 50")
    await ended(client, bulk)
    answers = await (await site.app._store()).results([*short, other])
    assert [answers[job_id].state for job_id in (*short, other)] == [State.QUEUED] * 3 + [State.FAILED]
    assert (await client.post("/api/bulk-actions", json={"action": "delete", "error": " "})).status_code == 400


async def test_a_tenant_cannot_test_the_errors_of_others(site):
    own = await fail(site, tenant="acme", error="card 1")
    for tenant in ("rival", None):
        await fail(site, tenant=tenant, error="card 2")
    client = await site.client("viewer", tenant="acme", payloads=False)
    assert await found(client, error="card") == [str(own)]
    assert await found(client, message="card 2") == []
    counts = (await client.get(f"/api/errors/{GROUP}")).json()["messages"]["counts"]
    assert [one["message"] for one in counts] == ["card 1"]


async def test_a_large_group_says_that_only_its_newest_jobs_are_counted(site, monkeypatch):
    monkeypatch.setattr("rota.queue.monitor.io.error_groups.MESSAGE_JOBS_MAX", 1)
    for error in ("old", "new"):
        await fail(site, error=error)
    assert "There may be other messages" in text_of(await (await site.client()).get(f"/errors/{GROUP}"))


async def test_no_search_or_group_reveals_a_hidden_value(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, console_hidden_fields=["pin"]))

    @app.task(max_tries=1)
    async def unlock(pin: str) -> None:
        raise ValueError(f"The pin {pin} is wrong")

    async with serving(app) as site:
        for pin in ("zz1secret", "zz2secret"):
            await app.enqueue("unlock", {"pin": pin})
        await drain(app)
        client = await site.client("operator")
        (group,) = (await client.get("/api/errors?q=is+wrong")).json()["groups"]
        path = f"/errors/{group['fingerprint']}"
        for seen in ("/errors", "/api/errors", path, f"/api{path}"):
            assert "1secret" not in (text := (await client.get(seen)).text) and "2secret" not in text
        assert (await client.get("/api/errors?q=zz")).json()["groups"] == []

        (message,) = (await client.get(f"/api{path}")).json()["messages"]["counts"]
        for query, count in (({"error": "zz1"}, 0), ({"message": message["message"]}, 2)):
            assert len(await found(client, **query)) == count
            assert (await client.get("/bulk-actions/new", params={"action": "retry", **query})).status_code == 200
            bulk = (
                await client.post("/api/bulk-actions", json={"action": "retry", "state": ["failed"], **query})
            ).json()
            report = await ended(client, bulk)
            assert report["total"] == sum(one["jobs"] for one in report["outcomes"]) == count
