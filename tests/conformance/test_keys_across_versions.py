"""Unique keys while the old and the new code of a task both enqueue."""

import json

import pytest

import rota
from tests.conformance.queues import claim_request
from tests.conformance.test_duplicates import MERGE, REPLACE
from tests.conformance.test_start_conditions import admit

OLD, NEW = rota.App(settings=rota.Settings()), rota.App(settings=rota.Settings())


@OLD.task
def notify(ids: list[int]): ...


@NEW.task("notify", upgrade=lambda old: {"user_ids": old["ids"]})
def notify_users(user_ids: list[int]): ...


@NEW.task(aliases=["bill"], upgrade=lambda old: {"amounts": [100 * one for one in old["amounts"]]})
def charge(amounts: list[int]): ...


def bill(amount, key, **options):
    return OLD.new("bill", {"amounts": [amount]}, dedupe=key, **options)


async def start(queue):
    await admit(queue)
    return await queue.claim(*map(claim_request, ("notify", "bill", "charge")))


async def run(queue, *jobs):
    for job in jobs:
        await queue.enqueue(job)
    rows = []
    while started := await start(queue):
        rows += [await queue.row(job.id) for job in started]
        await queue.finish_each(*(job.lease for job in started))
    return [(row.kind, *json.loads(row.payload).values()) for row in rows]


async def test_only_the_arguments_of_one_version_merge(queue):
    old, new = notify.using(dedupe=MERGE), notify_users.using(dedupe=MERGE)
    ran = await run(queue, old.new([1]), new.new([2]), new.new([3]), old.new([4]))
    assert ran == [("notify", [1]), ("notify", [2, 3]), ("notify", [4])]


@pytest.mark.parametrize("key", [REPLACE, rota.debounce_key("k", wait_s=0)])
async def test_a_replaced_job_gets_the_name_that_explains_its_payload(queue, key):
    new = charge.using(dedupe=key).new([200])
    assert await run(queue, bill(1, key), new) == [("charge", [200])]
    assert await run(queue, new, bill(3, key)) == [("bill", [3])]


async def test_both_jobs_run_for_a_merge_a_limit_key_or_another_task(queue):
    both = [("bill", [1]), ("charge", [200])]
    assert await run(queue, charge.using(dedupe=REPLACE).new([200]), bill(1, MERGE)) == both[::-1]
    new = charge.using(dedupe=REPLACE).new([200])
    assert await run(queue, bill(1, REPLACE, key_limit=rota.KeyLimit("l", concurrency=1)), new) == both
    assert await run(queue, notify.using(dedupe=REPLACE).new([1]), new) == [("notify", [1]), both[1]]


async def test_a_batch_counts_the_job_of_a_former_name_as_its_own(queue):
    key = rota.open_key("k")
    await queue.enqueue(bill(1, key))
    batch_id, _ = await queue.add_batch(charge.using(dedupe=key).new([100]))
    await run(queue)
    assert (await queue.batch(batch_id)).done == 1
