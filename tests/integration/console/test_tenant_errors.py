"""Of the jobs without a tenant, only the runs of schedules show their errors to a tenant, on every route."""

import json

import pytest

import rota
from rota import testing
from tests.integration.console.crawling import containing, crawl
from tests.integration.console.history import Owned
from tests.integration.console.running_worker import working
from tests.integration.console.sites import eventually

SECRET = "zzsecret"
SCHEDULED = "zzscheduled"


class ZzsecretError(Exception):
    pass


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, poll_s=0.05))

    @app.job(max_tries=1)
    async def export(ctx):
        raise ZzsecretError(SECRET)

    @app.job(max_tries=2)
    async def retrying(ctx):
        raise rota.Retry(SECRET, delay_s=3600)

    @app.cron("0 3 29 2 *", tz="UTC", max_tries=1)
    async def report(ctx):
        raise ValueError(SCHEDULED if ctx.job.tenant is None and ctx.job.priority != 7 else SECRET)

    return app


async def fail_jobs(app):
    """Returns the IDs and fingerprints of failed jobs without a tenant, and of related jobs of a tenant."""
    store = await app._store()
    async with working(app):
        await eventually(store.passes)
        run, _ = await store.run_pass("report")
        with pytest.raises(rota.JobFailed):
            await app.result(run, timeout_s=60)
    own = await app.enqueue("export", tenant="acme", delay_s=3600)
    # The scheduled task fails last for another job, whose error becomes the sample of their common group.
    jobs = [await app.enqueue(kind, parent=own.id, priority=7) for kind in ("export", "retrying", "report")]
    await testing.drain(app)
    dependent = await app.enqueue("export", tenant="acme", after=[jobs[1]])
    ids = [run, own.id, dependent.id, *(job.id for job in jobs)]
    fingerprints = {one.fingerprint for one in await store.tries(ids)}
    return Owned([str(job_id) for job_id in ids], sorted(fingerprints), "nobody")


async def test_the_api_shows_a_tenant_only_the_errors_of_schedules(site):
    things = await fail_jobs(site.app)
    paths = ["/api/jobs", "/api/errors", "/api/errors?q=zzs", "/api/periodic"]
    paths += [f"/api/jobs/{job_id}{part}" for job_id in things.ids for part in ("", "/related")]
    paths += [f"/api/errors/{fingerprint}" for fingerprint in things.fingerprints]
    tenant = await site.client(tenant="acme")
    seen = {path: await tenant.get(path) for path in paths}
    assert containing(seen, SECRET, "Zzsecret") == {}
    assert set(containing(seen, SCHEDULED)) >= {*paths[:4], f"/api/jobs/{things.ids[0]}"}
    assert sorted(seen[path].status_code for path in paths[-3:]) == [200, 404, 404]
    found = [(await tenant.get("/api/jobs", params={"fingerprint": one})).json()["jobs"] for one in things.fingerprints]
    assert [job["id"] for jobs in found for job in jobs] == [things.ids[0]]

    overview = json.dumps(await site.app.admin_jobs(rota.Viewer.of_tenant("acme")))
    assert SCHEDULED in overview and SECRET not in overview
    assert SECRET in json.dumps(await site.app.admin_jobs(rota.Viewer.everything()))


@pytest.mark.ci
async def test_no_route_shows_a_tenant_another_error(site):
    things = await fail_jobs(site.app)
    assert len(containing(await crawl(await site.client(), things), SECRET)) > 20
    seen = await crawl(await site.client(tenant="acme"), things)
    assert containing(seen, SECRET, "Zzsecret") == {}
    assert len(containing(seen, SCHEDULED)) > 10
