"""The admin endpoint shows an administrator only its tenant's jobs and those without a tenant, and others nothing."""

from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.routing import Route

import rota
from rota.contrib.asgi import admin_jobs
from rota.errors import SettingsError
from rota.model.ids import Holder
from rota.queue.job import ClaimRequest, Finish, Outcome

VIEWERS = {"ann": rota.Viewer.of_tenant("a"), "root": rota.Viewer.everything()}


async def viewer_of(request: Request) -> rota.Viewer | None:
    return VIEWERS.get(request.headers.get("x-user", ""))


@pytest.fixture
async def client(migrated_dsn: str) -> AsyncIterator[httpx.AsyncClient]:
    """A client of a service with the endpoint. There are jobs of the tenants a and b, and one without a tenant."""
    async with rota.App(settings=rota.Settings(dsn=migrated_dsn)) as app:
        store = await app._store()
        for tenant in ("a", "b", None):
            await app.enqueue("film", tenant=tenant)
            (job,) = await store.claim([ClaimRequest("film", 1, 60, 1)], holder=Holder("here:1:a"))
            error = f"<script>alert('{tenant}')</script>" + "x" * 600
            await store.finish([Finish(job.lease, Outcome.FAILED, error=error)])
        await app.enqueue("only of b", tenant="b")
        service = Starlette(routes=[Route("/api/admin/jobs", admin_jobs(app, viewer_of), methods=["GET"])])
        transport = httpx.ASGITransport(app=service)
        async with httpx.AsyncClient(transport=transport, base_url="http://service") as client:
            yield client


async def seen_by(client: httpx.AsyncClient, user: str) -> dict[str, Any]:
    response = await client.get("/api/admin/jobs", headers={"x-user": user})
    assert response.status_code == 200
    assert (
        response.headers["content-type"] == "application/json"
        and response.headers["x-content-type-options"] == "nosniff"
    )
    seen: dict[str, Any] = response.json()
    return seen


async def test_a_tenants_administrator_sees_no_jobs_of_other_tenants(client: httpx.AsyncClient) -> None:
    seen = await seen_by(client, "ann")
    assert seen["jobs"] == [{"kind": "film", "state": "failed", "count": 2}]
    assert [failure["tenant"] for failure in seen["failed"]] == [None, "a"]
    assert "'b'" not in str(seen) and "only of b" not in str(seen)
    without_tenant, own = (failure["error"] for failure in seen["failed"])
    assert "script" not in without_tenant and len(own) == 500


async def test_a_viewer_of_everything_sees_all_jobs(client: httpx.AsyncClient) -> None:
    seen = await seen_by(client, "root")
    assert {(one["kind"], one["state"], one["count"]) for one in seen["jobs"]} == {
        ("film", "failed", 3),
        ("only of b", "queued", 1),
    }
    assert [failure["tenant"] for failure in seen["failed"]] == [None, "b", "a"]


async def test_other_users_are_rejected(client: httpx.AsyncClient) -> None:
    for user in ("", "bob"):
        response = await client.get("/api/admin/jobs", headers={"x-user": user})
        assert response.status_code == 403 and "film" not in response.text


async def test_the_endpoint_is_read_only(client: httpx.AsyncClient) -> None:
    assert (await client.post("/api/admin/jobs", headers={"x-user": "root"})).status_code == 405


@pytest.mark.parametrize("tenant", [None, ""])
def test_a_tenant_viewer_requires_a_tenant(tenant: Any) -> None:
    with pytest.raises(SettingsError, match="pass a tenant"):
        rota.Viewer.of_tenant(tenant)
