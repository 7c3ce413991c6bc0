"""Jobs that are retried together see the new outcomes of each other, in whatever order they are given."""

from rota.cli.queue import retries
from rota.queue.job import Outcome, State, open_key
from tests.integration.waiting import jobs  # noqa: F401 - a fixture

# ruff: noqa: F811


async def test_dependents_are_retried_after_the_jobs_that_they_wait_for(jobs, capsys):
    chain = [await (await jobs.start()).end(Outcome.FAILED)]
    for _ in range(2):
        chain.insert(0, await jobs.add(after=(chain[0],)))
    await retries.retry_each(jobs.store, chain, as_json=False)
    assert [(await jobs.row(job_id)).state for job_id in chain] == [State.QUEUED] * 3
    assert [line.split()[0] for line in capsys.readouterr().out.splitlines()] == list(map(str, chain))


async def test_a_bulk_retry_requeues_parents_after_their_children(jobs, monkeypatch):
    top = await jobs.start()
    await top.spawn("middle", "middle")
    middle = await jobs.claim("middle")
    await middle.spawn("leaf", "leaf", dedupe=open_key("k"))
    leaf = await (await jobs.claim("leaf")).end(Outcome.FAILED)
    for parent, child in ((middle, leaf), (top, middle.id)):
        await parent.join("all", [child])
        await parent.end(Outcome.FAILED)
    monkeypatch.setattr(retries, "PAGE_SIZE", 1)
    await retries.retry_many(jobs.store, kinds=None, since_s=None, yes=True, as_json=True)
    rows = await jobs.database.fetch("SELECT id FROM rota.open_jobs ORDER BY run_after")
    assert [row["id"] for row in rows] == [leaf, middle.id, top.id]


async def test_jobs_that_have_joined_each_other_are_retried_too(jobs):
    first, second = await jobs.start(), await jobs.start()
    await first.join("other", [second.id])
    await second.join("other", [first.id])
    ids = [await run.end(Outcome.FAILED) for run in (first, second)]
    await retries.retry_each(jobs.store, ids, as_json=True)
    assert [(await jobs.row(job_id)).state for job_id in ids] == [State.QUEUED] * 2
