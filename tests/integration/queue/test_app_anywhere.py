"""One app in many event loops, threads and forked processes, and in programs without asyncio."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import rota
from rota.io.net.loopback import free_port
from rota.settings import load
from tests.integration.programs import nothing_runs, run, until
from tests.integration.slots.real_exec_server import real_exec_server
from tests.postgres_servers import Psql

pytestmark = pytest.mark.ci

WAIT_S = 60.0
OTHERS = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'rota'"
LISTENS = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%'"
JOBS = "SELECT count(*) FROM rota.jobs"


def app_of(dsn: str, **flags: object) -> rota.App:
    return rota.App(settings=load(flags={"dsn": dsn, **flags}, environ={}))


def test_consecutive_event_loops_leave_no_connection(migrated_dsn: str, psql: Psql) -> None:
    app = app_of(migrated_dsn)
    for _ in range(3):
        added = asyncio.run(app.enqueue("mail"))
        with pytest.raises(rota.ResultTimeout):
            asyncio.run(app.result(added, timeout_s=0.05))
        assert asyncio.run(app.cancel(added.id)) is rota.State.CANCELLED
        with pytest.raises(rota.JobCancelled):
            asyncio.run(app.result(added, timeout_s=WAIT_S))
    until(lambda: psql(migrated_dsn, OTHERS) == "0", "all connections are closed")


@pytest.mark.soak
def test_concurrent_event_loops_share_an_app(migrated_dsn: str, psql: Psql) -> None:
    app = app_of(migrated_dsn)

    async def add() -> None:
        async with app:
            await asyncio.gather(*(app.enqueue("mail") for _ in range(20)))

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda _: asyncio.run(add()), range(8)))
    assert psql(migrated_dsn, JOBS) == "160"


def test_a_forked_process_has_its_own_connections_and_leaves_its_parents_alone(
    migrated_dsn: str, psql: Psql, tmp_path: Path
) -> None:
    program = Path(__file__).with_name("forking_program.py")
    done = run([sys.executable, "-P", program], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
    assert (done.status, done.out, done.err) == (0, "50 True True\n", "")
    assert psql(migrated_dsn, JOBS) == str(4 * 51 + 1)


async def test_exec_calls_work_from_consecutive_event_loops(caplog: pytest.LogCaptureFixture) -> None:
    async with real_exec_server() as server:
        app = app_of("postgresql://unused", exec_addresses=f"127.0.0.1:{server.port}")
        for text in ("one", "two"):
            done = await asyncio.to_thread(asyncio.run, app.run("say", {"text": text}, wait_s=10))
            assert done.output == text.encode()
        assert "exec server gone" not in caplog.text


async def test_a_handler_in_a_thread_uses_the_app_of_its_worker(migrated_dsn: str, psql: Psql) -> None:
    port = free_port()
    # The poll interval is too long to help, so the exec client must notify the worker that a server has connected.
    app = app_of(migrated_dsn, exec_addresses=f"127.0.0.1:{port}", poll_s=60)

    @app.job(exec=["say"], max_tries=1)
    def plain(ctx: rota.Context) -> list[object]:
        return [
            asyncio.run(app.enqueue("mail")).created,
            app.sync.enqueue("mail").created,
            asyncio.run(ctx.run("say", {"text": "own"}, wait_s=10)).output.decode(),
            ctx.run_sync("say", {"text": "worker's"}).output.decode(),
        ]

    async with app:
        # Create the worker outside any event loop, like a program that then calls asyncio.run(worker.run()).
        worker = await asyncio.to_thread(app.worker)
        job = await app.enqueue(plain)
        working = asyncio.create_task(worker.run())
        try:
            await asyncio.to_thread(until, lambda: psql(migrated_dsn, LISTENS) and worker.ready.is_set(), "it sleeps")
            async with real_exec_server(port=port):
                assert await app.result(job, timeout_s=45) == [True, True, "own", "worker's"]
        finally:
            worker.stop()
            await working


def test_sync_api_works_without_a_connection(migrated_dsn: str, psql: Psql) -> None:
    app = app_of(migrated_dsn)
    one = app.sync.enqueue("mail", delay_s=60, tenant="acme")
    assert psql(migrated_dsn, JOBS) == "1", "it is committed"
    assert len(app.sync.enqueue_many([app.new("mail")] * 60)) == 60
    batch = app.sync.enqueue_batch([app.new("part")] * 2, then=("whole", {}))
    assert app.sync.batch_status(batch.id).jobs == 2
    assert app.sync.move(one.id, priority=7) is rota.State.QUEUED
    assert app.sync.position(one) is None
    app.sync.pause("mail", note="for a while")
    assert [pause.note for pause in app.sync.pauses()] == ["for a while"]
    assert app.sync.resume("mail").name == "mail"
    assert app.sync.cancel(one.id, reason="too late") is rota.State.CANCELLED
    with pytest.raises(rota.JobCancelled, match="too late"):
        app.sync.result(one)
    counts = app.sync.admin_jobs(rota.Viewer.of_tenant("other"))["jobs"]
    assert [(count["kind"], count["count"]) for count in counts] == [("mail", 60), ("part", 2)]
    until(lambda: psql(migrated_dsn, OTHERS) == "0", "its connections close by themselves")


def test_many_threads_share_the_pool(migrated_dsn: str, psql: Psql) -> None:
    app = app_of(migrated_dsn, pool_size=2)
    with ThreadPoolExecutor(16) as threads:
        assert len(set(threads.map(lambda _: app.sync.enqueue("mail").id, range(200)))) == 200
    assert int(psql(migrated_dsn, OTHERS)) <= 2


def test_sync_api_raises_without_a_database() -> None:
    with pytest.raises(rota.DatabaseAway, match="does not answer"):
        app_of("postgresql://127.0.0.1:1/none").sync.enqueue("mail")
    with pytest.raises(rota.SettingsError, match="ROTA_DSN"):
        rota.App(settings=rota.Settings()).sync.pauses()


@pytest.mark.soak
def test_an_embedded_database_is_started_by_the_caller(tmp_path: Path) -> None:
    """The server stops when the thread that started it exits, so the main thread must start it."""
    code = "import rota\ntry: rota.App(dsn='embedded:pg').sync.enqueue('mail')\nexcept rota.SchemaError: print('there')"
    done = run([sys.executable, "-c", code], folder=tmp_path)
    assert done.out == "there\n", done.err
    nothing_runs(tmp_path)
