"""A migration converts the rows of releases before 0.7.0, which have some facts only in the text of their errors."""

import pytest

from rota.io.postgres import migrate
from rota.queue.job import Outcome
from rota.queue.steps import Succeeded
from tests.conformance.step_calls import started, states, write, write_all
from tests.conformance.test_retry_plans import DAY_S, cancelled_dependent, failed, has_progress, plan, retry


@pytest.fixture
def target(stored):
    """Leaves out the in-memory store, which has no older rows."""
    return stored


async def convert(queue):
    (migration,) = (one for one in migrate.migrations("rota") if one.name == "old_rows")
    await queue.inner.database.fetch(migration.text)


async def row_versions(queue):
    query = "SELECT xmin::text FROM rota.tries UNION ALL SELECT xmin::text FROM rota.ended_jobs ORDER BY 1"
    return await queue.inner.database.fetch(query)


async def as_of_an_older_release(queue):
    """Removes the facts that such a release has not stored, and upgrades."""
    await queue.inner.database.fetch("UPDATE rota.tries SET end_reason = NULL, failed_step = NULL")
    await queue.inner.database.fetch("UPDATE rota.ended_jobs SET ended_with_dependency = NULL")
    await queue.inner.database.fetch("UPDATE rota.ended_jobs SET progress_step = NULL, again_progress = NULL")
    await convert(queue)


@pytest.mark.parametrize("name", ["hotel", "it's", "a\"b'c", "C:\\new", "a\nb", "a  b", "(.*"])
async def test_the_failed_step_of_an_older_release_is_read_from_the_error(queue, name):
    lease = await started(queue)
    await write_all(queue, failed(lease, "handled", 1), failed(lease, name, 2))
    await write(queue, Succeeded(lease, "undo", 3, "1"))
    # The step's own error quotes that of another job.
    error = f"StepFailed: Step {name!r} failed after 1 try: Step 'handled' failed after 1 try: down"
    await queue.finish_one(lease, Outcome.FAILED, error=" ".join(error.split()))
    await convert(queue)
    assert (await plan(queue, lease.job_id)).repeats == [], "a stored fact outranks the text"
    await as_of_an_older_release(queue)
    assert await retry(queue, lease.job_id) == "needs_choice"
    await retry(queue, lease.job_id, keep_steps=True)
    assert await states(queue, lease.job_id) == {"handled": "failed", name: "waiting", "undo": "done"}


async def test_of_two_steps_that_the_error_could_name_the_failed_one_counts(queue):
    lease = await started(queue)
    await write_all(queue, Succeeded(lease, "a b", 1, "1"), failed(lease, "a  b", 2))
    await write(queue, Succeeded(lease, "undo", 3, "1"))
    await queue.finish_one(lease, Outcome.FAILED, error="StepFailed: Step 'a b' failed after 1 try: down")
    await as_of_an_older_release(queue)
    await retry(queue, lease.job_id, keep_steps=True)
    assert await states(queue, lease.job_id) == {"a b": "done", "a  b": "waiting", "undo": "done"}


async def test_a_dependent_of_an_older_release_keeps_its_time(queue):
    start = queue.at(DAY_S)
    first, dependent = await cancelled_dependent(queue, run_after=start)
    await queue.inner.database.fetch("UPDATE rota.ended_jobs SET last_error = 'It was to run after job 1 (work)'")
    await as_of_an_older_release(queue)
    await queue.retry_many(first, dependent)
    await queue.finish_one(await queue.claim_one(first))
    assert (await queue.row(dependent)).run_after == start


async def test_a_job_that_a_user_has_cancelled_does_not_become_a_dependent(queue):
    first = await started(queue)
    dependent = await queue.add("later", after=(first.job_id,), run_after=queue.at(DAY_S))
    await queue.cancel(dependent)
    await as_of_an_older_release(queue)
    assert (await plan(queue, dependent)).changes.run_after is None


async def test_a_second_conversion_writes_nothing(queue):
    await cancelled_dependent(queue)
    lease = await started(queue)
    await write(queue, failed(lease, "hotel", 1))
    await queue.finish_one(lease, Outcome.FAILED, error="StepFailed: Step 'hotel' failed after 1 try: down")
    await as_of_an_older_release(queue)
    converted = await row_versions(queue)
    await convert(queue)
    assert await row_versions(queue) == converted


async def test_progress_of_an_unknown_step_goes_with_any_step(queue):
    lease = await started(queue)
    await write(queue, Succeeded(lease, "report", 1, "1"))
    await queue.finish_one(lease, Outcome.FAILED, progress='{"next_page": 4}', progress_step=0)
    await as_of_an_older_release(queue)
    await retry(queue, lease.job_id, from_step="report")
    assert not await has_progress(queue, lease.job_id)


async def test_progress_that_may_precede_an_again_stays_and_is_named(queue):
    lease = await started(queue)
    await queue.finish_one(lease, Outcome.AGAIN, progress='{"next_page": 4}', progress_step=0)
    await queue.finish_one(await queue.claim_one(lease.job_id), Outcome.FAILED)
    await as_of_an_older_release(queue)
    assert "stays" in (await plan(queue, lease.job_id, restart=True)).notes[0]
    await retry(queue, lease.job_id, restart=True)
    assert await has_progress(queue, lease.job_id)
