"""A job's timeline and related jobs as operators see them, and their actions on a job with steps."""

from rota.queue.admin.actions import Action, ActionOutcome, Actor
from rota.queue.admin.details import StoredJson
from rota.queue.admin.io.actions import JobActions
from rota.queue.admin.io.inspector import JobInspector
from rota.queue.admin.tenant_view import for_tenant
from rota.queue.history.retry_plan import StepChoice
from rota.queue.job import Outcome, State
from rota.queue.monitor.explain import explain
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.overview import Viewer
from rota.queue.monitor.waits import is_deferred
from tests.integration.waiting import jobs  # noqa: F401 - a fixture

# ruff: noqa: F811
ROOT = Actor("root", None)


def inspector(jobs, tenant=None, *, payloads=True):
    return JobInspector(jobs.database, Viewer(tenant), payloads=payloads)


async def test_a_long_timeline_keeps_the_waiting_steps_and_can_be_paged(jobs):
    run = await jobs.start()
    await run.wait("early")
    for number in range(2, 7):
        await run.step(f"s{number}", '"abcdefgh"')
    await jobs.store.steps.signal(run.id, "stray", "1")
    row = await jobs.row(await run.suspend("early"))
    shown = await inspector(jobs).timeline(row, limit=3, result_chars=4)
    assert ([step.name for step in shown.steps], shown.total) == (["early", "s5", "s6"], 6)
    assert shown.steps[1].result == StoredJson('"abc', complete=False)
    assert [(signal.name, signal.result.text) for signal in shown.signals] == [("stray", "1")]
    assert [step.number for step in (await inspector(jobs).timeline(row, limit=2, after=2)).steps] == [3, 4]
    hidden = await inspector(jobs, payloads=False).timeline(row)
    assert [step.result for step in (*hidden.steps, *hidden.signals)] == [None] * 7


async def test_a_large_group_is_counted_and_lists_the_jobs_that_need_attention(jobs):
    parent = await jobs.start("film")
    parts = [await parent.spawn(f"part-{number}") for number in range(5)]
    await parent.join("parts", parts)
    row = await jobs.row(await parent.suspend("parts"))
    for outcome in (Outcome.DONE, Outcome.DONE, Outcome.DONE, Outcome.FAILED):
        await (await jobs.claim("part")).end(outcome)
    await JobActions(jobs.database).apply(Action.DELETE, parts[:1], actor=ROOT)
    follower = await jobs.add(after=(parent.id,))

    related = await inspector(jobs).related(row, limit=3)
    assert related.children.counts == {State.QUEUED: 1, State.DONE: 3, State.FAILED: 1}
    assert [(job.id, job.step, job.exists, job.error) for job in related.children.jobs] == [
        (parts[0], "part-0", False, None),
        (parts[3], "part-3", True, "bad frame"),
        (parts[4], "part-4", True, None),
    ]
    assert [(join.name, join.total) for join in related.joins] == [("parts", 5)]
    assert [(job.id, job.waits[0].type) for job in related.dependents.jobs] == [(follower, "after")]
    assert [job.id for job in (await inspector(jobs).related(await jobs.row(follower))).predecessors.jobs] == [row.id]
    of_child = await inspector(jobs).related(await jobs.row(parts[4]))
    assert (of_child.parent.id, of_child.parent.waits[0].jobs_open) == (parent.id, 1)
    assert [(job.id, job.step) for job in of_child.dependents.jobs] == [(parent.id, "parts")]


async def test_a_tenant_sees_no_relative_of_another_tenant(jobs):
    before = await jobs.add("secret", tenant="globex")
    parent = await jobs.start("film", tenant="acme", parent_id=before)
    own, other = await parent.spawn("own", tenant="acme"), await parent.spawn("other", "secret", tenant="globex")
    await parent.join("parts", [own, other])
    row = await jobs.row(await parent.suspend("parts"))
    later = await jobs.add("secret", tenant="globex", after=(parent.id,))
    acme = inspector(jobs, "acme")
    related = await acme.related(row)
    assert (related.children.total, related.joins[0].total) == (1, 1)
    why = for_tenant(explain(await MonitorQueries(jobs.database).facts(row)))
    shown = repr((related, await acme.timeline(row), why))
    assert str(own) in shown
    assert [text for text in (str(before), str(other), str(later), "secret") if text in shown] == []


async def test_a_tenant_sees_no_step_name_of_a_job_without_a_tenant(jobs):
    run = await jobs.start()
    child = await run.spawn("bill-globex", tenant="acme")
    await run.join("await-globex", [child])
    await run.wait("paid-by-globex")
    row = await jobs.row(await run.suspend("await-globex", "paid-by-globex"))
    facts = await MonitorQueries(jobs.database).facts(row)

    async def seen_by(tenant):
        reader = inspector(jobs, tenant)
        return [
            await reader.timeline(row),
            await reader.related(row),
            await reader.waits([row]),
            await reader.related(await jobs.row(child)),
            for_tenant(explain(facts), owned=tenant is None),
        ]

    assert all("globex" in repr(part) for part in await seen_by(None))
    assert "globex" not in repr(await seen_by("acme"))


async def test_a_retry_from_a_step_clears_it_and_the_later_ones(jobs):
    run, actions = await jobs.start(tenant="acme"), JobActions(jobs.database)
    for name in "abc":
        await run.step(name)
    assert (await actions.retry(run.id, StepChoice("b"), actor=ROOT)).outcome is ActionOutcome.RUNNING
    await run.end(Outcome.FAILED)
    assert (await actions.retry(run.id, StepChoice("x"), actor=ROOT)).outcome is ActionOutcome.NO_SUCH_STEP
    assert (
        await actions.retry(run.id, StepChoice("b"), actor=Actor("eve", "globex"))
    ).outcome is ActionOutcome.NOT_FOUND
    assert ((await jobs.row(run.id)).state, await jobs.step_names(run.id)) == (State.FAILED, ["a", "b", "c"])
    assert (await actions.retry(run.id, StepChoice("b"), actor=Actor("ann", "acme"))).outcome is ActionOutcome.RETRIED
    assert ((await jobs.row(run.id)).state, await jobs.step_names(run.id)) == (State.QUEUED, ["a"])


async def test_a_waiting_job_can_be_restarted(jobs):
    job_id = await jobs.awaiting_approval()
    assert (
        await JobActions(jobs.database).retry(job_id, StepChoice(restart=True), actor=ROOT)
    ).outcome is ActionOutcome.RETRIED
    assert (is_deferred(await jobs.row(job_id)), await jobs.step_names(job_id)) == (False, [])


async def test_run_now_ends_only_the_backoff_of_a_step(jobs):
    waiting = await jobs.awaiting_approval()
    held = await jobs.add(after=(waiting,))
    run = await jobs.start()
    await run.failed_try("bank", 3600)
    await run.suspend("bank")
    results = await JobActions(jobs.database).apply(Action.RUN_NOW, [waiting, held, run.id], actor=ROOT)
    assert [result.outcome for result in results] == ["waiting", "waiting", "made_due"]
    assert [is_deferred(await jobs.row(job_id)) for job_id in (waiting, held, run.id)] == [True, True, False]
    assert (await jobs.store.steps.load(run.id)).steps[0].due_in_s <= 0
