"""`rota jobs send`, `--key`, and how the other commands show messages."""

import json

import pytest

from rota.queue.job import Finish, Outcome, forever_key, open_key
from rota.queue.steps import Discard, StepType
from tests.integration.cli.test_jobs_with_steps import rota  # noqa: F401 - a fixture
from tests.integration.waiting import jobs  # noqa: F401 - a fixture

pytestmark = pytest.mark.ci

# ruff: noqa: F811


async def test_messages_and_signals_are_sent_by_id_or_by_key(jobs, rota):
    run = await jobs.start("chat", dedupe=open_key("chat-7"))
    await run.receive("turn-0", "chat")
    await run.suspend("turn-0")
    assert "waiting for a message without a timeout" in rota("doctor", status=1)
    assert "Did you mean 'chat'?" in rota("jobs", "send", run.id, "caht", "-5")
    once = ("jobs", "send", "--key", "chat-7", "chat", "Hello", "--idempotency-key", "k")
    assert 'Value: "Hello"' in rota(*once)
    assert json.loads(rota(*once, "--json", status=1))["sent"] is False
    assert f"{run.id}: The signal 'go' is stored" in rota("jobs", "signal", "--key", "chat-7", "go")
    (report,) = json.loads(rota("jobs", "show", run.id, "--json"))
    assert [(one["name"], one["value"]) for one in report["messages"]] == [("caht", -5), ("chat", "Hello")]

    assert "needs a VALUE" in rota("jobs", "send", run.id, "chat", status=2)
    assert "either a job id or --key" in rota("jobs", "signal", run.id, "go", "--key", "chat-7", status=2)
    assert "No job holds the key 'other'" in rota("jobs", "signal", "--key", "other", "go", status=1)
    await jobs.add(dedupe=forever_key("chat-7"))
    assert "Several jobs hold the key" in rota(*once, status=2)


async def test_rejected_and_unread_messages_are_shown(jobs, rota):
    run = await jobs.start("chat")
    await jobs.store.steps.send(run.id, "chat", "1")
    await jobs.store.steps.send(run.id, "approval", '"yes"')
    await run.receive("turn-0", "chat", 3600)
    await jobs.store.steps.write([Discard(run.lease, "turn-0", 1, StepType.RECEIVE, "Expected `str`")])
    await run.receive("turn-0", "chat")
    await run.wait("approval")
    await run.suspend("turn-0", "approval")
    shown, why = (" ".join(rota("jobs", command, run.id).split()) for command in ("show", "why"))
    assert "1 rejected: Expected `str`" in shown and "unread message" in shown.lower() and '"yes"' in shown
    assert "waiting for message chat" in why and "A message was rejected" in why and "Expected `str`" in why
    assert "Unread messages: approval. ctx.wait needs app.signal" in why
    assert "message chat turn-0" in shown and "ago: 1 Rejected by step turn-0: Expected `str`" in why
    async with jobs.store.database.acquire() as conn:
        await conn.execute("UPDATE rota.rejected_values SET number = 3")
    (report,) = json.loads(rota("jobs", "show", run.id, "--json"))
    (rejected,) = report["rejected"].pop("latest")
    assert (rejected["value"], rejected["reason"], report["rejected"]) == (
        1,
        "Expected `str`",
        {"kept": 1, "deleted": 2},
    )


async def test_the_unread_messages_of_an_ended_job_are_shown(jobs, rota):
    run = await jobs.start("chat")
    await jobs.store.steps.send(run.id, "chat", '"too late"')
    await jobs.store.finish([Finish(run.lease, Outcome.DONE)])
    assert '"too late"' in rota("jobs", "show", run.id)
    assert "It left 1 message unread" in rota("jobs", "why", run.id)


async def test_a_wake_up_that_is_left_to_a_poll_asks_for_a_worker_and_is_no_fault(jobs, rota):
    run = await jobs.start("chat")
    await run.wait("go")
    await run.suspend("go")
    async with jobs.store.database.acquire() as conn:
        async with conn.transaction(isolation="serializable"):
            await conn.execute("SELECT rota.signal($1, 'go')", run.id)
        assert await conn.fetchval("SELECT rota.demand()") == 1
    assert "The next poll" in rota("jobs", "why", run.id)
    assert "an event that has happened" not in " ".join(rota("doctor", status=1).split())
