"""Both stores do with each option what its declaration says about duplicates and retries."""

from datetime import timedelta
from uuid import UUID

import pytest

import rota
from rota.model.stored_options import OPTIONS
from rota.queue.new_job import build_job

RULES = {
    "kept": lambda old, new: old,
    "higher": max,
    "later": max,
    "earlier": min,
    "newer": lambda old, new: new,
}
# The key makes the duplicate, and dependencies are not columns. test_after.py covers those.
STORED = [option for option in OPTIONS if option.name not in ("dedupe", "after", "if_failed")]


def sample(option, number, queue):
    """Returns a keyword argument whose value grows with the number."""
    time = queue.now + timedelta(hours=number)
    others = {
        "tenant": str(number),
        "run_after": time,
        "delay_s": number,
        "parent": UUID(int=number),
        "expires": time,
        "metadata": {"n": number},
        "key_limit": rota.KeyLimit(str(number), concurrency=number, rate=rota.Rate(number, number)),
    }
    return {option.name: option.check.type(number) if option.check else others[option.name]}


async def stored(queue, option, job_id):
    row = await queue.row(job_id)
    return [getattr(row, column.name) for column in option.columns] or [row.run_after]


async def add(queue, /, **options):
    return (await queue.call("enqueue", build_job("work", [], **options), now=queue.now)).id


@pytest.mark.parametrize("key", [rota.replace_key, rota.merge_key, rota.open_key])
async def test_a_duplicate_changes_a_job_as_declared(queue, key):
    # test_key_sharing.py covers tenants.
    for option in (option for option in STORED if option.duplicate != "common"):
        for numbers in ((1, 2), (2, 1)):
            given = [sample(option, number, queue) for number in numbers]
            old, new = [await stored(queue, option, await add(queue, **one)) for one in given]
            first, job_id = [await add(queue, dedupe=key(f"{option.name} {numbers}"), **one) for one in given]
            rule = "kept" if key is rota.open_key and option.duplicate not in ("later", "higher") else option.duplicate
            # Merged payloads cannot run under two limits.
            is_separate = rule == "separate" or (key, option.name) == (rota.merge_key, "key_limit")
            assert (first != job_id) == is_separate, option.name
            rule = "newer" if is_separate else rule
            assert old != new, option.name
            assert await stored(queue, option, job_id) == list(map(RULES[rule], old, new, strict=True)), option.name


async def test_a_retry_keeps_or_resets_an_option_as_declared(queue):
    for option in STORED:
        job_id = await add(queue, **sample(option, 2, queue))
        expected = await stored(queue, option, job_id if option.retry == "kept" else await add(queue))
        await queue.cancel(job_id)
        await queue.retry(job_id)
        assert await stored(queue, option, job_id) == expected, option.name
