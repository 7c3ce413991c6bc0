"""Streams: offsets, fencing, limits, replays, and what Again, a retry and retention do to them."""

import inspect
import itertools

import pytest

from rota.model.lease import Lease
from rota.queue.job import Outcome
from rota.queue.steps import Succeeded
from rota.queue.streams import Append, Emitted, StoredItem, StreamPage, StreamTail
from tests.conformance.queues import UNKNOWN_ID
from tests.conformance.step_calls import started, write, write_all

SEQUENCE = itertools.count(1)


async def call(queue, name, *args, **options):
    result = getattr(queue.inner.streams, name)(*args, **options)
    return await result if inspect.isawaitable(result) else result


async def append(queue, lease, *items, sequence=None):
    emitted = [Emitted(item, "talk") if isinstance(item, str) else item for item in items]
    return (await call(queue, "append", [Append(lease, sequence or next(SEQUENCE), emitted)], now=queue.now))[0]


async def values(queue, job_id, offset=0):
    (page,) = await call(queue, "pages", [(job_id, offset)])
    assert [item.offset for item in page.items] == list(range(offset, offset + len(page.items)))
    return [item.value for item in page.items]


def between(value, after_step="", place=0, calls=0):
    return Emitted(value, None, after_step, place, calls)


async def next_run(queue, lease, outcome=Outcome.RETRY):
    await queue.finish_one(lease, outcome)
    return await queue.claim_one(lease.job_id)


async def test_items_are_stored_exactly_and_read_from_any_offset(queue):
    one, two = await started(queue), await started(queue)
    text = '{"z":1.0,"a":"\\u0000é"}'
    appends = [Append(two, 1, [Emitted("2")]), Append(one, 1, [Emitted(text, "talk", tries=3), Emitted("1")])]
    assert await call(queue, "append", appends, now=queue.now) == ["stored", "stored"]
    await queue.finish_one(two, Outcome.DONE)
    first, second = StoredItem(0, text, "talk", 1, 3, queue.now), StoredItem(1, "1", None, 1, 1, queue.now)
    starts = [(one.job_id, 0), (UNKNOWN_ID, 0), (one.job_id, 1), (one.job_id, 9), (two.job_id, 1)]
    assert await call(queue, "pages", starts) == [
        StreamPage([first, second], False),
        None,
        StreamPage([second], False),
        StreamPage([], False),
        StreamPage([], True),
    ]
    assert await call(queue, "tail", one.job_id, items=1, chars=5) == StreamTail(2, len(text) + 2, [second])
    assert (await call(queue, "tail", one.job_id, items=5, chars=4)).last[0].value == '{"z"'
    assert await call(queue, "tail", UNKNOWN_ID, items=1, chars=5) == StreamTail()


async def test_only_the_holder_of_the_lease_appends_and_only_once(queue):
    lease = await started(queue)
    assert await append(queue, Lease(lease.job_id, 7), "0") == "lost"
    for sequence, value in ((1, "1"), (1, "1"), (2, "2"), (1, "1")):
        assert await append(queue, lease, value, sequence=sequence) == "stored"
    later = await next_run(queue, lease)
    assert await append(queue, lease, "0") == "lost"
    assert await append(queue, later, "3", sequence=1) == "stored"
    await queue.finish_one(later, Outcome.DONE)
    assert await append(queue, later, "0") == "lost"
    assert await values(queue, lease.job_id) == ["1", "2", "3"]


@pytest.mark.parametrize(("limit", "value"), [("ITEMS_MAX", 2), ("BYTES_MAX", 9)])
async def test_the_limits_count_over_all_runs(queue, monkeypatch, limit, value):
    monkeypatch.setattr(f"rota.queue.streams.{limit}", value)
    lease = await started(queue)
    assert await append(queue, lease, '"é"') == "stored"
    lease = await next_run(queue, lease, Outcome.AGAIN)
    for _ in range(2):
        assert await append(queue, lease, '"é"', '"é"', "1", sequence=1) == "full"
    assert await values(queue, lease.job_id) == ['"é"', '"é"']


@pytest.mark.parametrize(("limit", "value"), [("PAGE_ITEMS_MAX", 2), ("PAGE_BYTES_MAX", 3)])
async def test_a_page_is_limited(queue, monkeypatch, limit, value):
    monkeypatch.setattr(f"rota.queue.streams.{limit}", value)
    lease = await started(queue)
    await append(queue, lease, "10", "11", "12", "13")
    assert await values(queue, lease.job_id, 1) == ["11", "12"]


async def test_a_job_without_steps_emits_everything_again(queue):
    lease = await started(queue)
    await append(queue, lease, between("1"))
    await append(queue, await next_run(queue, lease), between("1"))
    assert await values(queue, lease.job_id) == ["1", "1"]


async def test_a_replay_adds_only_what_is_new(queue):
    lease = await started(queue)
    await append(queue, lease, between("1"), Emitted(None, calls=1))
    await write(queue, Succeeded(lease, "a", 1, "1"))
    await append(queue, lease, between("2", "a", 0, 1), between('"error"', "a", 1, 1), "5")
    replay = [between('"later"'), between("2", "a", 0, 1), between('"ok"', "a", 1, 1), between("2", "a", 2, 1), "5"]
    await append(queue, await next_run(queue, lease), *replay)
    assert await values(queue, lease.job_id) == ["1", "2", '"error"', "5", '"ok"', "2", "5"]


@pytest.mark.parametrize(
    ("options", "again"),
    [({}, ["9"]), ({"from_step": "b"}, ["9", "2"]), ({"restart": True}, ["0", "9", "2"]), (None, ["0", "9", "2"])],
)
async def test_a_manual_retry_and_again_continue_the_stream(queue, options, again):
    lease = await started(queue)
    await append(queue, lease, between("0"), between("1", "a", 0, 1), between("2", "b", 0, 2))
    await write_all(queue, Succeeded(lease, "a", 1, "1"), Succeeded(lease, "b", 2, "1"))
    await queue.finish_one(lease, Outcome.AGAIN if options is None else Outcome.FAILED)
    if options is not None:
        await queue.call("retry", lease.job_id, now=queue.now, **options)
    lease = await queue.claim_one(lease.job_id)
    await append(queue, lease, between("0"), between("9", "a", 0, 1), between("2", "b", 0, 2))
    assert await values(queue, lease.job_id) == ["0", "1", "2", *again]


async def test_retention_deletes_the_stream_with_its_job(queue):
    lease, other = await started(queue), await started(queue)
    await append(queue, lease, "1")
    await append(queue, other, "2")
    await queue.finish_one(lease, Outcome.DONE)
    queue.advance(10)
    assert await queue.prune(keep_s=5) == 1
    assert await call(queue, "tail", lease.job_id, items=1, chars=5) == StreamTail()
    assert await values(queue, other.job_id) == ["2"]
    if queue.memory is None:
        assert len(await queue.inner.database.fetch("SELECT FROM rota.stream_items")) == 1
