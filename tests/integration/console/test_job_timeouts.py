"""Operators set and see a job's own timeout."""

import json

import pytest

import rota
from tests.integration.console.sites import serving, text_of
from tests.integration.programs import run_rota

pytestmark = pytest.mark.soak


async def test_a_timeout_is_set_shown_and_kept_by_a_retry(migrated_dsn, tmp_path):
    async with serving(rota.App(dsn=migrated_dsn)) as site:
        client = await site.client("operator")
        refused = await client.post("/api/jobs", json={"kind": "work", "timeout_s": 0})
        assert refused.status_code == 400 and "Invalid timeout_s" in refused.text
        job_id = (await client.post("/api/jobs", json={"kind": "work", "timeout_s": 90})).json()["id"]
        for action in ("cancel", "retry"):
            assert (await client.post(f"/api/jobs/{job_id}/{action}", json={})).status_code == 200
        job = (await client.get(f"/api/jobs/{job_id}")).json()
        assert (job["state"], job["timeout_s"]) == ("queued", 90)
        assert "90 s for each try" in text_of(await client.get(f"/jobs/{job_id}"))
        assert 'value="90"' in (await client.get("/jobs/new", params={"copy": job_id})).text

    def show(*options):
        return run_rota(["jobs", "show", job_id, *options], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn}).out

    assert "90 s for each try" in show()
    assert '"timeout_s": 90.0' in json.dumps(json.loads(show("--json")))
