"""`rota.testing` runs chunk tasks alike in memory and with a real worker, and neither waits for a chunk to fill."""

from datetime import date

import rota
from tests.conformance.apps import app_on, draining


async def test_each_job_ends_as_it_would_alone(target):
    app, calls = app_on(target), []

    async def days(numbers: list[int]) -> list[date | Exception]:
        calls.append((rota.current().job.tenant, [*numbers]))
        if 13 in numbers:
            numbers.clear()
            raise ValueError("unlucky")
        special = {2: rota.Fail("even"), 3: KeyError("three"), 4: rota.Snooze(3600)}
        return [special.get(number, date(2030, 1, number)) for number in numbers]

    together = app.chunk_task(days, name="together", size=6, wait_s=3600, max_tries=1)
    alone = app.chunk_task(days, name="alone", size=1, max_tries=1)

    async def ends_of(task):
        jobs = await app.enqueue_many([task.new(number) for number in (1, 2, 3, 4, 13, 5, 6)])
        jobs = [*jobs, await task.using(tenant="acme").aenqueue(7)]
        await drain()
        return [(one.state, one.tries, one.result, one.error) for one in [await app.status(job) for job in jobs]]

    async with draining(app) as drain:
        ends = await ends_of(together)
        assert all(call in calls for call in [(None, [1, 2, 3, 4, 13, 5]), (None, [6]), ("acme", [7])])
        assert ends == await ends_of(alone)
    assert [state for state, *_ in ends] == ["done", "failed", "failed", "queued", "failed", "done", "done", "done"]
    assert ends[0][2] == date(2030, 1, 1)


async def test_a_chunk_task_takes_the_failures_of_another_task(target):
    app, errors = app_on(target), []

    @app.chunk_task(wait_s=3600)
    def alert(failures: list[rota.JobFailure]) -> None:
        errors.extend(failure.error for failure in failures)

    @app.chunk_task(on_failure=alert)
    def refuse(reasons: list[str]) -> list[Exception]:
        return [rota.Fail(reason) for reason in reasons]

    async with draining(app) as drain:
        await app.enqueue_many([refuse.new("a"), refuse.new("b")])
        await drain()
    assert sorted(errors) == ["a", "b"]
