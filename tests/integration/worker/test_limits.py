"""Fleet-wide limits under concurrent claims, and in real workers."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from random import Random

import asyncpg
import pytest

import rota
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob, ClaimRequest, Finish, NewJob, Outcome, Release, State
from rota.queue.limits import Limits, Rate, last_turn
from rota.worker.claiming.io import driver
from rota.worker.claiming.io.claimer import Claimer
from tests.integration.worker.test_worker import Bench, made_bench, until, working

pytestmark = pytest.mark.ci

CLAIMERS = 6
LEASE_S = 300.0
TENANTS = ("a", "b", "c", "d", None)


@pytest.fixture
async def database(any_migrated_dsn: str) -> AsyncIterator[Database]:
    database = Database(Target(any_migrated_dsn), size=CLAIMERS)
    await database.start()
    try:
        yield database
    finally:
        await database.stop()


class Fleet:
    """Simulated workers that claim, finish and release at random, with a count of the running jobs."""

    def __init__(self, store: Store, limits: Limits, *, seed: int) -> None:
        self.store = store
        self.limits = limits
        self.random = Random(seed)
        self.live: Counter[str | None] = Counter()
        self.most = 0
        self.ended = 0
        self.started = 0

    async def serve(self, name: int, *, rounds: int) -> None:
        held: list[ClaimedJob] = []
        last: str | None = None
        for _ in range(rounds):
            request = ClaimRequest("work", self.random.randint(1, 4), LEASE_S, 100, limits=self.limits, after=last)
            claimed = await self.store.claim_turns([request], holder=Holder(f"here:{name}:aa"))
            last = last_turn((job.tenant for job in claimed), after=last)
            self.live.update(job.tenant for job in claimed)
            self.started += len(claimed)
            self.check()
            held += claimed
            self.random.shuffle(held)
            leaving, held = held[: (count := self.random.randint(0, len(held)))], held[count:]
            self.live.subtract(job.tenant for job in leaving)
            half = len(leaving) // 2
            await self.store.finish(Finish(job.lease, Outcome.DONE) for job in leaving[:half])
            await self.store.release(Release(job.lease) for job in leaving[half:])
            self.ended += half
            await asyncio.sleep(0)
        self.live.subtract(job.tenant for job in held)
        await self.store.release(Release(job.lease) for job in held)

    def check(self) -> None:
        """Asserts the limits. The database counts at least as many jobs as running as this object does."""
        self.most = max(self.most, self.live.total())
        if self.limits.fleet is not None:
            assert self.live.total() <= self.limits.fleet
        if self.limits.tenant is not None:
            assert max((jobs for tenant, jobs in self.live.items() if tenant), default=0) <= self.limits.tenant


@pytest.mark.soak
@pytest.mark.parametrize(
    ("limits", "seed"), [(Limits(fleet=5), 1), (Limits(tenant=2), 2), (Limits(fleet=7, tenant=2, fair=True), 3)]
)
async def test_concurrent_claims_never_exceed_the_limits(database: Database, limits: Limits, seed: int) -> None:
    fleet = Fleet(Store(database), limits, seed=seed)
    await fleet.store.enqueue_many([NewJob("work", tenant=TENANTS[n % 5]) for n in range(400)])
    async with asyncio.timeout(60):
        await asyncio.gather(*(fleet.serve(name, rounds=80) for name in range(CLAIMERS)))
    assert fleet.ended > 10
    assert fleet.most == limits.fleet or limits.fleet is None


async def test_concurrent_claims_never_exceed_a_rate(database: Database) -> None:
    fleet = Fleet(Store(database), Limits(rate=Rate(37, per_s=3600)), seed=4)
    await fleet.store.enqueue_many([NewJob("work") for _ in range(200)])
    async with asyncio.timeout(60):
        await asyncio.gather(*(fleet.serve(name, rounds=15) for name in range(CLAIMERS)))
    assert fleet.started == 37


@pytest.mark.soak
async def test_a_large_backlog_of_one_tenant_does_not_block_others(database: Database) -> None:
    """With `fair=True`, small tenants are served next, despite 100,000 more urgent jobs of another."""
    await database.fetch(
        "INSERT INTO rota.open_jobs (id, kind, payload, tenant, priority) "
        "SELECT (rota.uuid_v7_head(now(), n) || rota.uuid_v7_tail())::uuid, 'work', '{}', 'big', 9 "
        "FROM generate_series(1, 100000) AS n"
    )
    await database.fetch("ANALYZE rota.open_jobs")
    store = Store(database)
    claimer = Claimer(store, holder=Holder("here:1:aa"))
    request = ClaimRequest("work", 1, LEASE_S, 3, limits=Limits(fair=True))
    assert [job.tenant for _ in range(3) for job in await claimer.take([request])] == ["big"] * 3
    await store.enqueue_many([NewJob("work", tenant=f"small-{n}") for n in range(3)])
    turns = [job.tenant for _ in range(5) for job in await claimer.take([request])]
    assert turns == ["small-0", "small-1", "small-2", "big", "big"]


@pytest.mark.soak
async def test_the_claim_function_uses_its_indexes(migrated_dsn: str) -> None:
    """This holds even with the statistics of an empty table."""
    conn = await asyncpg.connect(
        migrated_dsn, server_settings={"enable_seqscan": "off", "plan_cache_mode": "force_generic_plan"}
    )
    try:
        await conn.execute("ALTER TABLE rota.open_jobs SET (autovacuum_enabled = false)")
        await conn.execute("SET rota.program = 9999")
        claim = (
            "SELECT count(*) FROM rota.claim_limited_jobs('work', 5, 300, 3, NULL, {fleet}, {tenant}, {turns}, 'b', "
            "NULL, NULL, 'h', NULL, '{{}}', '{{}}', '{{}}', '{{}}', NULL, NULL, NULL)"
        )
        for options in ((9, "NULL", False), (9, 5, True), ("NULL", "NULL", True)):
            sql = claim.format(fleet=options[0], tenant=options[1], turns=options[2])
            await conn.execute(sql)
            await conn.execute(
                "INSERT INTO rota.open_jobs (id, kind, payload, tenant) SELECT gen_random_uuid(), 'work', '{}', "
                "'t' || n % 20 FROM generate_series(1, 20000) AS n"
            )
            async with conn.transaction():
                before = await _scanned(conn)
                assert await conn.fetchval(sql) == 5
                assert await _scanned(conn) - before < 400, options
            await conn.execute("TRUNCATE rota.open_jobs")
    finally:
        await conn.close()


async def _scanned(conn: asyncpg.Connection) -> int:
    """Returns how many entries of the table's indexes this transaction has read."""
    return int(
        await conn.fetchval(
            "SELECT sum(pg_stat_get_xact_tuples_returned(i.indexrelid)) FROM pg_index AS i "
            "WHERE i.indrelid = 'rota.open_jobs'::regclass"
        )
    )


# The worker


@pytest.fixture
async def bench(migrated_dsn: str) -> AsyncIterator[Bench]:
    async with made_bench(migrated_dsn) as made:
        yield made


async def test_two_workers_respect_the_fleet_limit(bench: Bench) -> None:
    running, most = 0, 0

    @bench.app.job(limit=8, fleet_limit=3)
    async def scan() -> None:
        nonlocal running, most
        running += 1
        most = max(most, running)
        await asyncio.sleep(0.01)
        running -= 1

    await bench.app.enqueue_many([bench.app.new("scan") for _ in range(40)])
    async with working(bench.app), working(bench.app):
        await until(lambda: _all_done(bench, 40), what="all are done")
    assert most == 3


async def _all_done(bench: Bench, count: int) -> bool:
    return await bench.value("SELECT count(*) FROM rota.ended_jobs WHERE state = 'done'") == count


async def test_a_worker_claims_as_soon_as_its_own_job_frees_a_limit(migrated_dsn: str) -> None:
    """It does not wait for its next poll."""
    async with made_bench(migrated_dsn, poll_s=60.0) as bench:

        @bench.app.job(limit=8, fleet_limit=1, tenant_limit=1)
        async def scan() -> None:
            await asyncio.sleep(0)

        await bench.app.enqueue_many([bench.app.new("scan", tenant=str(n % 3)) for n in range(25)])
        async with working(bench.app):
            await until(lambda: _all_done(bench, 25), what="all are done")


async def test_a_worker_continues_when_the_rate_window_has_passed(migrated_dsn: str) -> None:
    async with made_bench(migrated_dsn) as bench:

        @bench.app.job(rate=rota.Rate(3, per_s=1))
        async def send() -> None: ...

        await bench.app.enqueue_many([bench.app.new("send") for _ in range(7)])
        async with working(bench.app):
            await until(lambda: _all_done(bench, 7), what="all are done")
        starts = [
            row[0] for row in await bench.conn.fetch("SELECT started_at FROM rota.ended_jobs ORDER BY started_at")
        ]
        assert all((later - first).total_seconds() >= 1 for first, later in zip(starts, starts[3:], strict=False))


async def test_tenants_take_turns(bench: Bench) -> None:
    order: list[str | None] = []

    @bench.app.job(limit=1, fair=True)
    async def build(ctx: rota.Context) -> None:
        order.append(ctx.job.tenant)

    await bench.app.enqueue_many([bench.app.new("build", tenant=name) for name in ("a",) * 6 + ("b",) * 2 + ("c",) * 2])
    async with working(bench.app):
        await until(lambda: len(order) == 10, what="all have run")
    assert sorted(order[:3], key=str) == ["a", "b", "c"]
    assert sorted(order[3:6], key=str) == ["a", "b", "c"]
    assert order[6:] == ["a"] * 4


async def test_a_job_stays_queued_until_the_allowance_of_its_kind_is_raised(bench: Bench) -> None:
    @bench.app.job
    async def cut() -> None: ...

    allowed = 0
    added = await bench.app.enqueue(cut)
    worker = bench.app.worker()
    worker._allow("cut", lambda: allowed)
    task = asyncio.create_task(worker.run())
    try:
        await until(worker.ready.is_set, what="the worker has polled")
        assert (await bench.row(added.id)).state is State.QUEUED
        allowed = 1
        worker._look_again()
        assert (await bench.ends(added.id)).state is State.DONE
    finally:
        worker.stop(now=True)
        await task


async def test_a_job_whose_claim_returned_late_is_given_back_unstarted(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With so little lease left, it would be stopped as stalled. No try counts, and it runs later."""
    ran: list[int] = []

    @bench.app.job(lease_s=60, heartbeat_s=10)
    async def send(ctx: rota.Context) -> None:
        ran.append(ctx.job.tries)

    clock = driver.lease_clock
    late_s = 40.0
    monkeypatch.setattr(driver, "lease_clock", lambda: clock() - late_s)
    added = await bench.app.enqueue(send)
    async with working(bench.app):
        await bench.reaches(added.id, lambda row: row.lease_epoch >= 2)
        assert ran == []
        late_s = 0.0
        row = await bench.ends(added.id)
    assert (row.state, row.tries, ran) == (State.DONE, 1, [1])
