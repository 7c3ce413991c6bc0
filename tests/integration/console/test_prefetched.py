"""A job that waits in its worker for a slot is not shown as running."""

import json
import re

import pytest

from rota.queue.job import ClaimRequest
from rota.queue.monitor.io.queries import MonitorQueries
from tests.integration.console.sites import text_of
from tests.integration.queue.admin.seeding import HOLDER, add, query

REGISTER = """
    INSERT INTO rota.servers (holder, host, pid, version, role, settings_digest, kinds, running, passes, draining,
                              started_at, seen_at, facts)
    VALUES ($1, 'web-1', 7, '1', 'all', '', '{"mail": 3, "film": 3}', '{}', '{}', false, now(), now(), $2::text::jsonb)
"""


async def prefetch(app, kind, *, free, more):
    ids = await add(app, kind=kind, count=free + more)
    await (await app._store()).claim([ClaimRequest(kind, free, 300.0, 3, prefetch=more)], holder=HOLDER)
    return ids


async def prefetched(app):
    return {one.kind: one.prefetched for one in await MonitorQueries(await app._database()).counts(ended=False)}


@pytest.mark.parametrize(("concurrency", "expected"), [(0, {"mail": 5, "film": 0}), (4, {"mail": 5, "film": 1})])
async def test_jobs_without_a_recorded_start_run_as_far_as_their_worker_has_slots(app, concurrency, expected):
    async with app:
        facts = {"concurrency": concurrency, "concurrency_kinds": ["mail", "film"]}
        await query(app, REGISTER, HOLDER, json.dumps(facts))
        await prefetch(app, "mail", free=0, more=8)
        await prefetch(app, "film", free=1, more=1)
        assert await prefetched(app) == expected

        await query(app, "UPDATE rota.open_jobs SET heartbeat_at = now()")
        assert await prefetched(app) == {"mail": 0, "film": 0}
        await query(app, "UPDATE rota.open_jobs SET prefetch_epoch = lease_epoch WHERE kind = 'film'")
        assert await prefetched(app) == {"mail": 0, "film": 2}


async def test_pages_leave_them_out_of_running_and_the_api_adds_a_field(app, site):
    ids, client = await prefetch(app, "mail", free=2, more=6), await site.client()
    total = (await client.get("/api/overview")).json()["total"]
    (queue,) = (await client.get("/api/queues")).json()["queues"]
    assert (total["running"], total["prefetched"]) == (queue["running"], queue["prefetched"]) == (8, 6)
    for path in ("/", "/queues"):
        page = (await client.get(path)).text
        assert set(re.findall(r'state=running">(?:Running<strong>)?(\d+)<', page)) == {"2"}
        assert "6 prefetched" in page
    assert [(await client.get(f"/api/jobs/{one}")).json()["prefetched"] for one in (ids[0], ids[-1])] == [False, True]
    assert "It is prefetched" in text_of(await client.get(f"/jobs/{ids[-1]}"))
