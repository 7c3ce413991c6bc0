"""The documented roles can use steps and signals, and so can roles that existed before the migration that adds them."""

import asyncpg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.history.tries import TryEnd
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, Release
from rota.queue.steps import Receive, Succeeded, Wait
from rota.queue.streams import Append, Emitted
from tests.integration.project.roles import current_grants, released_grants
from tests.old_schemas import released_sql

pytestmark = pytest.mark.ci


ROLES = ("steps_worker", "steps_enqueuer", "steps_reader", "steps_gateway", "steps_console")


@pytest.fixture(params=["documented", "upgraded"])
async def stores(request, dsn):
    """A store for each of the roles worker, enqueuer, reader and gateway, where new functions are private."""
    script = [*migrate.statements("rota", is_new=True), current_grants("steps")]
    if request.param == "upgraded":
        # That release has no console, and its manual grants no functions.
        more = f"CREATE ROLE steps_console; GRANT EXECUTE ON ALL ROUTINES IN SCHEMA rota TO {', '.join(ROLES)}"
        script = [released_sql("0.1.0"), released_grants("0.1.0", "steps"), more, *migrate.statements("rota")]
    conn = await asyncpg.connect(dsn)
    databases = [Database(Target(dsn.replace("//rota@", f"//{role}@")), size=1) for role in ROLES[:4]]
    async with conn.transaction():
        await conn.execute("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC")
        for text in script:
            await conn.execute(text)
    yield [Store(database) for database in databases]
    for database in databases:
        await database.stop()
    await conn.execute(f"DROP OWNED BY {', '.join(ROLES)}; DROP ROLE {', '.join(ROLES)}")
    await conn.close()


async def test_the_roles_can_use_steps_and_signals(stores):
    worker, enqueuer, reader, gateway = stores

    async def claim():
        (job,) = await worker.claim([ClaimRequest("work", 1, 3600, 1)], holder=Holder("here:1:aa"))
        return job.lease

    job_id = (await enqueuer.enqueue(NewJob("work"))).id
    lease = await claim()
    await worker.steps.write([Succeeded(lease, "a", 1, "1"), Wait(lease, "late", 2, 0), Wait(lease, "go", 3)])
    await worker.release([Release(lease, how=TryEnd.SUSPENDED, waits_for=("go",))])
    assert await enqueuer.steps.signal(job_id, "go", "2") is True
    assert [await store.steps.end_sleeps(job_id, None) for store in (worker, enqueuer)] == [False, False]
    assert [step.state for step in (await reader.steps.load(job_id)).steps] == ["done", "timed_out", "done"]
    assert (await gateway.database.fetch("SELECT count(*) FROM rota.steps"))[0][0] == 3
    await worker.retry(job_id, from_step="go")
    lease = await claim()
    assert await enqueuer.steps.send(job_id, "chat", "4", "k") is True
    assert (await reader.database.fetch("SELECT value FROM rota.messages"))[0][0] == "4"
    assert (await worker.steps.write([Receive(lease, "turn", 3, "chat")]))[0].result == "4"
    await worker.finish([Finish(lease, Outcome.AGAIN)])
    assert (await worker.steps.load(job_id)).generation == 2

    with pytest.raises(Exception, match="permission denied"):
        await reader.steps.signal(job_id, "go", "3")
    with pytest.raises(Exception, match="permission denied"):
        await reader.steps.send(job_id, "chat", "5")
    with pytest.raises(Exception, match="permission denied"):
        await enqueuer.steps.load(job_id)


async def test_a_worker_can_write_a_stream_and_a_reader_can_read_it(stores):
    worker, enqueuer, reader, _ = stores
    job_id = (await enqueuer.enqueue(NewJob("work"))).id
    (job,) = await worker.claim([ClaimRequest("work", 1, 3600, 1)], holder=Holder("here:1:aa"))
    assert await worker.streams.append([Append(job.lease, 1, [Emitted("1")])]) == ["stored"]
    assert (await reader.streams.pages([(job_id, 0)]))[0].items[0].value == "1"
    assert (await reader.streams.tail(job_id, items=1, chars=9)).items == 1


@pytest.mark.parametrize("isolation", ["read_committed", "serializable"])
async def test_an_enqueuers_late_message_starts_a_successor(stores, isolation):
    worker, enqueuer, _, _ = stores
    post = "SELECT rota.send(id, 'chat', '1', $1) FROM rota.enqueue('work', $1::text::jsonb, dedupe_key => 'k')"
    for payload in "12":
        async with enqueuer.database.acquire() as conn, conn.transaction(isolation=isolation):
            await conn.execute(post, payload)
    for payload in "12":
        (job,) = await worker.claim([ClaimRequest("work", 1, 3600, 1)], holder=Holder("here:1:aa"))
        assert job.payload == payload
        await worker.finish([Finish(job.lease, Outcome.DONE)])
        await worker.sweep()
