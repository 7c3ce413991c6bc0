"""The programs in `examples/` run as their README says, and have the properties that they claim, on real workers."""

import asyncio
import contextlib
import importlib.util
import re
import signal
import sys

import asyncpg
import pytest

from tests.integration.programs import ROTA, run, running
from tests.pages import ROOT

pytestmark = pytest.mark.ci

EXAMPLES = ROOT / "examples"
WAIT_S = 60.0


@pytest.fixture
async def db(migrated_dsn):
    conn = await asyncpg.connect(migrated_dsn)
    yield conn
    await conn.close()


@pytest.fixture
def load(migrated_dsn, db, monkeypatch):
    """Imports a fresh copy of an example, and creates its tables."""
    for name, value in {"DSN": migrated_dsn, "POLL_S": "0.1", "STOP_GRACE_S": "0", "JOB_POOL_SIZE": "2"}.items():
        monkeypatch.setenv(f"ROTA_{name}", value)

    async def load(name):
        spec = importlib.util.spec_from_file_location(name, EXAMPLES / f"{name}.py")
        module = importlib.util.module_from_spec(spec)
        monkeypatch.setitem(sys.modules, name, module)
        spec.loader.exec_module(module)
        await db.execute(module.TABLES)
        return module

    return load


@contextlib.asynccontextmanager
async def working(app, count=1):
    workers = [app.worker() for _ in range(count)]
    runs = asyncio.gather(*(worker.run() for worker in workers))
    try:
        yield
    finally:
        for worker in workers:
            worker.stop()
        await asyncio.wait_for(runs, WAIT_S)
        await app.stop()


async def until(db, query, expected):
    async with asyncio.timeout(WAIT_S):
        while await db.fetchval(query) != expected:
            await asyncio.sleep(0.02)


class Gate:
    """Stands in for a slow service: records each call, and answers it once the gate is open."""

    def __init__(self, answer=None):
        self.calls = []
        self.open = asyncio.Event()
        self._answer = answer

    async def __call__(self, *args):
        self.calls.append(args)
        await self.open.wait()
        return self._answer and await self._answer(*args)

    async def called(self, count):
        async with asyncio.timeout(WAIT_S):
            while len(self.calls) < count:
                await asyncio.sleep(0.01)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("name", "output"),
    [
        ("write_back", r"#7: Checkout is done, Search is open\n"),
        ("embedding_refresh", r"500 vectors from 2 jobs\n"),
        ("index_build", r"shop: done \nwiki: failed ValueError: page.py is empty .*\nwiki: the breaker is open\n"),
        (
            "order_saga",
            r"(?s:Order 1 ended as done.*2: refund.*2 ended as failed.*3: refund.*3 ended as cancelled.*)"
            r"Order 4: reserve\nOrder 4: release\nOrder 4 ended as cancelled\n",
        ),
    ],
)
def test_an_example_runs_on_its_own(name, output, migrated_dsn, tmp_path):
    assert f"python examples/{name}.py" in (EXAMPLES / "README.md").read_text()
    done = run([sys.executable, EXAMPLES / f"{name}.py"], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
    assert done.status == 0, done.err
    assert re.search(rf"^{output}\Z", done.out, flags=re.MULTILINE), done.out


@pytest.mark.soak
async def test_changes_during_a_write_back_share_one_later_write(load, db):
    example = await load("write_back")
    host = example.post_comment = Gate()
    await db.execute("INSERT INTO write_back.pull_requests VALUES (7, 'shop'), (8, 'wiki')")
    async with working(example.app, count=2):
        await example.set_status(db, 7, "a", "open")
        await host.called(1)
        for status in ("started", "reviewed", "done"):
            await example.set_status(db, 7, "a", status)
        # This later job overtakes the second write of 7, which must wait for the first.
        await example.set_status(db, 8, "b", "open")
        await host.called(2)
        host.open.set()
        await until(db, "SELECT array_agg(state::text) FROM rota.jobs", ["done"] * 3)
    assert host.calls == [(7, "a is open"), (8, "b is open"), (7, "a is done")]


async def test_a_write_back_includes_a_change_that_commits_after_it_was_due(load, db, migrated_dsn):
    example = await load("write_back")
    host = example.post_comment = Gate()
    host.open.set()
    await db.execute("INSERT INTO write_back.pull_requests VALUES (7, 'shop'), (8, 'wiki')")
    await example.set_status(db, 7, "a", "open")
    await example.set_status(db, 8, "b", "open")
    change = db.transaction()
    await change.start()
    await example.set_status(db, 7, "a", "done")
    async with working(example.app):
        await host.called(1)
        await change.commit()
        await until(db, "SELECT array_agg(state::text) FROM rota.jobs", ["done"] * 2)
    assert host.calls == [(8, "b is open"), (7, "a is done")]


@pytest.mark.soak
async def test_a_refresh_keeps_one_job_for_each_tenant_and_no_connection_during_the_model(load, db):
    example = await load("embedding_refresh")
    model = example.embed = Gate(example.embed)
    example.PAGE_ITEMS, example.REFRESH_S = 2, 0.1
    await db.execute(
        "INSERT INTO search.tenants SELECT generate_series(1, 5);"
        "INSERT INTO search.items (tenant, body) SELECT name, 'a' FROM search.tenants, generate_series(1, 5)"
    )
    async with working(example.app):
        # Five jobs are inside the model at once, on a pool of two connections.
        await model.called(5)
        await db.execute("UPDATE search.items SET body = 'uu', version = version + 1")
        await example.app.result(await example.app.enqueue(example.start_refreshes), timeout_s=WAIT_S)
        model.open.set()
        await until(db, "SELECT count(*) FROM search.items WHERE vector = '{0,0,0,0,2}'", 25)
    tenants = await db.fetch("SELECT tenant FROM rota.jobs WHERE kind = 'refresh_embeddings'")
    assert sorted(tenant for (tenant,) in tenants) == list("12345")


async def add_repository(db, name, *, files):
    await db.execute("INSERT INTO code_index.repositories VALUES ($1)", name)
    await db.execute(
        "INSERT INTO code_index.files SELECT $1, $1 || n, 'text' FROM generate_series(1, $2) AS n", name, files
    )


@pytest.mark.soak
async def test_a_first_build_yields_to_a_requested_one_and_then_resumes(load, db):
    example = await load("index_build")
    paths = []

    async def summarize(path, source):
        paths.append(path)
        # The large build cannot finish before the urgent one has run.
        await asyncio.sleep(0 if "urgent1" in paths else 0.2)
        return source

    example.summarize = summarize
    await add_repository(db, "large", files=200)
    await add_repository(db, "urgent", files=1)
    async with working(example.app):
        await example.start_build(db, "large", priority=example.FIRST_BUILD)
        await until(db, "SELECT count(summary) > 0 FROM code_index.files", True)
        await example.start_build(db, "urgent", priority=example.REQUESTED)
        await until(db, "SELECT array_agg(status) FROM code_index.runs", ["done", "done"])
    assert 0 < paths.index("urgent1") < 200
    assert len(paths) == len(set(paths)) == 201
    assert await db.fetchval("SELECT array_agg(tries) FROM rota.jobs") == [1, 1]


@pytest.mark.soak
async def test_a_build_whose_worker_is_killed_ends_as_failed_and_opens_the_breaker(
    load, db, migrated_dsn, tmp_path, monkeypatch
):
    monkeypatch.setenv("ROTA_MAX_TRIES", "1")
    example = await load("index_build")
    await add_repository(db, "shop", files=2)
    (tmp_path / "hungry.py").write_text(
        f"import asyncio, sys\nsys.path.append({str(EXAMPLES)!r})\nimport index_build\napp = index_build.app\n"
        "async def summarize(path, source):\n"
        "    while path == 'shop2':\n        print('hanging', flush=True)\n        await asyncio.sleep(60)\n"
        "    return 'before the crash'\nindex_build.summarize = summarize\n"
    )
    await example.start_build(db, "shop", priority=example.FIRST_BUILD)
    environ = {"ROTA_DSN": migrated_dsn, "ROTA_MAX_TRIES": "1"}
    with running([*ROTA, "worker", "hungry:app", "--alone"], folder=tmp_path, environ=environ) as worker:
        worker.says("hanging")
        worker.signal(signal.SIGKILL)
    # This stands for the five minutes until the lease expires.
    await db.execute("UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() WHERE state = 'leased'")
    async with working(example.app):
        await until(db, "SELECT status FROM code_index.runs", "failed")
        assert "lease ran out" in await db.fetchval("SELECT reason FROM code_index.runs")
        assert await example.start_build(db, "shop", priority=example.FIRST_BUILD) is None

        await example.start_build(db, "shop", priority=example.REQUESTED)
        await until(db, "SELECT breaker_open FROM code_index.repositories", False)
    summaries = await db.fetchval("SELECT array_agg(summary ORDER BY path) FROM code_index.files")
    assert summaries == ["before the crash", "text"]


@pytest.mark.soak
async def test_each_worker_runs_only_its_own_queue(db, migrated_dsn, tmp_path):
    def start(name, *argv):
        return running(argv, folder=tmp_path, environ={"ROTA_DSN": migrated_dsn, "ROTA_POLL_S": "0.1"}, name=name)

    def worker(queue):
        return start(queue, *ROTA, "worker", EXAMPLES / "queues.py", "--alone", "--queue", queue)

    with worker("light") as light, start("client", sys.executable, EXAMPLES / "queues.py") as client:
        client.says("Waiting")
        await db.execute("""SELECT rota.enqueue('send_email', '{"to": "ann@example.com", "subject": "Hello"}')""")
        light.says("email sent")
        assert await db.fetchval("SELECT state FROM rota.jobs WHERE kind = 'export_orders'") == "queued"
        with worker("heavy") as heavy:
            assert re.search(r"The export has [\d,]+ bytes", client.says("bytes"))
            await until(db, "SELECT count(*) FROM rota.jobs WHERE state = 'done'", 4)
    rows = await db.fetch("SELECT kind, leased_by FROM rota.jobs WHERE state = 'done'")
    assert {(kind, int(holder.split(":")[1])) for kind, holder in rows} == {
        ("export_orders", heavy.pid),
        ("send_email", light.pid),
        ("check_database_size", light.pid),
    }
