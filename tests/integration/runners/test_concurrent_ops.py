"""Concurrent calls on one media session wait for their turn."""

import asyncio

import pytest

import rota
from rota.runners.local.io.gateway import LocalGateway
from rota.runners.local.io.promotion import LocalPromotion
from tests.integration.runners.fake_internal_api import FakeGateway, ok
from tests.integration.runners.local_apps import COMPILE, ENDLESS, TONE, eventually, local_app, scratch_files
from tests.integration.runners.test_engine import engine_of, session_request
from tests.integration.runners.test_session_files import app_on

pytestmark = pytest.mark.ci

SLOW = ["-re", "-f", "lavfi", "-i", "sine=duration=3", "slow.wav"]


async def gather_everything(app):
    await app.objects.put("list.txt", b"file a.wav\nfile a.wav\n")
    async with app.session(COMPILE) as session:
        results = await asyncio.gather(
            session.stat("a.wav"),
            session.ffmpeg([*TONE, "a.wav"]),
            session.stage("list.txt", source="list.txt"),
            session.ffmpeg(["-f", "concat", "-i", "list.txt", "b.wav"]),
            *(session.publish("b.wav", to=f"out/{n}.wav", expect=rota.Media(duration_s=2)) for n in range(4)),
            session.publish_set(".", to="set"),
            session.write("b.wav", "replaced"),
            session.read("b.wav"),
            session.close(),
        )
    assert results[8]["b.wav"].sha256 == results[7].sha256
    assert not results[0].exists and results[-2] == b"replaced"
    assert [found.key for found in await app.objects.list("out/")] == [result.key for result in results[4:8]]


@pytest.mark.soak
async def test_gathered_ops_run_in_the_order_of_the_calls_in_local_mode(tmp_path):
    async with local_app(tmp_path) as app:
        await gather_everything(app)


@pytest.mark.soak
async def test_gathered_ops_run_in_the_order_of_the_calls_on_a_runner(migrated_dsn, tmp_path):
    async with app_on(migrated_dsn, tmp_path) as app:
        await gather_everything(app)


async def test_verifications_overlap_and_the_end_of_the_block_waits_for_them(tmp_path, monkeypatch):
    together, promote = asyncio.Barrier(3), LocalPromotion.promote

    async def promote_together(*args, **options):
        await together.wait()
        return await promote(*args, **options)

    monkeypatch.setattr(LocalPromotion, "promote", promote_together)
    async with local_app(tmp_path) as app:
        async with app.session(COMPILE) as session:
            await session.write("a.txt", "text")
            publishes = asyncio.gather(*(session.publish("a.txt", to=f"{n}.txt") for n in range(3)))
            await asyncio.sleep(0)
        assert len(await app.objects.list()) == len(await publishes) == 3


@pytest.mark.soak
async def test_a_refused_output_is_the_error_of_a_gather(tmp_path, monkeypatch):
    verdict = LocalGateway.verdict

    async def answer_late(*args):
        await verdict(*args)
        await asyncio.wait([calls[1]], timeout=1)

    monkeypatch.setattr(LocalGateway, "verdict", answer_late)
    async with local_app(tmp_path) as app, app.session(COMPILE) as session:
        await session.ffmpeg([*TONE, "a.wav"])
        refused = session.publish("a.wav", to="a.wav", expect=rota.Media(duration_s=30))
        calls = [asyncio.ensure_future(call) for call in (refused, session.ffmpeg(ENDLESS), session.stat("a.wav"))]
        with pytest.raises(rota.VerificationFailed):
            await asyncio.gather(*calls)
        assert all(isinstance(end, rota.RotaError) for end in await asyncio.gather(*calls, return_exceptions=True))


@pytest.mark.soak
async def test_a_cancelled_call_is_skipped_if_it_waits_and_waited_for_if_it_runs(tmp_path):
    async with local_app(tmp_path) as app, app.session(COMPILE) as session:
        calls = [asyncio.ensure_future(call) for call in (session.ffmpeg(SLOW), session.write("skipped", ""))]
        await eventually(lambda: scratch_files(tmp_path) == ["slow.wav"])
        for call in calls:
            call.cancel()
        (entry,) = await session.list()
        assert entry.bytes > 3 * 44_100 * 2


async def test_an_op_waits_for_an_upload_that_has_timed_out(tmp_path):
    finish, order = asyncio.Event(), []

    async def publish(_):
        timeout.reschedule(0)
        await finish.wait()
        order.append("publish")
        return ok(bytes=0, sha256="0" * 64)

    gateway = FakeGateway(publish=publish, stat=lambda _: order.append("stat") or ok(exists=False, bytes=0))
    async with engine_of(gateway, tmp_path) as engine, engine.session(session_request()) as session:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(None) as timeout:
                await session.publish("a.bin")
        asyncio.get_running_loop().call_later(0.2, finish.set)
        await session.stat("a.bin")
    assert order == ["publish", "stat"]


@pytest.mark.soak
async def test_an_op_after_a_break_waits_and_so_does_one_in_another_task(tmp_path):
    async with local_app(tmp_path) as app, app.session(COMPILE) as session:
        async for _ in session.ffmpeg(SLOW):
            break
        assert (await session.stat("slow.wav")).bytes > 3 * 44_100 * 2
        sizes = []
        async for _ in session.ffmpeg(["-y", *SLOW]):
            sizes += await asyncio.gather(session.stat("slow.wav"))
        assert sizes[0].bytes > 3 * 44_100 * 2


@pytest.mark.parametrize("explicitly", [False, True])
async def test_closing_does_not_wait_for_an_abandoned_ffmpeg(tmp_path, explicitly):
    async with local_app(tmp_path) as app:
        async with app.session(COMPILE) as session:
            async for _ in session.ffmpeg(ENDLESS):
                break
            if explicitly:
                await session.close()
        await eventually(lambda: not scratch_files(tmp_path))
        with pytest.raises(rota.SessionLost):
            await session.stat("endless.wav")


async def test_a_waiting_op_renews_the_lease_while_the_running_one_makes_progress(tmp_path):
    finish, renewals = asyncio.Event(), []

    async def ffmpeg(_):
        await finish.wait()
        return ok(exitCode=0, stderrTail="", durationMs=1)

    gateway = FakeGateway(ffmpeg=ffmpeg, stat=lambda _: ok(exists=False, bytes=0))
    request = session_request(moved=lambda: renewals.append(1))
    async with engine_of(gateway, tmp_path) as engine, engine.session(request) as session:
        abandoned = asyncio.ensure_future(session.ffmpeg(TONE))
        await eventually(lambda: gateway.op_requests)
        abandoned.cancel()
        waiting = asyncio.ensure_future(session.stat("a"))
        await asyncio.wait([abandoned])
        for percent in (1, 2):
            renewals.clear()
            await gateway.set(session.job_id, progress={"stage": "ffmpeg", "percent": percent})
            await eventually(lambda: renewals)
        assert len(gateway.op_requests) == 1
        finish.set()
        await waiting


@pytest.mark.soak
async def test_two_clients_of_one_named_session_do_not_share_turns(migrated_dsn, tmp_path):
    options = {"execution_id": "shared", "name": "one"}
    async with (
        app_on(migrated_dsn, tmp_path) as app,
        rota.App(settings=app.settings) as other_app,
        app.session(COMPILE, **options) as first,
        other_app.session(COMPILE, **options) as second,
    ):
        async for _ in first.ffmpeg(ENDLESS):
            with pytest.raises(rota.OpInFlight):
                await second.stat("endless.wav")
            break
