"""Which due jobs a worker starts while others of their task wait for a runner, and which may take their room."""

import pytest_asyncio

from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, NewJob
from rota.runners.records import DESKTOP, JobOutcome
from tests.conformance.test_runner_placement import connect
from tests.conformance.test_runner_store import fleet  # noqa: F401

# ruff: noqa: F811 - the fixture

GPU = ("gpu",)


class Task:
    """The jobs of one task, beside a pool runner without labels."""

    def __init__(self, fleet, name):
        self.fleet, self.name, self.store = fleet, name, Store(fleet.store.database)

    async def add(self, count=1, **options):
        return [added.id for added in await self.store.enqueue_many([NewJob(self.name, **options)] * count)]

    async def start(self, job_id):
        await self.store._claim_chosen(ClaimRequest(self.name, 1, 300, 3), [job_id], holder="worker")

    async def ask(self, job_id, org="default", **needs):
        await self.start(job_id)
        await self.fleet.add(org, execution=str(job_id), counts_backlog=True, **needs)

    async def serve(self, job_id):
        await self.ask(job_id)
        lease = (await self.fleet.one("plain")).lease
        await self.fleet.store.accept(lease)
        await self.fleet.store.end([JobOutcome(lease, "done")])

    async def search(self):
        """Returns each found job, and whether it can start."""
        found = await self.store._look_ahead(self.name, 10)
        self.backlog, self.without_runner = found.backlog, found.without_runner
        return {job_id: job_id in found.can_start for job_id in found.job_ids}


@pytest_asyncio.fixture(loop_scope="module")
async def task(fleet):
    await connect(fleet, "plain")
    return Task(fleet, "encode")


async def test_behind_a_stuck_job_only_the_newest_is_tried_and_only_once(task):
    first, _, _, newest = await task.add(4)
    await task.ask(first, required_labels=GPU)
    assert await task.search() == {newest: False}
    await task.start(newest)
    assert await task.search() == {}
    (later,) = await task.add()
    assert await task.search() == {later: False}


async def test_a_more_urgent_job_and_the_first_of_another_tenant_are_tried_too(task):
    (first,) = await task.add()
    await task.ask(first, required_labels=GPU)
    urgent, _ = await task.add(2, priority=5)
    _, newest = await task.add(2)
    other, _ = await task.add(2, tenant="globex")
    assert await task.search() == dict.fromkeys([urgent, newest, other], False)


async def test_the_backlog_can_start_once_a_job_of_its_task_has_passed_the_stuck_one(task):
    earlier, first, *backlog, newest = await task.add(5)
    await task.serve(earlier)
    await task.ask(first, required_labels=GPU)
    other = Task(task.fleet, "other")
    await other.serve(*await other.add())
    assert await task.search() == {newest: False}
    await task.serve(newest)
    (urgent,) = await task.add(priority=5)
    assert list((await task.search()).items()) == [(urgent, True), (backlog[0], True), (backlog[1], True)]
    assert task.backlog == set(backlog)


async def test_a_desktop_that_is_off_says_nothing_about_other_tenants(task):
    (first,) = await task.add(tenant="acme")
    await task.ask(first, "acme", target=DESKTOP)
    _, newest = await task.add(2, tenant="acme")
    others = await task.add(2, tenant="globex")
    assert await task.search() == {newest: False} | dict.fromkeys(others, True)


async def test_a_job_that_waits_for_a_busy_runner_is_not_without_one(task):
    await connect(task.fleet, "busy", GPU)
    running, waiting, absent, _ = await task.add(4)
    await task.ask(running, required_labels=GPU)
    await task.fleet.one("busy", labels=GPU)
    await task.ask(waiting, required_labels=GPU)
    await task.ask(absent, required_labels=("tpu",))
    await task.search()
    assert task.without_runner == {absent}
