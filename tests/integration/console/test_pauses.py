"""Pausing and resuming through the API, as the deployment and as a tenant."""

import pytest

from tests.integration.queue.admin.seeding import query

ACME = {"scope": "tenant", "name": "acme"}


async def paused(site):
    return [(pause.scope, pause.name) for pause in await site.app.pauses()]


async def test_an_operator_pauses_and_resumes_a_kind_a_tenant_and_everything(site):
    await site.app.enqueue("mail/eu")
    operator, viewer = await site.client("operator"), await site.client("viewer")
    for target in ({"scope": "kind", "name": "mail/eu"}, ACME, {"scope": "all"}):
        assert (await viewer.post("/api/pauses", json=target)).status_code == 403
        started = await operator.post("/api/pauses", json=target | {"note": "Déploiement"})
        assert started.json()["unknown_kind"] is False
        assert await paused(site) == [(target["scope"], target.get("name", ""))]
        (pause,) = (await viewer.get("/api/pauses")).json()["pauses"]
        assert (pause["note"], pause["paused_by"], pause["until"]) == ("Déploiement", "operator1", None)
        assert (await viewer.delete("/api/pauses", params=target)).status_code == 403
        for was_paused in (True, False):
            assert (await operator.delete("/api/pauses", params=target)).json()["was_paused"] is was_paused
    assert (await operator.post("/api/pauses", json={"scope": "kind", "name": "mial"})).json()["unknown_kind"]


async def test_a_pause_that_sql_has_extended_to_infinity_has_no_end(site):
    job, client = await site.app.enqueue("mail"), await site.client()
    await site.app.pause(everything=True)
    await query(site.app, "UPDATE rota.pauses SET until = 'infinity'")
    assert (await client.get("/api/pauses")).json()["pauses"][0]["until"] is None
    for path in ("/", f"/jobs/{job.id}"):
        assert "paused" in (await client.get(path)).raise_for_status().text
    assert (await client.delete("/api/pauses?scope=all")).json()["was_paused"]


async def test_a_tenant_pauses_only_itself(site):
    client = await site.client(tenant="acme")
    await site.app.pause(everything=True)
    for target in ({"scope": "kind", "name": "acme"}, {"scope": "tenant", "name": "globex"}, {"scope": "all"}):
        assert (await client.post("/api/pauses", json=target)).status_code == 403
        assert (await client.delete("/api/pauses", params=target)).status_code == 403
    for note in ("first", "second"):
        assert (await client.post("/api/pauses", json=ACME | {"note": note})).status_code == 200
    listed = (await client.get("/api/pauses")).json()["pauses"]
    assert [(pause["scope"], pause["own"], pause["note"]) for pause in listed] == [
        ("all", False, None),
        ("tenant", True, "second"),
    ]
    colleague = await site.client("operator", tenant="acme")
    assert (await colleague.delete("/api/pauses", params=ACME)).json()["was_paused"]
    assert await paused(site) == [("all", "")]


async def test_a_tenant_can_neither_end_nor_replace_the_deployments_pause(site):
    client = await site.client(tenant="acme")
    await client.post("/api/pauses", json=ACME)
    await site.app.pause(tenant="acme", note="unpaid")
    assert (await client.post("/api/pauses", json=ACME | {"for_s": 1})).status_code == 403
    assert (await client.delete("/api/pauses", params=ACME)).status_code == 403
    assert [(pause.note, pause.until) for pause in await site.app.pauses()] == [("unpaid", None)]
    page = (await client.get("/")).text
    assert "is paused" in page and "Resume" not in page and "unpaid" not in page

    await site.app.pause(tenant="acme", for_s=1e-6)
    assert (await client.post("/api/pauses", json=ACME)).status_code == 200, "the deployment's pause has run out"


@pytest.mark.parametrize("tenant", [None, "acme"])
async def test_an_invalid_pause_names_the_field_and_pauses_nothing(site, tenant):
    client = await site.client(tenant=tenant)
    for body, field in (
        ({}, "scope"),
        ({"scope": "kind"}, "name"),
        ({"scope": "all", "name": "mail"}, "name"),
        ({"scope": "tenant", "name": "a\0"}, "name"),
        (ACME | {"for_s": 0}, "for_s"),
        (ACME | {"for_s": 1e12}, "for_s"),
        (ACME | {"note": "x" * 501}, "note"),
    ):
        response = await client.post("/api/pauses", json=body)
        assert (response.status_code, response.json()["field"]) == (400, field)
    assert await paused(site) == []
