"""Handlers that run commands on exec servers: the outcomes of their jobs, and how many jobs are claimed."""

import asyncio
import threading
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

import asyncpg
import pytest

import rota
from rota.queue.io.store import Store
from rota.queue.job import JobRow, State
from rota.queue.monitor.explain import Explanation, explain
from rota.queue.monitor.io.queries import MonitorQueries
from rota.settings import Settings
from rota.slots.client.claim_share import HEADROOM
from rota.slots.digest import digest_of
from rota.slots.messages import Cancel, EndedBy, Receipt, Want
from rota.worker.claiming import overtaking
from rota.worker.io import registration
from tests.integration.slots.exec_stand_in import StandIn, Streams, cat, fail, hang, say
from tests.integration.slots.real_exec_server import real_exec_server
from tests.pages import ROOT, blocks_of

pytestmark = pytest.mark.ci

COMMANDS = {"cat": cat, "say": say, "fail": fail, "hang": hang}
WAIT_S = 60.0
"""Generous: only a failing test waits that long."""


class Bench:
    """An app with its worker, and direct access to its database."""

    def __init__(self, app: rota.App, store: Store, conn: asyncpg.Connection) -> None:
        self.app, self.store, self.conn = app, store, conn

    async def row(self, job_id: rota.JobId) -> JobRow:
        (row,) = await self.store.show(job_id)
        return row

    async def wait_for(self, job_id: rota.JobId, condition: Any) -> JobRow:
        give_up_at = time.monotonic() + WAIT_S
        while not condition(row := await self.row(job_id)):
            assert time.monotonic() < give_up_at, f"the job is {row}"
            await asyncio.sleep(0.01)
        return row

    async def wait_until_ended(self, job_id: rota.JobId) -> JobRow:
        return await self.wait_for(job_id, lambda row: row.finished_at is not None)

    @asynccontextmanager
    async def working(self) -> AsyncIterator[rota.Worker]:
        worker = self.app.worker()
        task = asyncio.create_task(worker.run())
        try:
            await asyncio.wait_for(worker.ready.wait(), WAIT_S)
            yield worker
        finally:
            worker.stop(now=True)
            await task


@asynccontextmanager
async def bench_of(dsn: str, *servers: StandIn, **settings: Any) -> AsyncIterator[Bench]:
    addresses = ",".join(f"127.0.0.1:{server.port}" for server in servers) or None
    app = rota.App(
        settings=Settings(dsn=dsn, **{"poll_s": 0.1, "stop_grace_s": 5.0, "exec_addresses": addresses, **settings})
    )
    conn = await asyncpg.connect(dsn)
    try:
        yield Bench(app, await app._store(), conn)
    finally:
        await conn.close()
        await app.stop()


async def test_async_and_sync_handlers_can_run_commands(migrated_dsn: str) -> None:
    async with StandIn(COMMANDS) as server, bench_of(migrated_dsn, server) as bench:

        @bench.app.job(exec=["cat"])
        async def copy(ctx: rota.Context, text: str) -> int:
            count = 0
            async with ctx.exec("cat", stdin=text.encode()) as run:
                async for chunk in run.stdout:
                    count += len(chunk)
            return count if run.receipt.ok else -1

        @bench.app.job(exec="say")
        def speak(ctx: rota.Context) -> str:
            return ctx.run_sync("say", ["hello"]).output.decode()

        @bench.app.job
        async def both(ctx: rota.Context) -> str:
            return (await ctx.run("cat", input=(await ctx.run("say", ["a", "b"])).output)).output.decode()

        async with bench.working():
            jobs = [await bench.app.enqueue(copy, "x" * 9000), await bench.app.enqueue(speak)]
            jobs.append(await bench.app.enqueue(both))
            results = [(await bench.wait_until_ended(job.id)).result for job in jobs]
        assert results == ["9000", '"hello"', '"a b"']


@pytest.mark.parametrize("how", ["task", "step", "app", "process"])
async def test_a_job_that_waits_for_its_own_slot_fails(migrated_dsn: str, how: str) -> None:
    async def nested(ctx: rota.Context) -> None:
        caller = bench.app if how == "app" else ctx
        async with caller.exec("hang") as outer:
            await outer.started()
            inner = partial(caller.run, "say", wait_s=0.1)
            await (ctx.step("inner", inner) if how == "step" else inner())

    async with StandIn(COMMANDS, slots=1) as server, bench_of(migrated_dsn, server) as bench:
        task, options = (two_threads, {"isolation": "process"}) if how == "process" else (nested, {})
        bench.app.job("nested", max_tries=2, retry=rota.Fixed(0.01), **options)(task)
        async with bench.working():
            job = await bench.app.enqueue("nested")
            await bench.wait_until_ended(job.id)
        status = await bench.app.status(job)
        assert status.state == "failed" and "own commands held every slot for say" in status.error


def two_threads(ctx: rota.Context) -> None:
    def hang() -> None:
        with suppress(rota.RotaError):
            ctx.run_sync("hang")

    threading.Thread(target=hang, daemon=True).start()
    while True:
        try:
            ctx.run_sync("say", wait_s=0.1)
        except rota.NoSlot as error:
            if "own commands" in str(error):
                raise


async def test_a_want_carries_the_jobs_priority_tenant_and_id(migrated_dsn: str) -> None:
    async with StandIn(COMMANDS) as server, bench_of(migrated_dsn, server) as bench:

        @bench.app.job
        async def speak(ctx: rota.Context) -> None:
            await ctx.run("say", ["hello"])
            await ctx.run("say", ["hello"], priority=99, tenant=rota.NO_TENANT)

        async with bench.working():
            job = await bench.app.enqueue(speak, priority=7, tenant="acme")
            await bench.wait_until_ended(job.id)
        wants = [message for message in server.received if isinstance(message, Want)]
        assert [(want.priority, want.tenant) for want in wants] == [(7, "acme"), (99, None)]
        assert all(want.job_id.startswith(f"{job.id}.") for want in wants)
        assert len({want.job_id for want in wants}) == 2


async def test_no_slot_requeues_the_job_for_a_minute_without_using_a_try(migrated_dsn: str) -> None:
    async with StandIn(COMMANDS, slots=0) as server, bench_of(migrated_dsn, server, exec_wait_s=0.2) as bench:

        @bench.app.job
        async def speak(ctx: rota.Context) -> None:
            await ctx.run("say", ["hello"])

        async with bench.working():
            job = await bench.app.enqueue(speak)
            row = await bench.wait_for(job.id, lambda row: row.last_error is not None)
        assert (row.state, row.tries) == (State.QUEUED, 0)
        assert (row.run_after - row.now).total_seconds() <= 60 <= (row.run_after - row.created_at).total_seconds()
        assert "every slot for say was taken" in (row.last_error or "")


async def test_a_handed_back_command_uses_no_try_but_a_lost_one_does(migrated_dsn: str) -> None:
    async def stopped(_streams: Streams, _args: Any) -> Receipt:
        return Receipt(ended_by=EndedBy.STOPPED, error="This exec server ends.", retryable=True)

    async with StandIn({**COMMANDS, "stopped": stopped}) as server, bench_of(migrated_dsn, server) as bench:

        @bench.app.job
        async def work(ctx: rota.Context, service: str) -> None:
            await ctx.run(service, input=b"x")

        async with bench.working():
            job = await bench.app.enqueue(work, "stopped")
            row = await bench.wait_for(job.id, lambda row: row.last_error is not None)
            assert (row.state, row.tries) == (State.QUEUED, 0)
            job = await bench.app.enqueue(work, "hang")
            await server.until(lambda: server.running)
            await server.crash()
            row = await bench.wait_for(job.id, lambda row: row.last_error is not None)
            assert (row.state, row.tries) == (State.QUEUED, 1), "requeued once"
            assert "was lost while hang ran" in (row.last_error or "")


async def test_a_refused_call_fails_the_job_without_retries(migrated_dsn: str) -> None:
    async def refused(_streams: Streams, _args: Any) -> Receipt:
        return Receipt(ended_by=EndedBy.REFUSED, error="There is no argument 'width'.")

    async with StandIn({"refused": refused}) as server, bench_of(migrated_dsn, server) as bench:

        @bench.app.job
        async def work(ctx: rota.Context) -> None:
            await ctx.run("refused")

        async with bench.working():
            row = await bench.wait_until_ended((await bench.app.enqueue(work)).id)
        assert (row.state, row.tries) == (State.FAILED, 1)
        assert "no argument 'width'" in (row.last_error or "")


async def test_progress_and_waiting_for_a_slot_renew_the_lease(migrated_dsn: str) -> None:
    """The lease is renewed both while the call waits and while its command reports progress."""
    release = asyncio.Event()

    async def slow(streams: Streams, _args: Any) -> Receipt:
        while not release.is_set():
            await streams.progress()
            await asyncio.sleep(0.05)
        return await streams.write(b"done")

    async with StandIn({"slow": slow}, slots=0) as server, bench_of(migrated_dsn, server) as bench:

        @bench.app.job(lease_s=3, heartbeat_s=0.5)
        async def work(ctx: rota.Context) -> str:
            return (await ctx.run("slow")).output.decode()

        async with bench.working():
            job = await bench.app.enqueue(work)
            first = await bench.wait_for(job.id, lambda row: row.state is State.LEASED)
            waited = await bench.wait_for(job.id, lambda row: row.heartbeat_at != first.heartbeat_at)
            assert server.count(Want) == 1
            server.slots = 1
            await server.offer_slots()
            await server.until(lambda: server.running)
            ran = await bench.wait_for(job.id, lambda row: row.heartbeat_at != waited.heartbeat_at)
            assert ran.state is State.LEASED
            release.set()
            assert (await bench.wait_until_ended(job.id)).tries == 1


async def test_cancelling_a_job_cancels_its_command(migrated_dsn: str) -> None:
    async with StandIn(COMMANDS, slots=4) as server, bench_of(migrated_dsn, server) as bench:

        @bench.app.job
        async def coroutine(ctx: rota.Context) -> None:
            await ctx.run("hang")

        @bench.app.job
        def thread(ctx: rota.Context) -> None:
            ctx.run_sync("hang")

        async with bench.working():
            jobs = [await bench.app.enqueue(kind) for kind in (coroutine, thread)]
            await server.until(lambda: len(server.running) == 2)
            for job in jobs:
                await bench.app.cancel(job.id)
            rows = [await bench.wait_until_ended(job.id) for job in jobs]
            await server.until(lambda: server.count(Cancel) == 2 and not server.running)
        assert [row.state for row in rows] == [State.CANCELLED, State.CANCELLED]


async def test_exec_bound_jobs_are_claimed_only_up_to_the_claim_share(migrated_dsn: str) -> None:
    server = StandIn(COMMANDS, slots=3)
    await server.listen()
    await server.crash()
    async with bench_of(migrated_dsn, server) as bench:
        started: list[str] = []

        @bench.app.job(exec=["hang"])
        async def bound(ctx: rota.Context) -> None:
            started.append("bound")
            await ctx.run("hang")

        @bench.app.job
        async def free(ctx: rota.Context) -> None:
            started.append("free")

        async with bench.working():
            jobs = [await bench.app.enqueue(bound) for _ in range(9)]
            await bench.wait_until_ended((await bench.app.enqueue(free)).id)
            assert started == ["free"]
            assert {(await bench.row(job.id)).state for job in jobs} == {State.QUEUED}
            await server.listen()
            await server.until(lambda: server.count(Want) == 3 + 2)
            await bench.wait_until_ended((await bench.app.enqueue(free)).id)
            states = [(await bench.row(job.id)).state for job in jobs]
            assert states.count(State.LEASED) == 3 + 2, "three slots, one client, and the headroom"
    await server.crash()


async def test_the_app_can_run_commands_outside_jobs(migrated_dsn: str) -> None:
    async with StandIn(COMMANDS) as server, bench_of(migrated_dsn, server) as bench:
        assert (await bench.app.run("cat", input=b"abc")).output == b"abc"
        async with bench.app.exec("say", ["a"]) as run:
            assert [chunk async for chunk in run.stdout] == [b"a"]


async def test_without_an_address_the_error_says_what_to_set(migrated_dsn: str) -> None:
    async with bench_of(migrated_dsn) as bench:

        @bench.app.job(max_tries=1)
        async def work(ctx: rota.Context) -> None:
            await ctx.run("say")

        async with bench.working():
            row = await bench.wait_until_ended((await bench.app.enqueue(work)).id)
        assert "ROTA_EXEC_ADDRESSES" in (row.last_error or "")


async def test_the_example_in_the_guide_works(migrated_dsn: str) -> None:
    blocks = blocks_of(ROOT / "docs/guide/exec-calls.md")
    (toml,) = [block.text for block in blocks if block.language == "toml"]
    (program,) = [block.text for block in blocks if block.program is not None]
    names: dict[str, Any] = {}
    exec(program, names)
    app: rota.App = names["app"]
    async with real_exec_server(toml) as server, bench_of(migrated_dsn) as bench:
        bench.app = app.override(dsn=migrated_dsn, exec_addresses=server.address, poll_s=0.1)
        async with bench.working():
            row = await bench.wait_until_ended((await app.enqueue("measure", {"text": "12345"})).id)
        assert row.result == "5"
        await app.stop()


async def test_the_queue_position_counts_parked_calls_and_unclaimed_jobs(
    migrated_dsn: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(registration, "CHANGE_REPORT_INTERVAL_S", 0.05)
    monkeypatch.setattr(overtaking, "SHARES_MAX", 1)  # keeps the urgent job in the database
    runs: dict[rota.JobId, Any] = {}
    took_4_s = [Receipt(ended_by=EndedBy.EXIT, exit=0, duration_s=4.0, digest=digest_of(b""))]

    async def first_known(streams: Streams, args: Any) -> Receipt | None:
        return took_4_s.pop() if took_4_s else await hang(streams, args)

    async with StandIn({"hang": first_known}, slots=1) as server, bench_of(migrated_dsn, server) as bench:

        @bench.app.job(exec="hang")
        async def film(ctx: rota.Context) -> None:
            async with ctx.exec("hang") as run:
                runs[ctx.id] = run

        async def position_of(job: rota.Enqueued) -> tuple[int, int] | None:
            found = await bench.app.position(job)
            return None if found is None else (found.ahead, found.unclaimed)

        async def wait_for_position(job: rota.Enqueued, position: tuple[int, int]) -> None:
            """The worker reports its parked calls some time after the exec server has them."""
            give_up_at = time.monotonic() + WAIT_S
            while (found := await position_of(job)) != position:
                assert time.monotonic() < give_up_at, found
                await asyncio.sleep(0.05)

        async def wait_for_blockers(job: rota.Enqueued, *codes: str) -> Explanation:
            """Waits until exactly these blockers apply to the job."""
            give_up_at = time.monotonic() + WAIT_S
            while True:
                facts = await MonitorQueries(await bench.app._database()).facts(await bench.row(job.id))
                explanation = explain(facts)
                if tuple(gate.code for gate in explanation.gates) == codes:
                    return explanation
                assert time.monotonic() < give_up_at, explanation
                await asyncio.sleep(0.05)

        async with bench.working():
            await bench.wait_for((await bench.app.enqueue(film)).id, lambda row: row.state == "done")
            share = 1 + HEADROOM
            claimed = [await bench.app.enqueue(film) for _ in range(share)]
            await server.until(lambda: len(server.wants) == share - 1 and server.running)
            left = [await bench.app.enqueue(film) for _ in range(2)]
            urgent = await bench.app.enqueue(film, priority=5)
            # An earlier report of the worker can also have two parked calls, but none that runs.
            async with asyncio.timeout(WAIT_S):
                while not ((turn := await bench.app.position(urgent)) and turn.eta_high_s):
                    await asyncio.sleep(0.05)
            await wait_for_position(left[1], (4, 2))
            held = await wait_for_blockers(left[1], "exec_share")
            assert held.gates[0].details[0].endswith(f"{share} of {share}")
            assert held.line is not None and "2 from jobs that no worker has claimed yet" in held.line
            # Two calls are parked. The database holds one urgent job and two others.
            assert [await position_of(job) for job in (urgent, *left)] == [(0, 0), (3, 1), (4, 2)]
            # Each takes 4 s and there is one slot. The running command may be about to end or have just started.
            turns = [await bench.app.position(job) for job in (urgent, left[0])]
            assert [turn and (turn.eta_low_s, turn.eta_high_s) for turn in turns] == [(0.0, 4.0), (12.0, 16.0)]
            last = max((job for job in claimed), key=lambda job: job.id)
            waits = await bench.wait_for(last.id, lambda row: row.leased_by is not None)
            own = await runs[waits.id].position()
            assert own is not None and (own.ahead, own.unclaimed) == (2, 1), "the exec server is asked at once"
            await wait_for_position(last, (2, 1))
            (gate,) = (await wait_for_blockers(last, "running")).gates
            assert any("2 calls are ahead of it (1 from jobs" in detail for detail in gate.details)
            assert await position_of(claimed[0]) is None, "it has its slot"
            await server.crash()
            assert (await wait_for_blockers(left[0], "no_exec_server")).gates[0].details
