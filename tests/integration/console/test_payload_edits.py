"""Corrected and copied payloads: steps, keys, hidden fields and exact numbers, in the console and with commands."""

import dataclasses
import json
from typing import Literal

import pytest

import rota
from tests.integration.console.browser import expect
from tests.integration.console.routes import GET_PATHS
from tests.integration.console.running_worker import run_jobs, working
from tests.integration.console.sites import check_page
from tests.integration.programs import run_rota
from tests.integration.queue.admin.seeding import one, query, state_of

EXACT = "1.234567890123456789012"
NUMBERS = f"[{EXACT}, 1.10, 12345678901234567.89, 123456789012345678901234567890, 0.00000010]"
SECRET = "s3cr3t"


@dataclasses.dataclass
class Login:
    pin: Literal["1234"]
    user: int


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, console_hidden_fields=("pin",)))

    @app.job(max_tries=1)
    async def order(ctx: rota.Context, payload: dict) -> int:
        async def price() -> dict:
            return payload

        ctx.log.info("ordering", **payload)
        ctx.progress(0.5, **payload)
        await ctx.emit(payload)
        total = (await ctx.step("price", price))["count"]
        if payload["count"] < 0:
            raise ValueError("negative")
        return total

    @app.job
    def login(ctx: rota.Context, payload: Login) -> None: ...

    return app


async def payload_of(app, job_id):
    return (await query(app, "SELECT payload::text FROM rota.jobs WHERE id = $1", job_id))[0][0]


async def failed_with(app, text, **options):
    job_id = await one(app, "failed", **options)
    await query(app, "UPDATE rota.ended_jobs SET payload = $2::jsonb WHERE id = $1", job_id, text)
    return job_id


async def test_a_job_with_steps_needs_a_choice_and_the_audit_log_has_no_payload(site):
    app, operator = site.app, await site.client("operator")
    async with working(app):
        jobs = await run_jobs(app, *[app.new("order", {"count": -1})] * 3)
        first, body = f"/api/jobs/{jobs[0].id}/correct", {"payload": {"count": 987654}}
        assert (await operator.post(first, json=body)).status_code == 409
        assert (await operator.post(first, json=body | {"from_step": "prize"})).status_code == 400
        assert (await state_of(app, jobs[0].id), await payload_of(app, jobs[0].id)) == ("failed", '{"count": -1}')
        for job, choice in zip(jobs, ({"restart": True}, {"from_step": "price"}, {"keep_steps": True}), strict=True):
            assert (await operator.post(f"/api/jobs/{job.id}/correct", json=body | choice)).json()["changed"]
        assert [await app.result(job) for job in jobs] == [987654, 987654, -1]
    assert (await operator.post(first, json=body)).status_code == 409
    entries = await query(app, "SELECT details::text FROM rota.console_audit WHERE action = 'correct_job'")
    assert len(entries) == 6 and not any("987654" in entry[0] for entry in entries)


async def test_a_refused_correction_changes_nothing_and_an_accepted_one_drops_the_progress(site):
    app, operator = site.app, await site.client("operator")
    job_id = await one(app, "failed", payload={"a": 1}, dedupe=rota.open_key("k"))
    await query(app, """UPDATE rota.ended_jobs SET progress = '{"row": 500}'""")
    holder = await one(app, dedupe=rota.open_key("k"))
    path, body = f"/api/jobs/{job_id}/correct", {"payload": {"a": 2}}
    assert (await operator.post(path, json=body)).status_code == 409
    await app.cancel(holder)
    for user in (await site.client(payloads=False), await site.client(tenant="acme")):
        assert (await user.post(path, json=body)).status_code == 403
    assert await payload_of(app, job_id) == '{"a": 1}'
    await operator.post(path, json=body)
    job = (await operator.get(f"/api/jobs/{job_id}")).json()
    assert (job["state"], job["payload"], job["progress"], job["key"]) == ("queued", {"a": 2}, None, "k")


async def test_no_route_shows_or_confirms_a_hidden_value(site):
    app, admin = site.app, await site.client()
    async with working(app):
        (job,) = await run_jobs(app, app.new("order", {"count": -1, "card": {"PIN": SECRET}}))
    await query(app, "UPDATE rota.ended_jobs SET result = payload, trace = E'\\n' || payload::text")
    paths = [path.replace("{id}", str(job.id)).replace("{number}", "1") for path in GET_PATHS if "/jobs" in path]
    texts = {path: (await admin.get(path)).text for path in [*paths, f"/jobs/new?copy={job.id}"]}
    assert [path for path, text in texts.items() if SECRET in text] == []
    assert sum("(hidden 1)" in text for text in texts.values()) >= 12
    for condition in (f"card.PIN={SECRET}", f'card={{"PIN": "{SECRET}"}}'):
        assert (await admin.get("/api/jobs", params={"payload": condition})).status_code == 403


async def test_a_hidden_value_does_not_reach_another_kind_or_an_error_message(site):
    operator = await site.client("operator")
    job_id = await one(site.app, "failed", kind="untyped", payload={"pin": SECRET, "user": 1})
    masked = {"pin": "(hidden 1)", "user": 1}
    for values in ({"kind": "other"}, {"tenant": "acme"}, {"hidden_from": None}):
        body = {"kind": "untyped", "payload": masked, "hidden_from": str(job_id), **values}
        assert "stands for no hidden value" in (await operator.post("/api/jobs", json=body)).text
    await query(site.app, "UPDATE rota.ended_jobs SET kind = 'login'")
    response = await operator.post(f"/api/jobs/{job_id}/correct", json={"payload": masked})
    assert response.status_code == 400 and "$.pin" in response.text and SECRET not in response.text


@pytest.mark.ci
async def test_the_forms_keep_hidden_values_and_every_digit(site):
    app, stored = site.app, f'{{"n": {NUMBERS}, "to": "ann", "pin": "{SECRET}"}}'
    job_id = await failed_with(app, stored, dedupe=rota.open_key("order:7"))
    page = await site.page(f"/jobs/new?copy={job_id}", "operator")
    await page.get_by_role("button", name="Enqueue").click()
    await expect(page.locator("#notices")).to_have_text("The job was enqueued.")
    assert (await query(app, "SELECT payload::text FROM rota.open_jobs"))[0][0] == stored

    await query(
        app, "INSERT INTO rota.steps (job_id, name, type, state, number) VALUES ($1, 'a', 'step', 'done', 1)", job_id
    )
    await page.goto(f"{site.url}/jobs/{job_id}")
    await page.get_by_role("link", name="Edit and retry").click()
    field = page.locator("textarea")
    await field.fill((await field.input_value()).replace("ann", "bob"))
    await check_page(page, "job-correct")
    await page.get_by_role("button", name="Retry from the start").click()
    await expect(page.locator("#notices")).to_contain_text("with the new payload")
    assert await payload_of(app, job_id) == stored.replace("ann", "bob")
    assert await query(app, "SELECT FROM rota.steps") == []


@pytest.mark.ci
def test_the_commands_keep_every_digit(migrated_dsn, tmp_path):
    def run(*arguments, status=0):
        done = run_rota([*arguments, "--json"], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
        assert done.status == status, done.err
        return json.loads(done.out, parse_float=str)

    numbers = json.loads(NUMBERS, parse_float=str)
    (tmp_path / "jobs.jsonl").write_text(f'{{"kind": "a", "payload": {NUMBERS}}}')
    job_id = run("jobs", "add", "--no-app", "--file", "jobs.jsonl")[0]["id"]
    other = run("jobs", "add", "--no-app", "a", NUMBERS)[0]["id"]
    run("jobs", "signal", job_id, "go", NUMBERS)
    run("jobs", "send", job_id, "chat", EXACT)
    assert run("jobs", "correct", other, "{}", status=1)["outcome"] == "queued"
    shown, added = run("jobs", "show", job_id, other)
    assert shown["payload"] == added["payload"] == shown["signals"][0]["result"] == numbers
    assert shown["messages"][0]["value"] == EXACT
    run("jobs", "cancel", other)
    assert run("jobs", "correct", other, f'{{"n": {EXACT}}}')["outcome"] == "retried"
    assert run("jobs", "show", other)[0]["payload"] == {"n": EXACT}
    assert run("accounts", "audit")["entries"][0]["action"] == "correct_job"
