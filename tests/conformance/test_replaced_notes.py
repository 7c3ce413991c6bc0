"""A run stores the notes on a value that it has received, unless it has lost its lease."""

from rota.queue.steps import Succeeded, Wait
from tests.conformance.step_calls import load, replace_notes, started, write_all


async def test_only_the_current_run_replaces_the_notes_of_a_step_that_is_done(queue):
    old = await started(queue)
    await write_all(queue, Succeeded(old, "load", 1, "7"), Succeeded(old, "other", 2, "8"), Wait(old, "approval", 3))
    await queue.release_one(old)
    current = await queue.claim_one(old.job_id)
    await replace_notes(queue, current, "load", '"current"')
    await replace_notes(queue, current, "approval", '"early"')
    await replace_notes(queue, old, "load", '"late"')
    assert [step.notes for step in (await load(queue, old.job_id)).steps] == ['"current"', None, None]
