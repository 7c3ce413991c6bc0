"""A retry never lets the loser of a race win with a message or a result that came after the decision."""

import asyncio

import pytest

import rota
from tests.conformance.test_calls_between_steps import program

__all__ = ["program"]  # a fixture


async def first(calls, ctx):
    return (await ctx.first(**calls))[0]


async def without_cancelling(calls, _ctx):
    tasks = {asyncio.ensure_future(call): name for name, call in calls.items()}
    done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    return tasks[done.pop()]


async def rejected_expense(program, *, reject="wait", approve="receive", race=first, is_approved=True):
    """Returns a job that has failed after "reject" has won and "approve" has followed, and its decisions."""
    app, decisions = program.app, []

    @app.job
    async def review(ctx):
        await ctx.wait("approve")

    @app.job(max_tries=1)
    async def expense(ctx):
        reviewer = await ctx.spawn("reviewer", review)
        calls = {
            "approve": ctx.join("approve", [reviewer]) if approve == "join" else ctx.receive("approve", "approve"),
            "reject": ctx.wait("reject") if reject == "wait" else ctx.receive("reject", "reject"),
        }
        await ctx.step("decide", decisions.append, await race(calls, ctx))
        await ctx.wait("booked")
        raise rota.Fail("The mail server is down")

    (job,) = await program.run(expense)
    await (app.signal if reject == "wait" else app.send)(job.id, "reject", None)
    await program.drain()
    if is_approved and approve == "join":
        await app.signal((await app.steps(job.id))[0].child_id, "approve")
    elif is_approved:
        await app.send(job.id, "approve", None)
    await program.drain()
    await app.signal(job.id, "booked")
    await program.drain()
    assert decisions == ["reject"]
    return job.id, decisions


async def retried(program, job_id, **choice):
    changes = await program.app.jobs.retry(ids=[job_id], **choice)
    await program.drain()
    return list(changes.skipped.values())


@pytest.mark.parametrize(("approve", "race"), [("receive", first), ("join", first), ("receive", without_cancelling)])
async def test_the_signal_that_has_won_is_not_discarded_for_a_late_rival(program, approve, race, caplog):
    job_id, decisions = await rejected_expense(program, approve=approve, race=race)
    assert await retried(program, job_id, from_step="reject") == ["needs_choice"]
    assert "step 'approve' would win at once" in caplog.text
    assert await retried(program, job_id, from_step="reject", keep_signals=True) == []
    assert decisions == ["reject"] * 2
    # A restart adds a new child, but keeps the message.
    assert await retried(program, job_id, restart=True) == ([] if approve == "join" else ["needs_choice"])
    assert decisions == ["reject"] * 2


@pytest.mark.parametrize("approve", ["receive", "join"])
async def test_a_message_that_has_won_wins_again(program, approve):
    job_id, decisions = await rejected_expense(program, reject="receive", approve=approve)
    assert await retried(program, job_id, from_step="reject") == []
    assert decisions == ["reject"] * 2


@pytest.mark.parametrize("approve", ["receive", "join"])
async def test_a_race_without_a_late_rival_waits_again(program, approve):
    job_id, decisions = await rejected_expense(program, approve=approve, is_approved=False)
    assert await retried(program, job_id, from_step="reject") == []
    assert decisions == ["reject"]


async def test_a_chat_keeps_the_message_that_came_after_a_reminder(program):
    app, inputs = program.app, []

    @app.job(max_tries=1)
    async def chat(ctx):
        await ctx.first(text=ctx.receive("first", "chat"), reminder=ctx.sleep("reminder", 60))
        await ctx.step("answer", inputs.append, await ctx.receive("second", "chat"))
        raise rota.Fail("The model is down")

    (job,) = await program.run(chat)
    await app.send(job.id, "chat", "hello")
    await app.send(job.id, "chat", "again")
    await program.drain()
    assert await retried(program, job.id, from_step="reminder") == []
    assert inputs == ["hello", "again"]
