"""A signal or message that does not fit its type stays with its job, and no step receives it again."""

from dataclasses import asdict

import pytest

from rota.queue.arguments import signals
from rota.queue.arguments.signals import UNREAD_BYTES_MAX, UNREAD_MAX
from rota.queue.job import Outcome
from rota.queue.steps import RESULT_BYTES_MAX, Discard, StepType, Wait
from tests.conformance.step_calls import replace_notes, send, signal, started, write, write_all
from tests.conformance.test_messages import receive, unread


async def kept(queue, job_id):
    """Returns the rejected values of a job, oldest first."""
    if queue.memory is not None:
        return [asdict(one) for one in queue.memory.steps.mailbox(job_id).rejected]
    query = """SELECT type, name, step, sent_at, reason, value, notes FROM rota.rejected_values
               WHERE job_id = $1 ORDER BY number"""
    return [dict(row) for row in await queue.inner.database.fetch(query, job_id)]


async def values(queue, job_id):
    return [one["value"] for one in await kept(queue, job_id)]


async def reject(queue, lease, value, *, tries=1):
    await send(queue, lease.job_id, "chat", value)
    await write(queue, receive(lease, 1))
    await write(queue, Discard(lease, "r1", 1, StepType.RECEIVE, "not a name", tries))


async def test_each_rejected_value_is_kept_once_with_its_notes_time_and_reason(queue):
    lease, sent_at = await started(queue), queue.now
    await signal(queue, lease.job_id, "go", '"soon"')
    await send(queue, lease.job_id, "chat", '{"b": 1, "a": 2}', "k")
    queue.advance(10)
    await write_all(queue, Wait(lease, "go", 1), receive(lease, 2))
    await replace_notes(queue, lease, "go", "first notes")
    await replace_notes(queue, lease, "r2", "second notes")
    for _ in range(2):  # A worker repeats a write whose answer is lost.
        await write(queue, Discard(lease, "go", 1, StepType.WAIT, "not a number"))
        await write(queue, Discard(lease, "r2", 2, StepType.RECEIVE, "not a name"))
    assert [tuple(one.values()) for one in await kept(queue, lease.job_id)] == [
        ("signal", "go", "go", sent_at, "not a number", '"soon"', "first notes"),
        ("message", "chat", "r2", sent_at, "not a name", '{"b": 1, "a": 2}', "second notes"),
    ]


@pytest.mark.parametrize("options", [None, {}, {"restart": True}, {"from_step": "r1"}])
async def test_rejected_values_outlast_again_and_retries_and_are_not_received(queue, options):
    lease = await started(queue)
    await reject(queue, lease, "1")
    await queue.finish_one(lease, Outcome.AGAIN if options is None else Outcome.FAILED)
    if options is not None:
        await queue.call("retry", lease.job_id, now=queue.now, **options)
    lease = await queue.claim_one(lease.job_id)
    assert await unread(queue, lease) == []
    await reject(queue, lease, "2", tries=2)
    assert await values(queue, lease.job_id) == ["1", "2"]


async def test_rejected_values_are_deleted_with_their_job(queue):
    lease, other = await started(queue), await started(queue)
    await reject(queue, lease, "1")
    await reject(queue, other, "2")
    await queue.finish_one(lease, Outcome.DONE)
    assert await values(queue, lease.job_id) == ["1"]
    queue.advance(10)
    assert await queue.prune(keep_s=5) == 1
    assert (await values(queue, lease.job_id), await values(queue, other.job_id)) == ([], ["2"])


async def test_the_oldest_value_is_deleted_beyond_the_limit_on_their_number(queue):
    lease = await started(queue)
    await reject(queue, lease, "1")
    if queue.memory is not None:
        queue.memory.steps.mailbox(lease.job_id).rejected *= UNREAD_MAX - 1
    else:
        copies = """INSERT INTO rota.rejected_values SELECT job_id, n, n, sent_at, type, name, step, reason, value
                    FROM rota.rejected_values, generate_series(2, $1::integer) AS n"""
        await queue.inner.database.fetch(copies, UNREAD_MAX - 1)
    await reject(queue, lease, "2", tries=2)
    assert await values(queue, lease.job_id) == ["1"] * (UNREAD_MAX - 1) + ["2"]
    await reject(queue, lease, "3", tries=3)
    assert await values(queue, lease.job_id) == ["1"] * (UNREAD_MAX - 2) + ["2", "3"]


async def test_the_sizes_of_the_values_add_up_to_their_limit(queue, monkeypatch):
    lease = await started(queue)
    await reject(queue, lease, "1")
    await reject(queue, lease, "2", tries=2)
    # Leave room for one more byte, without sending large values.
    if queue.memory is not None:
        monkeypatch.setattr(signals, "UNREAD_BYTES_MAX", 3)
    else:
        enlarge = "UPDATE rota.rejected_values SET bytes_total = bytes_total + $1 WHERE number = 2"
        await queue.inner.database.fetch(enlarge, UNREAD_BYTES_MAX - 3)
    await reject(queue, lease, "3", tries=3)
    assert await values(queue, lease.job_id) == ["1", "2", "3"]
    await reject(queue, lease, "4", tries=4)
    assert await values(queue, lease.job_id) == ["2", "3", "4"]


@pytest.mark.ci
async def test_the_oldest_values_are_deleted_beyond_the_limit_on_their_size(queue):
    lease, large = await started(queue), '"' + "é" * (RESULT_BYTES_MAX // 2 - 1) + '"'
    fitting = UNREAD_BYTES_MAX // RESULT_BYTES_MAX
    sent = ["1", "2", *[large] * fitting]
    for tries, value in enumerate(sent[:-1], start=1):
        await reject(queue, lease, value, tries=tries)
    assert len(await kept(queue, lease.job_id)) == fitting + 1
    await reject(queue, lease, large, tries=len(sent))
    assert [len(value) for value in await values(queue, lease.job_id)] == [len(large)] * fitting
