"""Builds jobs that wait at steps, through the store and without a worker."""

import pytest

from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.fleet.servers import Server
from rota.queue.history.tries import TryEnd
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, Release
from rota.queue.steps import Failed, Join, Receive, Rejected, Sleep, Spawn, Succeeded, Wait

HOLDER = Holder("web:1:aa")


class Run:
    """A claimed job. Its methods record the steps that a handler would."""

    def __init__(self, store, lease):
        self.store, self.lease, self.id, self.steps = store, lease, lease.job_id, 0

    async def _write(self, write, name, *args):
        self.steps += 1
        (step,) = await self.store.steps.write([write(self.lease, name, self.steps, *args)])
        assert not isinstance(step, Rejected), step
        return step

    async def step(self, name, result="null"):
        await self._write(Succeeded, name, result)

    async def failed_try(self, name, retry_in_s):
        await self._write(Failed, name, "OSError", "OSError: the bank is down", retry_in_s)

    async def sleep(self, name, duration_s=None, until=None):
        await self._write(Sleep, name, duration_s, until)

    async def wait(self, name, timeout_s=None):
        await self._write(Wait, name, timeout_s)

    async def receive(self, name, topic, timeout_s=None):
        await self._write(Receive, name, topic, timeout_s)

    async def spawn(self, name, kind="part", **options):
        return (await self._write(Spawn, name, NewJob(kind, **options))).child_id

    async def join(self, name, jobs):
        await self._write(Join, name, tuple(jobs))

    async def suspend(self, *names):
        await self.store.release([Release(self.lease, waits_for=names, how=TryEnd.SUSPENDED)])
        return self.id

    async def end(self, outcome=Outcome.DONE):
        await self.store.finish([Finish(self.lease, outcome, error=None if outcome is Outcome.DONE else "bad frame")])
        return self.id


class Jobs:
    def __init__(self, dsn):
        self.dsn = dsn
        self.database = Database(Target(dsn), size=2)
        self.store = Store(self.database)

    async def add(self, kind="order", **options):
        return (await self.store.enqueue(NewJob(kind, **options))).id

    async def claim(self, kind):
        (job,) = await self.store.claim([ClaimRequest(kind, 1, 300.0, 3)], holder=HOLDER)
        return Run(self.store, job.lease)

    async def start(self, kind="order", **options):
        await self.add(kind, **options)
        return await self.claim(kind)

    async def awaiting_approval(self, timeout_s=None, **options):
        run = await self.start(**options)
        await run.step("charge", '{"amount":7}')
        await run.wait("approval", timeout_s)
        return await run.suspend("approval")

    async def serve(self, *kinds):
        server = Server(HOLDER, "web", 1, "1", "all", kinds=dict.fromkeys(kinds, 1), passes={}, limits={})
        await self.store.serve(server, running={}, draining=False)

    async def row(self, job_id):
        return (await self.store.show(job_id))[0]

    async def step_names(self, job_id):
        return [step.name for step in (await self.store.steps.load(job_id)).steps]


@pytest.fixture
async def jobs(migrated_dsn):
    made = Jobs(migrated_dsn)
    try:
        yield made
    finally:
        await made.database.stop()
