"""Jobs that are retried together see the new outcomes of each other, in whatever order they are given."""

import asyncio
import json
from collections import Counter

import pytest

from rota.cli.queue import retries
from rota.queue.admin.actions import Action, Actor
from rota.queue.admin.bulk import selection
from rota.queue.admin.io import bulk_runner, matching
from rota.queue.admin.io.bulk import BulkActions
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, State, open_key
from rota.queue.monitor.search import SearchFilter
from tests.integration.cli.test_jobs_with_steps import rota  # noqa: F401 - a fixture
from tests.integration.queue.admin.test_bulk_actions import drain
from tests.integration.waiting import jobs  # noqa: F401 - a fixture

# ruff: noqa: F811

ROOT = Actor("root", None)


@pytest.fixture(params=["console", "command"])
def retry_all(request, jobs, monkeypatch):
    """Retries the matching jobs in chunks of `size`, and returns the counts. In the console, two runners compete."""

    async def retry(size=1, **fields):
        monkeypatch.setattr(matching, "CHUNK_MAX", size)
        monkeypatch.setattr(bulk_runner, "CHUNK_MAX", size)
        monkeypatch.setattr(bulk_runner, "CLAIM_S", -1.0)
        if request.param == "command":
            selected = selection(Action.RETRY, SearchFilter(**fields), actor=ROOT, as_of=await jobs.store.clock())
            chunks = matching.MatchingJobs(jobs.database, Action.RETRY, selected, actor=ROOT).apply()
            return Counter([one.outcome async for results in chunks for one in results])
        bulks = BulkActions(jobs.database)
        started = await bulks.start(Action.RETRY, SearchFilter(**fields), actor=ROOT)
        await asyncio.gather(*(drain(bulk_runner.BulkRunner(jobs.database)) for _ in range(2)))
        return (await bulks.get(started.id, actor=ROOT)).outcomes

    return retry


async def run_all(jobs, outcome=Outcome.DONE):
    """Runs jobs until none is due, and returns their number."""
    count, wanted = 0, [ClaimRequest(kind, 1000, 300.0, 1) for kind in ("first", "later")]
    while claimed := await jobs.store.claim(wanted, holder="web:1:aa"):
        await jobs.store.finish([Finish(job.lease, outcome) for job in claimed])
        count += len(claimed)
    return count


async def failed_with_dependents(jobs, widths, **options):
    """Fails a job with layers of dependents. Each job runs after the whole layer before it."""
    layer = await jobs.store.enqueue_many([NewJob("first", **options)])
    for width in widths:
        layer = await jobs.store.enqueue_many([NewJob("later", after=tuple(job.id for job in layer))] * width)
    assert await run_all(jobs, Outcome.FAILED) == 1


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(("widths", "size"), [([500], 500), ([1] * 10, 3), ([4, 1, 4, 1], 3)])
async def test_all_dependents_run_across_chunks(jobs, retry_all, widths, size):
    await failed_with_dependents(jobs, widths)
    assert await retry_all(size) == {"retried": 1 + sum(widths)}
    assert await run_all(jobs) == 1 + sum(widths)


@pytest.mark.ci
async def test_dependents_of_a_job_that_is_not_retried_are_counted_once_as_cancelled(jobs, retry_all):
    await failed_with_dependents(jobs, [2, 1, 1, 3], dedupe=open_key("k"))
    assert await retry_all(3, kinds=("later",)) == {"cancelled_again": 7}
    await jobs.store.enqueue(NewJob("holder", dedupe=open_key("k")))
    assert await retry_all(3) == {"key_held": 1, "cancelled_again": 7}
    assert await run_all(jobs) == 0


async def test_a_child_that_runs_after_its_parent_is_retried_after_it(jobs, retry_all):
    parent = await jobs.start()
    await parent.spawn("next", "next", after=(parent.id,))
    await parent.end(Outcome.FAILED)
    assert await retry_all() == {"retried": 2}


@pytest.mark.ci
async def test_the_command_retries_by_filter(jobs, rota):
    await failed_with_dependents(jobs, [500], tenant="acme")
    assert "first: 1 failed\nDependents" in rota("jobs", "retry", "--failed", "--tenant", "acme", "--dry-run")
    assert "No matching" in rota("jobs", "retry", "--failed", "--tenant", "acme ", "--yes")
    assert "No matching" in rota("jobs", "retry", "--failed", "--payload", "a=1", "--yes")
    report = json.loads(rota("jobs", "retry", "--state", "failed,cancelled", "--yes", "--json"))
    assert (report["outcomes"], await run_all(jobs)) == ({"retried": 501}, 501)


@pytest.mark.ci
async def test_commands_that_change_jobs_refuse_an_empty_filter(jobs, rota):
    for option in ("--task", "--tenant", "--state", "--older", "--since", "--payload"):
        rota("jobs", "delete", option, "", "--yes", status=2)
    for command in ("pause", "resume", "jobs cancel", "jobs retry --failed"):
        assert "it is empty" in rota(*command.split(), "--tenant", " ", status=2)


async def test_dependents_are_retried_after_the_jobs_that_they_wait_for(jobs, capsys):
    chain = [await (await jobs.start()).end(Outcome.FAILED)]
    for _ in range(2):
        chain.insert(0, await jobs.add(after=(chain[0],)))
    await retries.retry_each(jobs.store, chain, as_json=False)
    assert [(await jobs.row(job_id)).state for job_id in chain] == [State.QUEUED] * 3
    assert [line.split()[0] for line in capsys.readouterr().out.splitlines()] == list(map(str, chain))


@pytest.mark.ci
async def test_a_bulk_retry_requeues_parents_after_their_children(jobs, retry_all):
    top = await jobs.start()
    await top.spawn("middle", "middle")
    middle = await jobs.claim("middle")
    await middle.spawn("leaf", "leaf", dedupe=open_key("k"))
    leaf = await (await jobs.claim("leaf")).end(Outcome.FAILED)
    for parent, child in ((middle, leaf), (top, middle.id)):
        await parent.join("all", [child])
        await parent.end(Outcome.FAILED)
    last = await jobs.add(after=(top.id,))
    assert await retry_all() == {"retried": 4}
    rows = await jobs.database.fetch("SELECT id FROM rota.open_jobs ORDER BY xmin::text::bigint")
    assert [row["id"] for row in rows] == [leaf, middle.id, top.id, last]


async def test_jobs_that_have_joined_each_other_are_retried_too(jobs):
    first, second = await jobs.start(), await jobs.start()
    await first.join("other", [second.id])
    await second.join("other", [first.id])
    ids = [await run.end(Outcome.FAILED) for run in (first, second)]
    await retries.retry_each(jobs.store, ids, as_json=True)
    assert [(await jobs.row(job_id)).state for job_id in ids] == [State.QUEUED] * 2
