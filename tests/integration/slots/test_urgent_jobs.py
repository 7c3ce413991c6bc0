"""An urgent job takes the next exec slot although background jobs fill the worker's claim share or its budget."""

import asyncio

import pytest

import rota
from tests.integration.slots.real_exec_server import real_exec_server
from tests.integration.slots.test_exec_jobs import WAIT_S, bench_of

pytestmark = pytest.mark.ci

SERVICES = """
[waitgroups.all]
processes = 1
[services.note]
command = ["sh", "-c", "cat >> FOLDER/order; until [ -e FOLDER/go ]; do sleep 0.02; done"]
waitgroup = "all"
"""


async def in_coroutine(ctx: rota.Context, text: str) -> None:
    await ctx.run("note", input=text.encode())


async def in_step(ctx: rota.Context, text: str) -> None:
    await ctx.step("note", lambda: ctx.run("note", input=text.encode()), type=rota.Completed)


def in_thread(ctx: rota.Context, text: str) -> None:
    ctx.run_sync("note", input=text.encode())


async def until_waiting(app, folder, count):
    async with asyncio.timeout(WAIT_S):
        while not (folder / "order").exists() or len(app._exec_servers.waiting_jobs()) != count:
            await asyncio.sleep(0.01)


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("urgent_handler", "options", "settings"),
    [
        (in_coroutine, {}, {}),
        (in_coroutine, {"tenant_limit": 9}, {}),
        (in_step, {}, {}),
        (in_coroutine, {}, {"concurrency": 2}),
        (in_thread, {}, {"concurrency": 3}),
        (in_thread, {"isolation": "process"}, {"concurrency": 2}),
        (in_coroutine, {}, {"pooler": "transaction", "poll_s": 0.1}),
    ],
)
async def test_an_urgent_job_takes_the_next_slot(migrated_dsn, tmp_path, urgent_handler, options, settings):
    async with (
        real_exec_server(SERVICES.replace("FOLDER", str(tmp_path))) as server,
        bench_of(migrated_dsn, server, **{"poll_s": 2 * WAIT_S, **settings}) as bench,
    ):
        app, held = bench.app, settings.get("concurrency", 3)
        background = app.job(exec="note", **options)(in_coroutine)
        urgent = background if urgent_handler is in_coroutine else app.job(exec="note", **options)(urgent_handler)

        jobs = [await app.enqueue(background, "b", tenant="acme") for _ in range(6)]
        async with bench.working() as worker:
            await until_waiting(app, tmp_path, held - 1)
            await app.enqueue(urgent, "U", priority=50, tenant="zeta")
            await until_waiting(app, tmp_path, held)
            await app.enqueue(urgent, "V", priority=60, tenant="zeta")
            await until_waiting(app, tmp_path, held + 1)
            assert sum(worker.running.values()) == held + 2
            (tmp_path / "go").touch()
            for job in jobs:
                await bench.wait_until_ended(job.id)
        assert (tmp_path / "order").read_text() == "bVUbbbbb"


async def test_no_place_is_lent_past_a_more_urgent_job_of_another_kind(migrated_dsn, tmp_path):
    async with (
        real_exec_server(SERVICES.replace("FOLDER", str(tmp_path))) as server,
        bench_of(migrated_dsn, server, concurrency=3) as bench,
    ):
        app = bench.app
        note = app.job(exec="note")(in_coroutine)

        @app.job
        async def mail(ctx: rota.Context) -> None:
            pass

        await app.enqueue_many([app.new(note, "b") for _ in range(3)])
        async with bench.working():
            await until_waiting(app, tmp_path, 2)
            await app.enqueue(mail, priority=50)
            behind, ahead = [await app.enqueue(note, "U", priority=priority) for priority in (10, 60)]
            await bench.wait_for(ahead.id, lambda row: row.state == "leased")
            assert (await bench.row(behind.id)).state == "queued"
