"""`rota.demand` counts the jobs that run or could start, also while no worker runs."""

import asyncio
from contextlib import asynccontextmanager
from random import Random

import psycopg
import pytest

import rota
from rota.model.ids import Holder
from rota.queue.io.statements import queue_sql
from rota.queue.job import ClaimRequest
from tests.integration.worker.test_worker import made_bench, until, working
from tests.pages import ROOT, blocks_of

KINDS = {
    "mail": {},
    "render": {"queue": "media"},
    "export": {"fleet_limit": 7},
    "sync": {"tenant_limit": 2},
    "call": {"rate": rota.Rate(9, per_s=3600)},
    "build": {"fleet_limit": 11, "tenant_limit": 3, "rate": rota.Rate(14, per_s=3600)},
    "report": {"fair": True},
}


class Queue:
    def __init__(self, dsn, conn):
        self.dsn, self.conn = dsn, conn
        self.release = asyncio.Event()

    def demand(self, arguments=""):
        return self.conn.execute(f"SELECT rota.demand({arguments})").fetchone()[0]

    def add(self, kind, count=1, *, tenant=None, priority=0, delay_s=0, place=None):
        self.conn.execute(
            "SELECT rota.enqueue(%s, tenant => %s, priority => %s, delay_s => %s, place => %s)"
            "FROM generate_series(1, %s)",
            (kind, tenant, priority, delay_s, place, count),
        )

    def pause(self, scope, name="", until="infinity"):
        self.conn.execute("INSERT INTO rota.pauses VALUES (%s, %s, NULL, 'test', now(), %s)", (scope, name, until))

    @asynccontextmanager
    async def program(self, kinds=KINDS, **settings):
        async def handle():
            await self.release.wait()

        async with made_bench(self.dsn, **settings) as bench:
            for name, options in kinds.items():
                bench.app.job(name, **options)(handle)
            yield bench

    @asynccontextmanager
    async def worker(self, bench):
        async with working(bench.app):
            try:
                await until(lambda: self.conn.execute("TABLE rota.servers").fetchall(), what="the worker registers")
                yield
            finally:
                self.release.set()

    async def declare(self, kinds=KINDS, **settings):
        """Starts a worker and stops it again."""
        async with self.program(kinds, **settings) as bench, self.worker(bench):
            pass
        self.conn.execute("TRUNCATE rota.servers")  # as a crash of the database does
        self.release.clear()


@pytest.fixture
def queue(any_migrated_dsn):
    with psycopg.connect(any_migrated_dsn, autocommit=True) as conn:
        yield Queue(any_migrated_dsn, conn)


async def claim(bench, name, free, lease_s=3600):
    limits = bench.app._handlers[name].kind.limits
    take = bench.store.claim_turns if limits else bench.store.claim
    return len(await take([ClaimRequest(name, free, lease_s, 3, limits=limits)], holder=Holder("test:1:aa")))


@pytest.mark.soak
async def test_it_equals_the_running_jobs_plus_what_claims_can_take(queue):
    await queue.declare()
    async with queue.program() as bench:
        for seed in range(12):
            random = Random(seed)
            queue.conn.execute("TRUNCATE rota.open_jobs, rota.pauses, rota.starts")
            running = {}
            for name in KINDS:
                for _ in range(random.randrange(12)):
                    queue.add(
                        name,
                        random.randint(1, 5),
                        tenant=random.choice([None, "a", "b", "c", "D"]),
                        priority=random.choice([0, 0, 1 - 2**31, 2**31 - 1]),
                        delay_s=random.choice([0, 0, 3600]),
                    )
                running[name] = await claim(bench, name, random.randint(1, 6))
            for tenant in random.sample("abc", seed % 3):
                queue.pause("tenant", tenant)
            counted, total = {name: queue.demand(f"'{{{name}}}'") for name in KINDS}, queue.demand()
            for name in KINDS:
                while taken := await claim(bench, name, 100):
                    running[name] += taken
            assert counted == running, f"seed {seed}"
            assert total == queue.demand() == sum(running.values())


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("kind", ["mail", "sync", "report"])
async def test_it_finds_the_jobs_behind_the_backlog_of_a_paused_tenant(queue, kind):
    await queue.declare()
    queue.pause("tenant", "big")
    queue.add(kind, 1500, tenant="big")
    assert queue.demand("cap => 50") == 0
    for tenant in ("a", "z"):
        for priority in (0, -1, -2):
            queue.add(kind, 2, tenant=tenant, priority=priority)
            queue.add(kind, 2, tenant=tenant, priority=priority, delay_s=3600)
    queue.add(kind, 3)
    queue.add(kind, 1, priority=5)
    counted = queue.demand("cap => 50")
    async with queue.program() as bench:
        assert counted == await claim(bench, kind, 100) == {"mail": 16, "sync": 8, "report": 16}[kind]


async def test_paused_jobs_count_only_while_they_run(queue):
    queue.add("mail", 5)
    queue.add("render", 2)
    async with queue.program() as bench:
        await claim(bench, "mail", 1)
    queue.pause("kind", "render", until="2001-01-01")
    assert queue.demand() == 7
    queue.pause("kind", "mail")
    assert queue.demand() == 3
    queue.pause("all")
    assert queue.demand() == 1


@pytest.mark.ci
async def test_a_worker_declares_the_roles_of_its_whole_program(queue):
    await queue.declare(role=("media",), roles={"urgent": ["mail", "render"]})
    queue.add("mail", 3)
    queue.add("render", 40)
    queue.add("export", 500)
    roles = {"default": 10, "media": 40, "urgent": 43, "webhooks": 0, "media, default": 50, "all": 50}
    assert {role: queue.demand(f"role => '{role}'") for role in roles} == roles
    assert queue.demand("kinds => '{mail,render}', role => 'default'") == 3
    assert queue.demand("kinds => '{}'") == 0
    assert queue.demand("cap => 12") == 12
    assert queue.demand("NULL, NULL, NULL") == queue.demand("cap => 2147483647") == 50


@pytest.mark.ci
async def test_the_next_release_replaces_roles_and_limits(queue):
    await queue.declare()
    await queue.declare({"mail": {}, "export": {"queue": "media", "fleet_limit": 2}})
    queue.add("export", 20)
    assert (queue.demand("role => 'default'"), queue.demand("role => 'media'")) == (0, 2)


@pytest.mark.soak
async def test_a_live_worker_overrides_an_old_release_that_started_later(queue):
    async with queue.program({**KINDS, "export": {"queue": "media"}}, role=("default",)) as new, queue.worker(new):
        async with queue.program() as old, working(old.app):
            await until(lambda: queue.conn.execute("TABLE rota.servers").rowcount == 2, what="both register")
        queue.conn.execute("DELETE FROM rota.servers WHERE role = 'all'")  # in case its exit ran out of time
        queue.add("export", 20)
        assert (queue.demand("role => 'default'"), queue.demand("role => 'media'")) == (0, 20)


@pytest.mark.ci
async def test_an_unknown_kind_or_role_asks_for_one_worker(queue):
    queue.add("mail", 30)
    queue.add("other", 30)
    assert (queue.demand(), queue.demand("role => 'media'")) == (60, 1)
    queue.conn.execute("TRUNCATE rota.open_jobs")
    await queue.declare()
    assert queue.demand("role => 'new'") == 0
    queue.add("mail", 30)
    assert (queue.demand("role => 'media'"), queue.demand("role => 'new'")) == (0, 1)
    queue.add("other", 30)
    assert queue.demand("role => 'media'") == 1


@pytest.mark.ci
async def test_kinds_that_the_workers_do_not_run_do_not_add_workers(queue):
    await queue.declare()
    async with queue.program({"mail": {}}) as bench, queue.worker(bench):
        queue.add("misspelt", 30)
        queue.add("report", 30)  # this release has dropped it
        assert queue.demand() == queue.demand("role => 'default'") == 1
        queue.add("mail", 25)
        leased = "SELECT FROM rota.open_jobs WHERE state = 'leased'"
        await until(lambda: queue.conn.execute(leased).rowcount, what="jobs run")
        assert queue.demand() == queue.demand("role => 'default'") == 25


@pytest.mark.ci
async def test_expired_leases_deliveries_and_due_passes_wake_the_workers(queue):
    async with queue.program() as bench:

        @bench.app.every(days=1, first_after_s=3600)
        async def nightly(): ...

        async with queue.worker(bench):
            await until(lambda: queue.conn.execute("TABLE rota.passes").fetchall(), what="the pass is scheduled")
        queue.add("session", 4, place="CloudPool")
        assert queue.demand() == 0
        queue.conn.execute("UPDATE rota.open_jobs SET run_after = now() WHERE kind = 'nightly'")
        assert queue.demand("role => 'default'") == 1
        queue.conn.execute("DELETE FROM rota.open_jobs WHERE kind = 'nightly'")  # the run is cancelled
        assert queue.demand() == 0
        queue.conn.execute("UPDATE rota.passes SET due_at = now()")
        assert (queue.demand("role => 'default'"), queue.demand("role => 'media'")) == (1, 0)

        queue.add("render")
        await claim(bench, "render", 1, lease_s=-1)
        assert queue.demand("role => 'media'") == 1

    queue.conn.execute("SELECT rota.add_webhook_target('https://hooks.example/')")
    queue.conn.execute("SELECT rota.emit_event('order.paid')")
    assert (queue.demand("role => 'webhooks'"), queue.demand("role => 'default'"), queue.demand()) == (1, 1, 2)


@pytest.mark.ci
async def test_a_batch_without_open_jobs_wakes_the_workers_of_its_callback(queue):
    await queue.declare()
    async with queue.program() as bench:
        later = bench.app.new("mail", delay_s=3600)
        await bench.app.enqueue_batch([later], then=("render", None))
        async with await psycopg.AsyncConnection.connect(queue.dsn) as conn:
            await bench.app.enqueue_batch([], conn=conn)
            await conn.commit()
            assert queue.demand() == 0
            await bench.app.enqueue_batch([], then=("render", None), conn=conn)
        filters = ("", "role => 'media'", "role => 'default'", "'{render}'", "'{mail}'")
        assert [queue.demand(arguments) for arguments in filters] == [1, 1, 0, 1, 0]
        await bench.store.close_batches()
        queue.pause("kind", "render")
        assert queue.demand() == 0


@pytest.mark.parametrize(
    ("arguments", "message"),
    [("cap => 0", "invalid cap 0"), ("role => 'Media'", "invalid role 'Media'"), ("role => ''", "invalid role ''")],
)
def test_invalid_arguments_are_named(queue, arguments, message):
    with pytest.raises(psycopg.errors.InvalidParameterValue, match=f"rota: {message}"):
        queue.demand(arguments)


def test_the_documented_role_can_count_jobs_but_not_read_them(queue):
    (grants,) = [block for block in blocks_of(ROOT / "docs/operations/autoscaling.md") if "CREATE ROLE" in block.text]
    queue.add("mail", 3)
    with queue.conn.transaction(force_rollback=True):
        queue.conn.execute("REVOKE ALL ON ALL ROUTINES IN SCHEMA rota FROM PUBLIC")
        queue.conn.execute(grants.text)
        queue.conn.execute("SET LOCAL ROLE rota_keda; SET TRANSACTION READ ONLY")
        assert queue.demand() == 3
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            queue.conn.execute("TABLE rota.jobs")


@pytest.mark.parametrize("ends_first", [False, True])
def test_a_change_that_was_left_to_a_poll_asks_for_a_worker_of_the_dependent(queue, ends_first):
    (awaited,) = queue.conn.execute("SELECT id FROM rota.enqueue('mail')").fetchone()
    statements = [
        ("SELECT rota.enqueue_after(ARRAY[$1::uuid], 'render', if_failed => 'run')", [awaited]),
        (queue_sql("cancel.sql", "rota"), [[awaited], "Cancelled", None, False]),
    ]
    first, second = reversed(statements) if ends_first else statements
    cursor = psycopg.RawCursor(queue.conn)
    cursor.execute(*first)
    with queue.conn.transaction():
        queue.conn.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        cursor.execute(*second)
    assert [queue.demand(one) for one in ("", "kinds => '{render}'", "kinds => '{mail}'")] == [1, 1, 0]
