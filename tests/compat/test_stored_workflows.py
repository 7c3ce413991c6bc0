"""The workflows, webhooks, accounts, credits and journal that release 0.2.0 stored are usable after an upgrade."""

from decimal import Decimal

import httpx
import pytest
from standardwebhooks import Webhook

from rota.io.net.loopback import free_port
from tests.compat.deployment import environ_of, on_both_releases, restore
from tests.compat.scenario import UPLOAD
from tests.compat.studio_scenario import KINDS, LOOPBACK, PASSWORD, receiver, start_workspace_worker


@pytest.fixture
def site(tmp_path, dsn):
    with restore("0.2.0", tmp_path / "studio", dsn) as deployment:
        deployment.json("migrate", "up")
        yield deployment


@on_both_releases
def test_workflows_continue_after_their_stored_steps_and_webhooks_are_delivered(site, worker):
    environ = environ_of(worker)
    site.environ |= LOOPBACK
    url, requests = site.enter_context(receiver(204))
    ((target,),) = site.sql("SELECT id::text FROM rota.webhook_targets")
    site.json("webhooks", "change", target, "--url", url)
    for job in site.job_ids("kind IN ('sell', 'scene') AND finished_at IS NULL"):
        site.json("jobs", "signal", job, "approval", "true")
    site.json("jobs", "cancel", *site.job_ids("kind = 'remind' AND payload = 'true'"))
    site.json("jobs", "retry", *site.job_ids("kind = 'book'"))
    site.start("worker", "worker", "studio:app", **environ)
    site.wait_until(f"count(*) = 0 FROM rota.open_jobs WHERE {KINDS} AND kind <> 'draft'")

    outcomes = {}
    ended = f"SELECT kind, state, result FROM rota.ended_jobs WHERE {KINDS} AND kind <> 'rota.webhook' ORDER BY id"
    for kind, state, result in site.sql(ended):
        outcomes.setdefault(kind, []).append(result if state == "done" else state)
    metadata = {"by": "Zoë", "origin": "recorded"}
    assert outcomes == {
        "sell": [["39.80", "recorded", {"percent": 5}, True, "Köln", "new"]],
        "remind": [["recorded", "new"], "cancelled"],
        "book": [["recorded", "new"]],
        "apologize": ["book: LookupError"],
        "scene": ["quick recorded", "failed", "slow new"],
        "film": [["quick recorded", "JobFailed", "slow new"]],
        "announce": [["Hello, premiere: 15.00", metadata], "cancelled", ["Hello, review: 0", metadata]],
    }

    webhook = Webhook((site.folder / "webhook-secret").read_text())
    events = sorted((event["type"], event["data"]) for event in (webhook.verify(*each) for each in requests))
    assert events == [("film.cut", {"minutes": 90}), ("film.planned", {"title": "Grüße"})]
    assert site.sql("SELECT status FROM rota.webhook_tries ORDER BY status") == [(204,), (204,), (503,)]


@pytest.mark.ci
def test_the_stored_password_and_api_token_keep_their_rights(site):
    token = {"Authorization": f"Bearer {(site.folder / 'api-token').read_text()}"}
    (own,), (foreign,) = site.job_ids("kind = 'sell'"), site.job_ids("kind = 'page' AND tenant = 'late'")
    with httpx.Client(base_url=site.start_console(), trust_env=False, timeout=60) as http:
        paths = (f"/api/jobs/{own}", f"/api/jobs/{foreign}", "/api/admin/jobs")
        assert [http.get(path, headers=token).status_code for path in paths] == [200, 404, 403]
        http.get("/login")
        http.post("/login", data={"csrf": http.cookies["rota_csrf"], "name": "ops", "password": PASSWORD})
        assert [http.get(path).status_code for path in paths] == [200, 200, 200]


@pytest.mark.ci
def test_an_autoscaler_with_its_own_grant_may_run_the_query_of_the_new_chart(tmp_path, dsn, psql):
    role = "pg_monitor"  # It exists on every server.
    with restore("0.2.0", tmp_path / "studio", dsn) as site:
        psql(dsn, "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC")
        psql(dsn, "REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA rota FROM PUBLIC")
        psql(dsn, f"GRANT USAGE ON SCHEMA rota TO {role}; GRANT EXECUTE ON FUNCTION rota.demand TO {role}")
        site.json("migrate", "up")
        may_call = "has_function_privilege('{}', 'rota.workers_needed(text, integer)', 'EXECUTE')".format
        assert site.sql(f"SELECT {may_call(role)}, {may_call('public')}") == [(True, False)]


@pytest.mark.ci
def test_charged_credits_stay_and_those_of_the_lost_session_are_refunded(site):
    totals = "SELECT sum(reserved), sum(settled) FROM rota.runner_credits WHERE org_id = 'studio'"
    price = Decimal("2.5")
    assert site.sql(totals) == [(price, price)]
    site.start_gateway(free_port())
    site.wait_until("sum(reserved) = 0 FROM rota.runner_credits")
    assert site.sql(totals) == [(0, price)]


@pytest.mark.ci
def test_a_workspace_is_rebuilt_from_the_stored_journal(site):
    start_workspace_worker(site)
    site.json("jobs", "signal", *site.job_ids("kind = 'draft'"), "review")
    site.wait_until("count(*) = 0 FROM rota.open_jobs WHERE kind = 'draft'")
    files = [["notes/grüße.txt", "recorded"], ["notes/upload.txt", UPLOAD[1].decode()]]
    assert site.sql("SELECT result FROM rota.jobs WHERE kind = 'draft'") == [(files,)]
