"""Writing a step, suspending a job and sending a signal read a few rows, however many steps and jobs there are."""

from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.history.tries import TryEnd
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, NewJob, Release
from rota.queue.steps import Failed, Sleep, Succeeded, Wait
from tests.statements import run_on

ROWS_READ = """
    SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class WHERE relnamespace = 'rota'::regnamespace"""


async def test_the_rows_read_do_not_grow_with_the_steps_of_a_job(any_migrated_dsn):
    database = Database(Target(any_migrated_dsn), size=1)
    store = Store(database)

    async def rows_read(prefix, *, earlier_steps):
        await store.enqueue(NewJob("work"))
        (job,) = await store.claim([ClaimRequest("work", 1, 3600, 1)], holder=Holder("here:1:aa"))
        await store.steps.write([Succeeded(job.lease, f"{prefix}{n}", n, "1") for n in range(earlier_steps)])
        writes = [Succeeded(job.lease, "v", 1, "1"), Failed(job.lease, "w", 2, "E", "E", 9000)]
        writes += [Sleep(job.lease, "x", 3, 0), Wait(job.lease, "y", 4, 0), Wait(job.lease, "z", 5)]
        # The counters are reliable only within a transaction.
        async with database.transaction() as conn:
            run_on(store._sql, conn)
            before = await conn.fetchval(ROWS_READ)
            await conn.execute("SET CONSTRAINTS ALL IMMEDIATE")
            await store.steps.write(writes * 2)
            await store.release([Release(job.lease, how=TryEnd.SUSPENDED, waits_for=("w", "z"))])
            await store.steps.signal(job.id, "z", "1")
            read = await conn.fetchval(ROWS_READ) - before
            del store._sql.fetch
        await store.cancel([job.id])
        return read

    try:
        # The plans are made while the tables are almost empty.
        assert await rows_read("a", earlier_steps=0) > 0
        await store.enqueue_many([NewJob("other")] * 2000)
        assert await rows_read("b", earlier_steps=2000) < 200
    finally:
        await database.stop()
