"""Payloads and retry policies with a real worker, in every isolation and through every way to enqueue."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
import pytest
from django.utils.functional import lazystr
from django.utils.safestring import SafeString

import rota
from tests.integration.worker import payload_program
from tests.integration.worker.payload_program import Draft, Page
from tests.integration.worker.test_worker import made_bench, until, working

pytestmark = pytest.mark.ci

WAIT_S = 120.0


@pytest.fixture
async def bench(migrated_dsn):
    async with made_bench(migrated_dsn, poll_s=0.05) as made:
        yield made


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["async", "thread", "process"])
async def test_paths_string_subclasses_and_none_round_trip(bench, isolation):
    payload_program.declare(bench.app, isolation)
    job = await bench.app.enqueue("render", Page(Path("a/b.html"), SafeString("<b>"), 1e23), tenant=lazystr("acme"))
    async with working(bench.app):
        assert await bench.app.result(job, timeout_s=WAIT_S) == "b.html <b> 1e+23 $.author"
        follow_up = await bench.conn.fetchrow("SELECT id, tenant, dedupe_key FROM rota.jobs WHERE kind = 'count'")
        assert (await bench.ends(follow_up["id"], within_s=WAIT_S)).last_error == "got None"
    assert (follow_up["tenant"], follow_up["dedupe_key"]) == ("acme", "key")
    progress = json.loads((await bench.row(job.id)).progress)
    assert progress == {"fraction": 0.5, "text": "half", "title": "<b>", "path": "a/b.html"}


async def test_every_way_to_enqueue_refuses_a_payload_that_would_change_a_field(bench):
    app, draft = bench.app, Draft(Path("a"), "title")
    payload_program.declare(app, "thread")

    async def in_a_batch(kind):
        async with app.batch() as batch:
            batch.add(kind, draft)

    for kind in ("render", payload_program.render):
        for route in (
            lambda kind: app.enqueue(kind, draft),
            lambda kind: app.sync.enqueue(kind, draft),
            lambda kind: app.enqueue_many([app.new(kind, draft)]),
            lambda kind: app.enqueue_batch([], then=(kind, draft)),
            in_a_batch,
        ):
            with pytest.raises(rota.PayloadError, match=r"\$\.author "):
                await route(kind)
    assert await bench.value("SELECT count(*) FROM rota.jobs") == 0


async def test_a_large_float_in_an_untyped_payload_stays_a_float(bench):
    @bench.app.job
    async def show(ctx, payload):
        return repr(payload)

    payload = [1e16, -1e23, 1.5e300, 1e-7, "1e23,", 10**23]
    job = await bench.app.enqueue(show, payload)
    async with working(bench.app):
        assert await bench.app.result(job, timeout_s=WAIT_S) == repr(payload)


async def test_a_payload_from_sql_that_is_deeper_than_the_limit_arrives_whole(bench):
    @bench.app.job
    async def work(ctx, payload: Any):
        depth = 1
        while payload:
            payload, depth = payload[0], depth + 1
        bench.ran.append(depth)

    payload = "(repeat('[', 12000) || repeat(']', 12000))::jsonb"
    job_id = await bench.value(f"SELECT rota.add_plain_job('work', {payload}, 0, NULL)")
    async with working(bench.app):
        assert (await bench.ends(job_id, within_s=WAIT_S)).state == "done"
    assert bench.ran == [12000]


@dataclass
class Report:
    batch: rota.BatchCounts


class Closed(msgspec.Struct, forbid_unknown_fields=True):
    order: int


async def test_the_follow_up_of_a_batch_gets_its_counts_or_is_refused(bench):
    app = bench.app
    app.job("closed", payload=Closed)(lambda ctx, payload: None)
    app.job("report", payload=Report | None)(lambda ctx, payload: payload.batch.jobs)
    with pytest.raises(rota.PayloadError, match=r"\$\.batch"):
        await app.enqueue_batch([], then=("closed", Closed(1)))
    with pytest.raises(rota.EnqueueError, match=r"give \(task, payload\)"):
        await app.enqueue_batch([], then="report")
    batch = await app.enqueue_batch([app.new("closed", Closed(1))], then=("report", None))
    async with working(app):
        await app.result(batch.jobs[0], timeout_s=WAIT_S)
        await until(
            lambda: bench.value("SELECT count(*) FROM rota.jobs WHERE kind = 'report'"), what="it", within_s=WAIT_S
        )
        assert await app.result((await app.batch_status(batch.id)).then_id, timeout_s=WAIT_S) == 1


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("wait_s", "reason"),
    [(lambda: 1 / 0, "ZeroDivisionError"), (lambda: None, "NoneType"), (lambda: [1], "list")],
)
async def test_a_broken_retry_policy_does_not_leave_the_job_leased(bench, wait_s, reason):
    class Broken:
        def wait_s(self, tries, *, random):
            return wait_s()

    @bench.app.job(retry=Broken())
    async def work(ctx):
        raise ValueError("out of paper")

    job = await bench.app.enqueue(work)
    async with working(bench.app):
        row = await bench.reaches(job.id, lambda row: row.last_error is not None, within_s=WAIT_S)
    assert row.state is rota.State.QUEUED
    assert row.last_error.startswith("ValueError: out of paper")
    assert reason in row.last_error.partition("the retry policy failed, so the job waits 30 s: ")[2]
