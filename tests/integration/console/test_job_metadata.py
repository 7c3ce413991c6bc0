"""Operators see a job's metadata apart from its trace context, and only with the right to see payloads."""

import json

import pytest
from opentelemetry import trace

import rota
from rota.io import tracing
from tests.integration.console.sites import serving, text_of
from tests.integration.programs import run_rota

pytestmark = pytest.mark.soak

PARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
METADATA = {"user": "ada@example.com"}


async def test_metadata_is_shown_with_the_payload_and_kept_by_a_retry(migrated_dsn, tmp_path):
    app = rota.App(dsn=migrated_dsn)

    @app.enqueue_middleware
    def send(job):
        job.metadata.update(METADATA)
        yield

    async with serving(app) as site:
        with trace.use_span(trace.get_current_span(tracing._extracted(PARENT))):
            job_id = str((await app.enqueue("work")).id)
        operator = await site.client("operator")
        for action in ("cancel", "retry"):
            assert (await operator.post(f"/api/jobs/{job_id}/{action}", json={})).status_code == 200
        job = (await operator.get(f"/api/jobs/{job_id}")).json()
        assert (job["trace"], job["metadata"]) == (PARENT, METADATA)
        assert text_of(await operator.get(f"/jobs/{job_id}")).count(METADATA["user"]) == 1
        for client in (await site.client(payloads=False), await site.client(tenant="acme")):
            for path in (f"/jobs/{job_id}", f"/api/jobs/{job_id}"):
                response = await client.get(path)
                assert response.status_code == 200 and METADATA["user"] not in response.text

    def show(*options):
        return run_rota(["jobs", "show", job_id, *options], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn}).out

    (job,) = json.loads(show("--json"))
    assert (job["trace"], job["metadata"]) == (PARENT, METADATA)
    assert ["metadata", '{"user":"ada@example.com"}'] in [line.split() for line in show().splitlines()]
