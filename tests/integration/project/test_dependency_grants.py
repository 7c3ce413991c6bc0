"""The roles that the manual recommends can add, resolve and read dependencies."""

import pytest

from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, State
from rota.queue.steps import Join, Spawn, StepState
from tests.integration.project.test_grants import granted  # noqa: F401

pytestmark = pytest.mark.ci


async def test_the_grants_are_enough_for_dependencies(granted, psql):  # noqa: F811
    database = Database(Target(granted("rota_worker")), size=1)
    store = Store(database)

    async def claim(kind):
        (job,) = await store.claim([ClaimRequest(kind, 1, 3600, 1)], holder=Holder("here:1:aa"))
        return job.lease

    try:
        await store.enqueue(NewJob("parent"))
        parent = await claim("parent")
        (spawned,) = await store.steps.write([Spawn(parent, "part", 1, NewJob("child"))])
        await store.finish([Finish(await claim("child"), Outcome.DONE)])
        after = f"ARRAY['{spawned.child_id}', '{parent.job_id}']::uuid[]"
        psql(granted("rota_enqueuer"), f"SELECT rota.enqueue_after({after}, 'later')")
        (joined,) = await store.steps.write([Join(parent, "all", 2, (spawned.child_id,))])
        assert joined.state is StepState.DONE
        await store.finish([Finish(parent, Outcome.DONE)])
        await store.sweep()
        await claim("later")
    finally:
        await database.stop()
    assert psql(granted("rota_reader"), "SELECT DISTINCT state FROM rota.dependencies") == State.DONE
