"""The operations and pages for jobs, over HTTP: filters, rights, tenants and bad input."""

import html
import json
import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

import rota
from rota.console.io.sections.jobs.bulk_actions import NewBulkAction
from rota.queue.admin.io import bulk_runner
from rota.queue.monitor.io import search
from tests.integration.console.sites import MARKUP, PREFIX, eventually, serving, text_of
from tests.integration.queue.admin.seeding import DECLARE, add, add_log, one, query, state_of, states


@dataclass
class Email:
    to: str
    copies: int = 1


@pytest.fixture
def app(migrated_dsn, monkeypatch):
    monkeypatch.setattr(bulk_runner, "POLL_S", 0.05)
    app = rota.App(dsn=migrated_dsn)

    @app.job(max_tries=7)
    async def send_email(ctx, email: Email): ...

    @app.every(seconds=3600)
    async def cleanup(ctx): ...

    return app


async def listed(client, **params):
    response = await client.get("/api/jobs", params=params)
    assert response.status_code == 200, response.text
    return [job["id"] for job in response.json()["jobs"]]


def texts(*ids):
    return [str(job_id) for job_id in ids]


async def finished(client, response):
    assert response.status_code == 200, response.text

    async def ended():
        bulk = (await client.get(f"/api/bulk-actions/{response.json()['id']}")).json()
        return bulk if bulk["state"] != "running" else None

    return await eventually(ended)


# The list


async def test_filters_select_jobs_as_people_write_them(site):
    app, client = site.app, await site.client("viewer")
    failed = await one(app, "failed", kind="mail", tenant="acme", payload={"order": {"id": 42}})
    running, scheduled = await one(app, "leased"), await one(app, "scheduled")
    child = await one(app, parent=failed)
    batch = await app.enqueue_batch([app.new("part")])
    fingerprint = (await client.get(f"/api/jobs/{failed}")).json()["runs"][0]["fingerprint"]
    await query(app, DECLARE)
    tomorrow = datetime.now(UTC) + timedelta(days=1)
    for params, expected in [
        ({"kind": ["mail", "leased"]}, [running, failed]),
        ({"state": "Running"}, [running]),
        ({"state": "queued", "due": "false"}, [scheduled]),
        ({"tenant": "acme", "since": "2 Hours ago", "until": f"{tomorrow:%Y-%m-%d %H:%M} UTC"}, [failed]),
        ({"since": tomorrow.isoformat().replace("+", " ")}, []),
        ({"until": "1h"}, []),
        ({"ended_since": "1h"}, [failed]),
        ({"payload": "order.id = 42"}, [failed]),
        ({"fingerprint": fingerprint.upper()}, [failed]),
        ({"parent": str(failed)}, [child]),
        ({"batch": str(batch.id)}, [batch.jobs[0].id]),
    ]:
        assert await listed(client, **params) == texts(*expected), params
        page = await client.get("/jobs", params=params)
        assert page.text.count('<tr id="job-') == len(expected), params


async def test_the_cursor_pages_through_all_jobs_while_new_ones_arrive(site):
    ids, client = await add(site.app, count=7), await site.client("viewer")
    seen, cursor = [], ""
    while cursor is not None:
        page = (await client.get("/api/jobs", params={"limit": 3, "cursor": cursor})).json()
        seen, cursor = seen + [job["id"] for job in page["jobs"]], page["next"]
        await one(site.app)
    assert seen == texts(*reversed(ids))


async def test_a_bounded_search_says_how_far_it_looked_and_goes_on(site, monkeypatch):
    monkeypatch.setattr(search, "EXAMINED_MAX", 60)
    needle, client = await one(site.app, payload={"id": 7}), await site.client()
    await add(site.app, count=100)
    await query(site.app, DECLARE)
    page = await client.get("/jobs", params={"payload": "id=7"})
    assert "No match so far" in page.text and "Searched 60 jobs back to 2" in text_of(page)
    further = re.search(r'href="([^"]+)" rel="next">Search further', page.text)[1]
    assert f"job-{needle}" in (await client.get(html.unescape(further).removeprefix(PREFIX))).text


async def test_bad_filters_name_their_field(site):
    client = await site.client()
    for field, value in [
        ("state", "sleeping"), ("since", "last spring"), ("since", "-5m"), ("until", "1e30"), ("until", "0001-01-01"),
        ("ended_since", "9" * 99), ("payload", "no equals sign"), ("payload", 'a="\\ud800"'), ("fingerprint", "xyz"),
        ("batch", "1"), ("kind", "a\0b"), ("tenant", "t" * 201), ("due", "maybe"),
    ]:  # fmt: skip
        for path, more in (("/api/jobs", {}), ("/api/bulk-actions/preview", {"action": "retry"})):
            response = await client.get(path, params={field: value, **more})
            assert (response.status_code, response.json()["field"]) == (400, field), (path, value)
        assert (await client.get("/jobs", params={field: value})).status_code == 400
    assert 'value="last spring"' in (await client.get("/jobs", params={"since": "last spring"})).text


async def test_going_to_a_job_by_a_pasted_id(site):
    own, twin = await add(site.app, count=2, tenant="acme")
    foreign = await one(site.app, tenant="globex")
    client = await site.client("viewer", tenant="acme")
    for text in (f" {own} ".upper(), f'"{own}"', str(own)[:18], f"{site.url}/jobs/{own}"):
        assert (await client.get("/jobs/find", params={"id": text})).headers["location"] == f"{PREFIX}/jobs/{own}"
    assert str(own)[:8] == str(twin)[:8]
    for text, status in ((str(own)[:8], 400), ("hello", 400), ("", 400), (str(foreign), 404)):
        assert (await client.get("/jobs/find", params={"id": text})).status_code == status


# One job


async def test_a_job_has_its_contents_runs_and_relatives(site):
    app, client = site.app, await site.client("operator")
    parent = await one(app, "failed", payload={"big": 2**70}, error="ValueError: no")
    child = await one(app, "done", parent=parent, result='{"ok": true}')
    await add_log(app, child, ["first", "second"])
    failed = (await client.get(f"/api/jobs/{parent}")).json()
    assert (failed["payload"], failed["actions"]) == ({"big": 2**70}, ["retry", "delete"])
    assert [(run["outcome"], run["error"]) for run in failed["runs"]] == [("failed", "ValueError: no")]
    assert failed["children"] == [{"id": str(child), "kind": "done", "state": "done"}]
    done = (await client.get(f"/api/jobs/{child}")).json()
    assert (done["result"], done["parent"]["id"], done["runs"][0]["outcome"]) == ({"ok": True}, str(parent), "done")
    log = (await client.get(f"/api/jobs/{child}/log", params={"limit": 1})).json()
    assert (log["lines"][0]["fields"], log["more"]) == ({"about": "second"}, True)


async def test_the_page_says_why_a_job_waits(site):
    client = await site.client("viewer")
    job_id = await one(site.app, kind="mail")
    await site.app.pause("mail", note="Provider outage")
    text = text_of(await client.get(f"/jobs/{job_id}"))
    assert "Provider outage" in text and "No worker is running." in text
    runner_job = (await query(site.app, "SELECT id FROM rota.enqueue('session', place => 'CloudPool')"))[0][0]
    assert (await client.get(f"/api/jobs/{runner_job}/why")).json()["gates"][0]["code"] == "place"


@pytest.mark.ci
async def test_large_values_and_long_logs_stay_off_the_page(site):
    app, client = site.app, await site.client()
    job_id = await one(app, "done", payload={"text": "x" * 12_000_000}, result=json.dumps("y" * 100_000))
    await add_log(app, job_id, [f"line {number}" for number in range(1000)])
    page = await client.get(f"/jobs/{job_id}")
    assert len(page.content) < 200_000 and "The payload is too large to show." in text_of(page)
    assert "line 999" in page.text and "line 899" not in page.text
    assert "line 0 " in (await client.get(f"/jobs/{job_id}/log")).text
    assert len((await client.get("/jobs")).content) < 50_000
    assert (await client.get(f"/api/jobs/{job_id}")).json()["too_large"] == ["payload", "result"]
    assert len((await client.get(f"/api/jobs/{job_id}/payload")).json()["text"]) == 12_000_000
    assert "was not copied" in (await client.get("/jobs/new", params={"copy": str(job_id)})).text


@pytest.mark.ci
async def test_unusual_stored_values_are_shown(site):
    app, client = site.app, await site.client()
    sql = "SELECT rota.add_plain_job('odd', $1::jsonb, 0, NULL)"
    for payload in ("[" * 3000 + "]" * 3000, "1" * 5000, "null", '"text"'):
        job_id = (await query(app, sql, payload))[0][0]
        await query(app, "UPDATE rota.open_jobs SET run_after = 'infinity', progress = payload WHERE id = $1", job_id)
        for path in (f"/jobs/{job_id}", f"/api/jobs/{job_id}", f"/jobs/new?copy={job_id}", "/jobs"):
            assert (await client.get(path)).status_code == 200, (path, payload[:9])


async def test_markup_stays_text_on_every_page(site):
    app, client = site.app, await site.client()
    options = {"kind": MARKUP, "tenant": MARKUP, "payload": {MARKUP: MARKUP}}
    failed = await one(app, "failed", error=MARKUP, dedupe=rota.open_key(MARKUP), **options)
    running = await one(app, "leased", parent=failed, **options)
    await add_log(app, running, [MARKUP])
    await query(app, "UPDATE rota.tries SET traceback = $1, holder = $1", MARKUP)
    await query(
        app, "UPDATE rota.open_jobs SET leased_by = $1, progress = jsonb_build_object('text', $1::text)", MARKUP
    )
    await query(app, DECLARE)
    wanted = {"kind": [MARKUP], "tenant": MARKUP, "payload": [f"a={MARKUP}"]}
    bulk = await finished(client, await client.post("/api/bulk-actions", json={"action": "retry", **wanted}))
    for path, params in [
        ("/jobs", {}), ("/jobs", wanted), ("/jobs", {"since": MARKUP}), (f"/jobs/{failed}", {}),
        (f"/jobs/{running}", {}),
        (f"/jobs/{running}/log", {}), ("/jobs/new", {"copy": str(failed)}), ("/bulk-actions", {}),
        ("/bulk-actions/new", {"action": "retry", "kind": MARKUP}), (f"/bulk-actions/{bulk['id']}", {}),
    ]:  # fmt: skip
        text = (await client.get(path, params=params)).text
        assert "&lt;img src=x" in text and "<img src=x" not in text and 'onerror="' not in text, path


# Rights


@pytest.mark.ci
async def test_contents_need_the_payload_right_and_for_a_tenant_its_own_job(site):
    app, acme = site.app, await site.client(tenant="acme")
    for tenant, client in ((None, acme), ("acme", await site.client(payloads=False))):
        done = await one(app, "done", tenant=tenant, payload={"a": "SECRET"}, result='"SECRET"')
        failed = await one(app, "failed", tenant=tenant)
        running = await one(app, "leased", tenant=tenant)
        await add_log(app, done, ["SECRET"])
        await query(app, "UPDATE rota.tries SET traceback = 'SECRET'")
        await query(app, """UPDATE rota.open_jobs SET progress = '{"text": "SECRET", "fraction": 0.5}'""")
        for path in ("/jobs", *(f"/jobs/{job_id}" for job_id in (done, failed, running))):
            for response in (await client.get(path), await client.get(f"/api{path}")):
                assert response.status_code == 200 and "SECRET" not in response.text, path
        parts = [f"/api/jobs/{done}/{part}" for part in ("payload", "result", "log")]
        for path in (*parts, f"/jobs/{done}/log", f"/jobs/new?copy={done}"):
            assert (await client.get(path)).status_code == 403, path
    await query(app, DECLARE)
    assert await listed(acme, payload="a=SECRET") == texts(done)


async def test_payload_filters_need_the_payload_right(site):
    admin, blind = await site.client(), await site.client(payloads=False)
    body = {"action": "cancel", "payload": ["card=SECRET"]}
    assert (await blind.get("/api/jobs", params={"payload": "a=1"})).status_code == 403
    assert (await blind.get("/api/bulk-actions/preview", params=body)).status_code == 403
    assert (await blind.post("/api/bulk-actions", json=body)).status_code == 403
    bulk = await finished(admin, await admin.post("/api/bulk-actions", json=body))
    assert bulk["filter"]["payload"] == ["card=SECRET"]
    for path in ("/bulk-actions", f"/bulk-actions/{bulk['id']}"):
        for response in (await blind.get(path), await blind.get(f"/api{path}")):
            assert "(hidden)" in response.text and "SECRET" not in response.text


async def test_a_tenant_learns_nothing_about_other_tenants(site):
    app, client = site.app, await site.client(tenant="acme")
    parent = await one(app, kind="globex_kind", tenant="globex")
    batch = await app.enqueue_batch(
        [app.new("mail", tenant="globex")] * 3 + [app.new("mail", tenant="acme", parent=parent)],
        then=app.new("globex_report", tenant="globex"),
    )
    own = batch.jobs[-1].id
    child = await one(app, kind="globex_kind", tenant="globex", parent=own)
    await one(app, kind="shared", dedupe=rota.open_key("index:globex"))
    shared = (await listed(client, kind="shared"))[0]
    await app.pause("mail", note="globex floods it")
    hidden = ["globex", *texts(parent, child, *(job.id for job in batch.jobs[:3]))]
    for path in (
        "/jobs",
        "/jobs/new",
        f"/jobs/{own}",
        f"/jobs/{shared}",
        "/api/jobs",
        f"/api/jobs/{own}",
        f"/api/jobs/{own}/why",
    ):
        response = await client.get(path)
        assert response.status_code == 200 and not [word for word in hidden if word in response.text], path
    assert (await client.get(f"/api/jobs/{own}")).json()["batch"]["counts"] == {"queued": 1}
    assert (await client.get(f"/api/jobs/{own}/why")).json()["line"] is None
    assert await listed(client, tenant="globex") == []
    for method, suffix in [
        ("GET", ""),
        ("GET", "/why"),
        ("GET", "/log"),
        ("GET", "/payload"),
        ("GET", "/result"),
        ("DELETE", ""),
        ("POST", "/retry"),
        ("POST", "/cancel"),
        ("POST", "/run-now"),
    ]:
        foreign, missing = [await client.request(method, f"/api/jobs/{job_id}{suffix}") for job_id in (parent, uuid4())]
        assert (foreign.status_code, foreign.text) == (404, missing.text)
    assert (await client.post(f"/api/jobs/{shared}/cancel")).status_code == 403
    assert await states(app) == {"queued": 7}


@pytest.mark.ci
async def test_a_viewer_changes_nothing_and_is_offered_nothing(site):
    job_id, client = await one(site.app, "scheduled"), await site.client("viewer")
    for method, path in [
        *(("POST", f"/jobs/{job_id}/{action}") for action in ("retry", "cancel", "run-now")),
        ("DELETE", f"/jobs/{job_id}"), ("POST", "/jobs"), ("POST", "/job-actions"), ("POST", "/bulk-actions"),
        ("POST", f"/bulk-actions/{job_id}/abort"),
    ]:  # fmt: skip
        assert (await client.request(method, f"/api{path}")).status_code == 403, path
    for path in ("/jobs", f"/jobs/{job_id}"):
        text = (await client.get(path)).text
        assert "<button class=" not in text.partition("<main")[2].partition("</main>")[0] and "/new" not in text


# Actions


async def test_actions_on_one_job_and_their_refusals(site):
    app, client = site.app, await site.client("operator")
    job_id = await one(app, "scheduled", dedupe=rota.open_key("k"))
    url = f"/api/jobs/{job_id}"
    assert [(await client.post(f"{url}/run-now")).status_code for _ in range(2)] == [200, 409]
    assert (await client.post(f"{url}/cancel")).json()["outcome"] == "cancelled"
    holder = await one(app, dedupe=rota.open_key("k"))
    refused = await client.post(f"{url}/retry")
    assert refused.status_code == 409 and str(holder) in refused.json()["error"]
    assert (await client.delete(f"/api/jobs/{holder}")).status_code == 200
    assert (await client.post(f"{url}/retry")).json()["outcome"] == "retried"
    assert await states(app) == {"queued": 1}


async def test_a_bulk_action_keeps_to_its_preview_and_needs_no_worker(site):
    app, client = site.app, await site.client("operator", tenant="acme")
    await add(app, "scheduled", count=3, tenant="acme")
    await one(app, tenant="acme")
    await one(app, "scheduled")
    preview = (await client.get("/api/bulk-actions/preview", params={"action": "run_now"})).json()
    assert (preview["count"], preview["exact"]) == (3, True)
    await one(app, "scheduled", tenant="acme")
    body = {"action": "run_now", "as_of": preview["as_of"]}
    bulk = await finished(client, await client.post("/api/bulk-actions", json=body))
    assert (bulk["state"], bulk["total"], bulk["changed"]) == ("done", 3, 3)
    assert len(await listed(client, due="false")) == 2
    other = await site.client("operator", tenant="globex")
    assert (await other.get(f"/api/bulk-actions/{bulk['id']}")).status_code == 404
    assert (await other.get("/api/bulk-actions")).json()["bulk_actions"] == []


@pytest.mark.ci
async def test_a_misspelled_or_blank_filter_does_not_widen_a_bulk_action(site):
    client = await site.client()
    for field in {"kinds", *NewBulkAction.__struct_fields__} - {"action"}:
        for value in (None, "", " ", [], [""], [" "], {}):
            response = await client.post("/api/bulk-actions", json={"action": "delete", field: value})
            assert (response.status_code, response.json().get("field")) == (400, field), value
        blank = {"action": "delete", field: ""}
        assert (await client.submit("start_bulk_action", **blank)).status_code == 400
        for path in ("/bulk-actions/new", "/api/bulk-actions/preview"):
            assert (await client.get(path, params=blank)).status_code == 400
        assert (await client.get("/api/jobs", params={field: ""})).status_code == (
            400 if field in ("kinds", "as_of", "to_queue") else 200
        )
        assert (await client.get("/jobs", params={field: ""})).status_code == 200
    assert (await client.get("/bulk-actions/new?action=delete&since=1h&since=9d")).status_code == 400
    assert (await client.post(f"/api/webhooks/targets/{uuid4()}/replay", json={"since": None})).status_code == 400
    assert (await client.get("/api/bulk-actions?cursor=")).json()["bulk_actions"] == []


async def test_the_spaces_around_a_tenant_count(site, app):
    client = await site.client()
    plain, spaced = [await one(app, tenant=tenant) for tenant in ("acme", "acme ")]
    assert await listed(client, tenant="acme ") == texts(spaced)
    await client.submit("pause", scope="tenant", name="acme ")
    assert [pause.name for pause in await app.pauses()] == ["acme "]
    await finished(client, await client.post("/api/bulk-actions", json={"action": "delete", "tenant": "acme "}))
    assert await listed(client) == texts(plain)
    account = await client.post("/api/accounts", json={"name": "ann", "password": str(uuid4()), "tenant": "acme "})
    assert (account.status_code, account.json()["field"]) == (400, "tenant")


# Enqueueing by hand


async def test_a_job_is_enqueued_from_a_form_as_people_paste_it(site):
    client = await site.client("operator")
    response = await client.submit(
        "enqueue_job",
        kind=" send_email ",
        payload='\ufeff {\r\n "to": "zoë@example.com"\r\n}\r\n',
        tenant="acme",
        priority=" 5 ",
        delay_s="2 Min",
    )
    job = (await client.get("/api" + response.headers["location"].removeprefix(PREFIX))).json()
    assert (job["kind"], job["payload"], job["tenant"]) == ("send_email", {"to": "zoë@example.com"}, "acme")
    assert (job["priority"], job["max_tries"]) == (5, 7)
    assert datetime.fromisoformat(job["run_after"]) - datetime.fromisoformat(job["created_at"]) == timedelta(minutes=2)


async def test_invalid_jobs_are_refused_with_their_field(site):
    client = await site.client("operator")
    await client.get("/jobs/new")
    client.headers["Rota-Form"] = "1"
    for fields, field, words in [
        ({"kind": "send_email", "payload": '{"to": "a", "copies": "two"}'}, "payload", "$.copies"),
        ({"kind": "send_email"}, "payload", "to"),
        ({"kind": "any", "payload": "{'a': 1}"}, "payload", "JSON"),
        ({"kind": "any", "payload": "[" * 600 + "]" * 600}, "payload", "nested"),
        ({"kind": "any", "payload": "1e999"}, "payload", "range"),
        ({"kind": "any", "payload": '"\\ud800"'}, "payload", "payload"),
        ({"kind": "rota.webhook"}, "kind", "own"),
        ({"kind": " Rota.Anything"}, "kind", "own"),
        ({"kind": "cleanup"}, "kind", "schedule"),
        ({"kind": "any", "priority": str(2**31)}, "priority", "at most"),
        ({"kind": "any", "delay_s": "-1"}, "delay_s", "at least"),
    ]:
        response = await client.submit("enqueue_job", **fields)
        assert (response.status_code, response.json()["field"]) == (400, field), fields
        assert words in response.json()["error"]
    assert await states(site.app) == {}


async def test_a_console_without_handlers_enqueues_despite_the_workers_limits(migrated_dsn, monkeypatch):
    monkeypatch.setenv("ROTA_LIMIT_SEND_EMAIL", "2")
    async with serving(rota.App(dsn=migrated_dsn)) as site:
        client = await site.client("operator")
        assert (await client.get("/jobs/new")).status_code == 200
        assert (await client.post("/api/jobs", json={"kind": "send_email"})).status_code == 200


async def test_a_tenant_enqueues_only_for_itself(site):
    client = await site.client("operator", tenant="acme")
    assert (await client.post("/api/jobs", json={"kind": "any", "tenant": "globex"})).status_code == 403
    for field, status in (("dedupe_key", 403), ("parent", 400)):
        assert (await client.post("/api/jobs", json={"kind": "any", field: str(uuid4())})).status_code == status
    job_id = (await client.post("/api/jobs", json={"kind": "any", "tenant": None})).json()["id"]
    assert await listed(client, tenant="acme") == [job_id]
    assert await state_of(site.app, job_id) == "queued"
