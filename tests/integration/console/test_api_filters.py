"""How the admin API reads empty filters, spaces and times without a zone."""

import json
import re
import signal

import httpx
import pytest

from tests.integration.sites import Site

pytestmark = pytest.mark.ci


@pytest.fixture
def site(migrated_dsn, tmp_path):
    with Site(tmp_path / "site", migrated_dsn) as site:
        yield site


@pytest.fixture
def console(site):
    return site.start("console", "--port", "0")


@pytest.fixture
def api(site, console):
    site.rota("accounts", "add", "ops", "--role", "admin", "--no-password")
    token = json.loads(site.rota("accounts", "token", "create", "ops", "--name", "script", "--json").out)["secret"]
    url = re.search(r"console at (http://[\d.]+:\d+)", console.says("console at "))[1]
    with httpx.Client(base_url=url, headers={"Authorization": f"Bearer {token}"}, trust_env=False, timeout=60) as http:
        yield http


def kinds(api, **params):
    return sorted(job["kind"] for job in api.get("/api/jobs", params=params).raise_for_status().json()["jobs"])


@pytest.mark.soak
def test_the_api_ignores_empty_filters_and_stray_spaces_and_keeps_to_utc(site, console, api):
    site.sql("SELECT rota.enqueue('mail'), rota.enqueue('report', tenant => 'acme')")
    for name in ("kind", "state", "tenant", "since", "due", "payload", "batch", "limit"):
        assert kinds(api, **{name: ""}) == kinds(api, **{name: " "}) == ["mail", "report"]
    assert kinds(api, kind=["", " mail "]) == ["mail"]
    for path in ("errors?kind=&tenant=", "overview/series?kind=&span=", "audit?tenant=", "webhooks/targets?tenant="):
        api.get(f"/api/{path}").raise_for_status()
    api.post("/api/pauses", json={"scope": "all"}).raise_for_status()
    api.delete("/api/pauses?scope=all&name=").raise_for_status()
    assert api.post("/api/bulk-actions", json={"action": "delete", "kind": [""]}).status_code == 400

    api.cookies["rota_zone"] = "Asia/Tokyo"
    ((soon,),) = site.sql("SELECT (now() AT TIME ZONE 'UTC' + '1 hour')::text")
    assert (kinds(api, since=soon), kinds(api, until=soon)) == ([], ["mail", "report"])

    # The chart probes the serving port. The client's idle connection must not hold up a stop.
    api.get("/readyz").raise_for_status()
    console.signal(signal.SIGTERM)
    assert console.status() == 0


def test_the_api_tells_apart_names_that_differ_in_spaces(site, api):
    site.sql("SELECT rota.enqueue('mail', tenant => 'acme'), rota.enqueue('mail ', tenant => 'acme ')")
    assert kinds(api, kind="mail ") == kinds(api, tenant="acme ") == ["mail "]
    assert kinds(api, tenant=" acme") == []
    for empty in ({"kind": []}, {"tenant": None}):
        assert api.post("/api/bulk-actions", json={"action": "delete", **empty}).status_code == 400
