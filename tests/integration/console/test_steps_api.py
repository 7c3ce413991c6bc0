"""Steps, signals, related jobs and retries from a step, through the admin API and the pages without a browser."""

import re

import pytest

import rota
from tests.integration.console.history import OTHER, OWN, PRIVATE
from tests.integration.console.running_worker import WAIT_S, run_jobs, working
from tests.integration.console.sites import MARKUP, serving, text_of
from tests.integration.console.workflows import Studio, suspended_at
from tests.integration.queue.admin.seeding import query, state_of

pytestmark = pytest.mark.ci

NEVER_AS_TEXT = re.compile(r"9999-01-01|\d{7} d\b")


@pytest.fixture
def studio(migrated_dsn):
    return Studio(dsn=migrated_dsn)


@pytest.fixture
def app(studio):
    return studio.app


async def get(client, path, **params):
    return (await client.get(path, params=params)).raise_for_status().json()


async def suspended(app, kind="review", payload=None, *, at="approval", **options):
    async with working(app):
        job = await app.enqueue(kind, payload or {}, **options)
        await suspended_at(app, job, at)
    return job


async def views(client, job):
    """Returns all that the console serves about a job, as one text."""
    paths = [f"{api}/jobs/{job.id}{part}" for api in ("", "/api") for part in ("", "/steps", "/related")]
    paths += ["/jobs", "/api/jobs", f"/api/jobs/{job.id}/why"]
    return "".join([(await client.get(path)).raise_for_status().text for path in paths])


async def test_steps_are_listed_in_pages_and_a_large_result_has_its_own_url(site):
    app, client = site.app, await site.client("viewer")
    async with working(app):
        small, large = await run_jobs(app, app.new("three", {}), app.new("three", {"size": 2000}))
    first = await get(client, f"/api/jobs/{small.id}/steps", limit=2)
    rest = await get(client, f"/api/jobs/{small.id}/steps", limit=2, cursor=first["next"])
    assert [
        (step["name"], step["state"], step["tries"], step["result"]) for step in first["steps"] + rest["steps"]
    ] == [(name, "done", 1, {"file": f"{PRIVATE} {MARKUP}"}) for name in ("probe", " cut ", "upload")]
    beyond = await get(client, f"/api/jobs/{small.id}/steps", cursor=3)
    assert (rest["next"], rest["total"], beyond["steps"], beyond["total"]) == (None, 3, [], 3)

    step = (await get(client, f"/api/jobs/{large.id}/steps"))["steps"][1]
    assert (step["result"], step["too_large"]) == (None, True)
    url = f"/api/jobs/{large.id}/steps/{step['number']}/result"
    assert url in (await client.get(f"/jobs/{large.id}")).text
    assert await get(client, url) == {"file": f"{PRIVATE} {MARKUP}" * 2000}
    assert (await client.get(f"/api/jobs/{large.id}/steps/4/result")).status_code == 404


async def test_a_long_timeline_shows_its_waiting_step_and_has_pages(site):
    job, client = await suspended(site.app, "long", {"steps": 249}, at="cool-off"), await site.client("viewer")

    async def shown(path, **params):
        page = (await client.get(f"/jobs/{job.id}{path}", params=params)).text
        links = {label: int(start) for start, label in re.findall(r'start=(\d+)">([^<]+)', page)}
        return [int(number) for number in re.findall(r'id="step-(\d+)"', page)], links

    text = text_of(await client.get(f"/jobs/{job.id}"))
    assert "cool-off sleep · ends in 30 d" in text and "25 of 250" in text and "Show all 250 steps" in text
    assert await shown("/steps") == (list(range(1, 101)), {"Later →": 101, "Last": 151})
    assert await shown("/steps", start=151) == (list(range(151, 251)), {"First": 1, "← Earlier": 51})
    assert await shown("/steps", start=9000) == ([], {"First": 1, "← Earlier": 151})


@pytest.mark.soak
async def test_pages_and_lists_say_what_a_job_waits_for(site):
    app, client = site.app, await site.client()
    job = await suspended(app)
    later = await app.enqueue("review", {}, after=[job])
    listed = {one["id"]: one["waiting_for"] for one in (await get(client, "/api/jobs"))["jobs"]}
    assert [(wait["type"], wait["name"]) for one in (job, later) for wait in listed[str(one.id)]] == [
        ("signal", "approval"),
        ("after", None),
    ]
    whole = await get(client, f"/api/jobs/{job.id}")
    assert "run_now" not in whole["actions"] and whole["run_after"] is None
    paths = ["/", "/jobs", f"/jobs/{job.id}", f"/jobs/{later.id}", f"/jobs/{job.id}/related", f"/jobs/{job.id}/steps"]
    paths.insert(-1, "/api/jobs")
    texts = [text_of(await client.get(path)) for path in paths]
    assert "suspended" in texts[1] and "for signal approval" in texts[1] and "for 1 earlier job" in texts[1]
    assert "Waiting for signal approval" in texts[2] and "Waiting for 1 earlier job" in texts[3]
    assert "Run 1 stopped to wait" in texts[2]
    await app.cancel(job.id)
    texts += [text_of(await client.get(path)) for path in paths]
    assert "unfinished" in texts[-1]
    assert [found for text in texts for found in NEVER_AS_TEXT.findall(text)] == []


async def test_a_signal_resumes_its_job_once_and_its_value_stays_out_of_the_audit_log(site):
    app, client = site.app, await site.client("operator", payloads=False)
    job = await suspended(app)

    async def send(**body):
        response = await client.post(f"/api/jobs/{job.id}/signals", json=body)
        return response.status_code, response.json()

    _, stray = await send(name="aproval")
    assert stray["sent"] and "The job is waiting for 'approval'" in stray["message"]
    steps = await get(await site.client(), f"/api/jobs/{job.id}/steps")
    assert [(one["name"], one["result"]) for one in steps["signals"]] == [("aproval", True)]
    assert (await send(name="approval", value={"by": PRIVATE}))[1]["sent"] is True
    assert (await send(name="approval", value=False))[1]["sent"] is False
    async with working(app):
        assert await app.result(job, timeout_s=WAIT_S) == {"by": PRIVATE}
    status, body = await send(name="late")
    assert status == 409 and "'late'" in body["error"] and "has ended" in body["error"]
    audit = await (await site.client()).get("/api/audit")
    assert audit.text.count('"signal_job"') == 4 and '"approval"' in audit.text and PRIVATE not in audit.text


async def test_an_invalid_signal_names_its_field(site):
    job, client = await site.app.enqueue("review", {}), await site.client("operator")
    for field, body in [
        ("name", "{}"),
        ("name", '{"name": ""}'),
        ("name", '{"name": "%s"}' % ("x" * 201)),
        ("value", '{"name": "a", "value": "\\u0000"}'),
        ("value", '{"name": "a", "value": 1e999}'),
        ("vaule", '{"name": "a", "vaule": 1}'),
    ]:
        response = await client.post(
            f"/api/jobs/{job.id}/signals", content=body, headers={"Content-Type": "application/json"}
        )
        assert (response.status_code, response.json()["field"]) == (400, field), body
    assert await query(site.app, "SELECT FROM rota.steps") == []


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("body", "calls"), [({}, [1, 1, 2]), ({"from_step": " cut "}, [1, 2, 2]), ({"restart": True}, [2, 2, 2])]
)
async def test_a_retry_continues_or_runs_steps_again(site, studio, body, calls):
    app, client = site.app, await site.client("operator")
    studio.broken.add("upload")
    async with working(app):
        (job,) = await run_jobs(app, app.new("three", {}))
        url = f"/api/jobs/{job.id}/retry"
        for field, wrong in [("from_step", {"from_step": "cut"}), ("restart", {"from_step": "probe", "restart": True})]:
            response = await client.post(url, json=wrong)
            assert (response.status_code, response.json()["field"]) == (400, field)
        assert await state_of(app, job.id) == "failed"
        studio.broken.clear()
        assert (await client.post(url, json=body)).json()["outcome"] == "retried"
        await app.result(job, timeout_s=WAIT_S)
    assert list(studio.calls.values()) == calls
    assert (await client.post(url, json=body)).status_code == 409


@pytest.mark.soak
async def test_results_and_signals_need_the_right_to_see_payloads(site):
    job = await suspended(site.app, "film", {"parts": 2})
    await site.app.signal(job, "stray", f"{PRIVATE}-value")
    entitled, other = await site.client(), await site.client(payloads=False)
    assert f"{PRIVATE}-value" in await views(entitled, job)
    seen = await views(other, job)
    assert "part-1" in seen and "stray" in seen and PRIVATE not in seen
    assert (await other.get(f"/api/jobs/{job.id}/steps/1/result")).status_code == 403


async def test_a_tenant_reads_and_changes_only_its_own_steps(site):
    app, client = site.app, await site.client("operator", tenant=OWN)
    foreign = await suspended(app, payload={"signal": OTHER}, at=OTHER, tenant=OTHER)
    shared = await suspended(app, payload={"signal": OTHER}, at=OTHER)
    own = await suspended(app, tenant=OWN)
    hidden = await app.enqueue(f"{OTHER} kind", after=[own, shared], tenant=OTHER)
    mixed = await app.enqueue("review", {}, after=[foreign, shared], tenant=OWN)
    seen = "".join([await views(client, job) for job in (own, shared, mixed)])
    assert "approval" in seen and "signal None" not in seen
    assert [text for text in (OTHER, str(foreign.id), str(hidden.id)) if text in seen] == []
    assert (await client.get(f"/api/jobs/{shared.id}/steps/1/result")).status_code == 403
    for action, body in [("retry", {"restart": True}), ("signals", {"name": OTHER}), ("wake", {})]:
        responses = [await client.post(f"/api/jobs/{job.id}/{action}", json=body) for job in (foreign, shared, own)]
        assert [response.status_code for response in responses] == [404, 403, 200]
    viewed = (await (await site.client("viewer")).get(f"/jobs/{shared.id}")).text
    assert OTHER in viewed and "/actions/" not in viewed


async def test_a_job_is_found_and_signalled_in_any_of_several_databases(default_server, migrated_dsn):
    with default_server.database(template=default_server.template()) as second:
        app = rota.App(
            settings=rota.Settings(databases={"main": migrated_dsn, "us": second}, console_database_timeout_s=60)
        )
        async with serving(app, accounts_app=app.on("main")) as site:
            first, client = await app.on("us").enqueue("review"), await site.client()
            job = await app.on("us").enqueue("review", after=[first])
            sent = await client.post(f"/api/jobs/{job.id}/signals", json={"name": "approval"})
            assert sent.json()["sent"] and sent.headers["Rota-Database"] == "us"
            assert len((await get(client, f"/api/jobs/{job.id}/steps"))["signals"]) == 1
            assert f"/db/us/jobs/{first.id}" in (await client.get(f"/jobs/{job.id}", follow_redirects=True)).text
            assert "for 1 earlier job" in text_of(await client.get("/jobs"))


async def test_a_dependent_is_reported_as_retried_only_if_it_stays_queued(site):
    app, client = site.app, await site.client("operator")
    first = await app.enqueue("three", {})
    second = await app.enqueue("three", {}, after=[first])
    await app.cancel(first)
    for body in ({}, {"restart": True}):
        response = await client.post(f"/api/jobs/{second.id}/retry", json=body)
        assert response.status_code == 409 and "Retry that job first" in response.text
    response = await client.post("/api/job-actions", json={"action": "retry", "ids": [str(second.id), str(first.id)]})
    assert [result["outcome"] for result in response.json()["results"]] == ["retried", "retried"]
    assert (await app.status(second)).state == "queued"


async def test_workflows_are_listed_with_their_step_wait_and_queue(site, studio, monkeypatch):
    app, client, tenant = site.app, await site.client("viewer"), await site.client("viewer", tenant=OWN)
    studio.broken.add(" cut ")
    async with working(app):
        await run_jobs(app, app.new("three", {}), app.new("three", {}, tenant=OTHER))
        waiting = await app.enqueue("review", {}, tenant=OWN, queue="films")
        await suspended_at(app, waiting, "approval")
    unstarted = await app.enqueue("review", {})
    await app.signal(unstarted, "approval")

    async def listed(user, **params):
        jobs = (await get(user, "/api/jobs", workflows=True, **params))["jobs"]
        return [(job["step"] and job["step"]["name"], *job["queues"]) for job in jobs]

    assert await listed(client) == [("approval", "films"), (" cut ", "default"), (" cut ", "default")]
    assert await listed(client, state="suspended") == [("approval", "films")]
    assert await listed(tenant) == [("approval", "films"), (None, "default")]
    assert "at step 2: approval for signal approval films" in text_of(await client.get("/workflows"))
    assert "Queue default" in text_of(await client.get(f"/jobs/{unstarted.id}"))
    monkeypatch.setattr("rota.queue.admin.io.inspector.LISTED_STEPS_MAX", 1)
    assert await listed(client, limit=1) == [(None, "films")]
