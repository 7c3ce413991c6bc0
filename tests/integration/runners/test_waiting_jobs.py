"""Jobs that wait for one machine block no others. The gateway and the runners are real processes."""

import asyncio
import json
import signal
from collections import Counter
from contextlib import asynccontextmanager
from types import SimpleNamespace

import aiohttp
import pytest

import rota
from rota.queue.job import ClaimRequest, NewJob
from rota.queue.limits import Limits
from rota.runners.client.io import opener
from rota.runners.gateway.io.devices import Devices
from tests.integration.programs import ROTA, run
from tests.integration.runners.runner_fabric import ORG, TOKEN, fabric_of


async def until(condition):
    async with asyncio.timeout(45):
        while not (await found if asyncio.iscoroutine(found := condition()) else found):
            await asyncio.sleep(0.05)


@asynccontextmanager
async def site_of(dsn, folder, environ=None, **options):
    """Runs a gateway, and a worker whose jobs keep their sessions until `release` is set if they are to `hold`."""
    with fabric_of(dsn, folder, **environ or {}) as fabric:
        app = rota.App(settings=fabric.settings)
        app.compute_policy(
            lambda tenant: rota.ComputePolicy(preference="runner-only" if tenant == ORG else "pool-only")
        )
        site = SimpleNamespace(app=app, fabric=fabric, release=asyncio.Event(), starts=Counter(), done=set())
        site.held, site.open, site.most_held, site.most_open = set(), set(), 0, 0

        @app.task(**options)
        async def encode(hold: bool, how: str, session: dict) -> None:
            ctx = rota.current()
            if how == "step":
                return await ctx.step("encode", lambda: use_session(ctx, hold, session))
            try:
                await use_session(ctx, hold, session)
            except rota.NoRunner:
                if how == "snooze":
                    raise rota.Snooze(60) from None
                raise

        async def use_session(ctx, hold, session):
            site.starts[ctx.id] += 1
            site.held.add(ctx.id)
            site.most_held = max(site.most_held, len(site.held))
            try:
                async with ctx.session("video.compile", **session):
                    site.open.add(ctx.id)
                    site.most_open = max(site.most_open, len(site.open))
                    if hold:
                        await site.release.wait()
                    site.open.remove(ctx.id)
                site.done.add(ctx.id)
            finally:
                site.held.remove(ctx.id)

        async def add(count, tenant=None, *, hold=False, how="", job=None, **session):
            payload = {"hold": hold, "how": how, "session": session}
            return [(await app.enqueue(encode, payload, tenant=tenant, **job or {})).id for _ in range(count)]

        async def scaling():
            url, headers = f"{fabric.settings.gateway_url}/internal/v1/scaling", {"Authorization": f"Bearer {TOKEN}"}
            async with aiohttp.request("GET", url, headers=headers) as response:
                return await response.json()

        async def count(condition, expected):
            return len(await database.fetch(f"SELECT FROM rota.jobs WHERE {condition}")) == expected

        database, worker = await app._database(), app.worker()
        site.add, site.scaling, site.devices = add, scaling, Devices(database)
        site.has = lambda condition, expected: until(lambda: count(condition, expected))
        site.waits, site.runs = worker._slots.held.waits["awaits_runner"], worker._executor._running
        running = asyncio.create_task(worker.run())
        try:
            yield site
        finally:
            worker.stop(now=True)
            await running
            await app.stop()


WAITING = "place <> 'worker' AND state = 'queued'"


async def why(site, job_id):
    command = [*ROTA, "jobs", "why", str(job_id), "--json"]
    done = await asyncio.to_thread(run, command, folder=site.fabric.folder, environ=site.fabric.environ)
    report = json.loads(done.out)
    return report | {"codes": {gate["code"] for gate in report["gates"]}}


@pytest.mark.ci
async def test_a_desktop_that_is_off_blocks_no_other_tenant(migrated_dsn, tmp_path, monkeypatch):
    async with site_of(migrated_dsn, tmp_path) as site:
        await site.fabric.pool_runner(site.devices, ROTA_RUNNER_SLOTS="12")
        with monkeypatch.context() as patch:
            patch.setattr(opener, "HOLD_S", 0.2)
            own = await site.add(12, ORG)
            await until(lambda: len(site.waits) == 10)
        first, last = await why(site, own[0]), await why(site, own[-1])
        assert first["headline"].startswith("waiting") and "in its queue" in first["line"]
        assert {"session_waiting", "no_runner"} <= first["codes"] & last["codes"]

        others = await site.add(11, "globex", hold=True)
        await until(lambda: len(site.open) == 10)
        assert site.starts == dict.fromkeys(own[:10] + others[:10], 1)

        # The jobs that get the desktop find no slot in the worker, and continue without one.
        await site.fabric.desktop(site.devices, ROTA_RUNNER_SLOTS="10")
        await until(lambda: site.done >= set(own[:10]))
        site.release.set()
        await site.has("place = 'worker' AND state = 'done' AND tries = 1", 23)
        assert site.most_held == 20 and set(site.starts.values()) == {1}


@pytest.mark.ci
async def test_a_tenant_at_its_cap_blocks_no_other(migrated_dsn, tmp_path):
    async with site_of(migrated_dsn, tmp_path, {"ROTA_GATEWAY_ORG_SLOTS": "2"}, tenant_limit=15) as site:
        await site.fabric.pool_runner(site.devices, ROTA_RUNNER_SLOTS="4")
        capped = await site.add(30, "initech", hold=True)
        await until(lambda: len(site.open) == 2)
        other = await site.add(1, "globex")
        await until(lambda: site.done)
        assert site.starts == dict.fromkeys(capped[:10] + other, 1)

        # This job would still be in the queue without a lent slot, so its wait does not count as running time.
        (early,) = await site.add(1, ORG, job={"timeout_s": 600})
        await until(lambda: early in {lease.job_id for lease in site.waits})
        assert site.runs[early].timeout.left_s == site.runs[early].timeout.left_s


@pytest.mark.ci
async def test_a_retry_does_not_stall_while_the_session_of_its_failed_try_ends(migrated_dsn, tmp_path):
    lease_s, tries = 8, []
    with fabric_of(migrated_dsn, tmp_path) as fabric:
        async with rota.App(settings=fabric.settings) as app:
            runner = await fabric.pool_runner(Devices(await app._database()))

            @app.task(lease_s=lease_s, max_tries=2, retry=rota.Fixed(0.1))
            async def encode() -> None:
                ctx = rota.current()
                tries.append(ctx.job.tries)
                if ctx.job.tries == 2:
                    asyncio.get_running_loop().call_later(lease_s, runner.signal, signal.SIGCONT)
                async with ctx.session("video.compile"):
                    if ctx.job.tries == 1:
                        runner.signal(signal.SIGSTOP)  # It cannot confirm the end of the session.
                        raise LookupError

            worker = app.worker()
            running = asyncio.create_task(worker.run())
            try:
                await app.result(await encode.aenqueue(), timeout_s=60)
            finally:
                runner.signal(signal.SIGCONT)
                worker.stop(now=True)
                await running
    assert tries == [1, 2]


async def test_a_claim_of_chosen_jobs_keeps_the_limits_and_pauses(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn))
    try:
        store = await app._store()
        ids = [added.id for added in await app.enqueue_many([NewJob("encode", tenant=name) for name in "aaabcd"])]
        await app.pause(tenant="b")
        request = ClaimRequest("encode", 10, 60, 3, None, Limits(fleet=2, tenant=1))
        assert {job.id for job in await store._claim_chosen(request, ids[1:], holder="one")} == {ids[1], ids[4]}
    finally:
        await app.stop()


@pytest.mark.parametrize("is_absent", [True, pytest.param(False, marks=pytest.mark.ci)])
async def test_a_full_worker_makes_room_only_if_a_runner_is_absent(migrated_dsn, tmp_path, is_absent, caplog):
    async with site_of(migrated_dsn, tmp_path) as site:
        await site.fabric.pool_runner(site.devices)
        if not is_absent:
            await site.fabric.pool_runner(site.devices, "gpu", ROTA_RUNNER_SLOTS="1", ROTA_RUNNER_LABELS="gpu")
            await site.add(1, hold=True, require_labels="gpu")
            await until(lambda: site.open)
        first = await site.add(10, require_labels="gpu")
        await until(lambda: len(site.waits) == 10)
        only_once = await site.add(1, require_labels="gpu", job={"max_tries": 1})
        await until(lambda: len(site.waits) == 11)
        await site.add(15, require_labels="gpu")
        (hidden,) = await site.add(1)
        await site.add(15, require_labels="gpu")
        await site.add(1)
        if is_absent:
            await until(lambda: hidden in site.done)
            assert site.held >= {*first, *only_once}
            requeued = site.starts.keys() - site.held - site.done
            assert all(f"job requeued: its runner is absent job_id='{one}'" in caplog.text for one in requeued)
            await until(lambda: shows(site, min(requeued), "needed room for a job that could start"))
            await site.fabric.pool_runner(site.devices, "gpu", ROTA_RUNNER_SLOTS="4", ROTA_RUNNER_LABELS="gpu")
        else:
            await until(lambda: len(site.held) >= 15)
            (urgent,) = await site.add(1, job={"priority": 5})
            await until(lambda: urgent in site.done)
            site.release.set()
        await site.has("place = 'worker' AND (state <> 'done' OR tries > 1)", 0)
        assert site.most_held <= 20
        assert (set(site.starts.values()) == {1}) != is_absent


async def shows(site, job_id, text):
    command = [*ROTA, "jobs", "show", str(job_id), "--json"]
    return text in (await asyncio.to_thread(run, command, folder=site.fabric.folder, environ=site.fabric.environ)).out


@pytest.mark.ci
async def test_the_demand_is_divided_by_labels(migrated_dsn, tmp_path):
    async with site_of(migrated_dsn, tmp_path) as site:
        await site.add(2, require_labels="region=eu")
        await site.add(1, require_labels="region=us")
        await site.has(WAITING, 3)
        assert (await site.scaling())["byLabels"] == [
            {"labels": ["region=eu"], "queued": 2, "running": 0},
            {"labels": ["region=us"], "queued": 1, "running": 0},
        ]


@pytest.mark.parametrize(("options", "queued"), [({}, 40), ({"limit": 10}, 10)])
@pytest.mark.ci
async def test_the_backlog_is_demand_unless_a_stated_limit_holds_it(migrated_dsn, tmp_path, options, queued):
    async with site_of(migrated_dsn, tmp_path, **options) as site:
        await site.add(40)
        await site.has(WAITING, 10)
        assert (await site.scaling())["queued"] == queued
        assert len(site.starts) == 10


@pytest.mark.ci
async def test_a_job_that_found_no_runner_stays_demand_and_starts_with_the_next(migrated_dsn, tmp_path):
    async with site_of(migrated_dsn, tmp_path) as site:
        jobs = [(await site.add(1, how=how, wait_s=2))[0] for how in ("snooze", "step", "", "")]
        await site.has("place = 'worker' AND run_after > now() OR state = 'cancelled'", 8)
        assert (await site.scaling())["queued"] == 4
        await site.app.cancel(jobs.pop())
        assert (await site.scaling())["queued"] == 3
        await site.fabric.pool_runner(site.devices, ROTA_RUNNER_SLOTS="2")
        await site.has("place = 'worker' AND state = 'done'", 2)
        assert (await site.scaling())["queued"] == 1
        assert site.starts[jobs[0]] == 1, "a delay that the task has chosen stays"
