"""How a session judges the transfers of its runner."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest

import rota
from rota.runners.client.io import channel
from tests.integration.runners.fake_internal_api import FakeGateway, ok
from tests.integration.runners.test_engine import MEDIA, engine_of, session_request


async def test_an_input_that_arrives_cut_off_is_staged_again(tmp_path):
    sizes = iter([len(MEDIA) - 1, len(MEDIA)])
    gateway = FakeGateway(stage=lambda _: ok(bytes=next(sizes), sha256="0" * 64))
    async with engine_of(gateway, tmp_path) as engine, engine.session(session_request()) as session:
        assert (await session.stage("in.mp4", source="uploads/in.mp4")).bytes == len(MEDIA)


@pytest.mark.parametrize("advances", [True, False])
async def test_a_transfer_lasts_as_long_as_its_runner_reports_progress(tmp_path, monkeypatch, advances):
    monkeypatch.setattr(channel, "TRANSFER_S", 0.01)
    polls, done = itertools.count(), asyncio.Event()

    def progress_of(*_):
        if (number := next(polls)) == 5:
            done.set()
        return number if advances else 0

    async def stage(_):
        await done.wait()
        return ok(bytes=len(MEDIA), sha256="0" * 64)

    monkeypatch.setattr(channel, "progress_of", progress_of)
    gateway = FakeGateway(stage=stage)
    async with engine_of(gateway, tmp_path) as engine, engine.session(session_request(timeout_s=7200)) as session:
        if advances:
            await session.stage("in.mp4", source="uploads/in.mp4")
            assert gateway.op_requests[0]["timeoutSec"] == 7200
        else:
            with pytest.raises(rota.OpTimeout, match="no progress"):
                await session.stage("in.mp4", source="uploads/in.mp4")
            assert gateway.states() == ["Cancelled"]
            done.set()


@pytest.mark.parametrize(("op_id", "counts"), [(None, True), ("this", True), ("other", False)])
def test_progress_counts_unless_it_names_another_op(op_id, counts):
    job = SimpleNamespace(progress={"opId": op_id, "stage": "ffmpeg"})
    assert (channel.progress_of(job, "this") is not None) is counts
