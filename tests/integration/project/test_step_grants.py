"""The documented roles can use steps and signals, and so can roles that existed before the migration that adds them."""

import asyncpg
import pytest

from rota.ids import Holder
from rota.io.postgres import migrate
from rota.io.postgres.database import Database, Target
from rota.queue.history import TryEnd
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, Release
from rota.queue.steps import Succeeded, Wait
from tests.pages import ROOT, blocks_of

STEPS_MIGRATION = 25
NEW_TABLES = ("rota.steps", "rota.step_generations", "rota.pending_signals", "rota.dependenc")
ROLES = ("steps_worker", "steps_enqueuer", "steps_reader", "steps_gateway", "steps_console")


@pytest.fixture(params=["documented", "upgraded"])
async def stores(request, dsn):
    """A store for each of the roles worker, enqueuer, reader and gateway."""
    (block,) = [block for block in blocks_of(ROOT / "docs/operations/database.md") if "CREATE ROLE" in block.text]
    grants = block.text.replace(" rota_", " steps_").splitlines()
    upgrades = request.param == "upgraded"
    script = [";".join(migrate.step_sql("rota", step.number)) for step in migrate.migrations("rota")]
    script.insert(
        STEPS_MIGRATION - 1 if upgrades else len(script),
        "\n".join(line for line in grants if not (upgrades and any(table in line for table in NEW_TABLES))),
    )
    conn = await asyncpg.connect(dsn)
    databases = [Database(Target(dsn.replace("//rota@", f"//{role}@")), size=1) for role in ROLES[:4]]
    async with conn.transaction():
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
    assert [step.state for step in (await reader.steps.load(job_id)).steps] == ["done", "timed_out", "done"]
    assert (await gateway.database.fetch("SELECT count(*) FROM rota.steps"))[0][0] == 3
    await worker.retry(job_id, from_step="go")
    await worker.finish([Finish(await claim(), Outcome.AGAIN)])
    assert (await worker.steps.load(job_id)).generation == 2

    with pytest.raises(Exception, match="permission denied"):
        await reader.steps.signal(job_id, "go", "3")
    with pytest.raises(Exception, match="permission denied"):
        await enqueuer.steps.load(job_id)
