"""An op that exceeds the disk quota fails and removes its output, and its session stays usable."""

import asyncio
import os

import pytest

from rota.runners import ops
from rota.runners.agent.io.sessions import disk
from rota.runners.agent.io.sessions.disk import used_bytes
from rota.runners.agent.io.sessions.media import MediaLimits, MediaSession
from rota.runners.agent.io.sessions.quota import DiskLedger
from rota.runners.codes import OpCode
from rota.runners.media.io import supervision
from rota.runners.messages import OpError
from tests.integration.object_servers import folder_store
from tests.integration.runners.beeps import write_beeps
from tests.integration.runners.test_media_bounds import MIB, TOOLS, make_harness

pytestmark = [pytest.mark.ci, pytest.mark.skipif(not TOOLS, reason="no ffmpeg is here; `./dev test` installs one")]

KIB = 1024


class Session:
    """A session with a quota of 1 MiB. `in.wav` has about 300 KiB."""

    def __init__(self, harness, name, ledger=None):
        self.folder = harness.folder / name
        self.folder.mkdir()
        write_beeps(self.folder / "in.wav", 100)
        self.media = MediaSession(self.folder, harness.tools, MediaLimits(MIB, MIB), harness.transfers, ledger=ledger)

    async def op(self, op, **args):
        return await self.media.run(op, args, timeout_s=60, progress=lambda *_: None, cancelled=asyncio.Event())

    async def ffmpeg(self, *argv, **args):
        return await self.op("ffmpeg", argv=["-y", "-i", "in.wav", *argv], timeoutSec=60, **args)

    def entries(self):
        return {path: path.is_file() and path.read_bytes() for path in self.folder.rglob("*")}


@pytest.fixture
async def harness(tmp_path, monkeypatch):
    # Every op ends before its usage is first polled.
    monkeypatch.setattr(supervision, "CHECK_INTERVAL_S", 60.0)
    async with make_harness(TOOLS[0], tmp_path / "sessions") as made:
        yield made


def is_over_quota(result, *, retryable=False):
    return isinstance(result, OpError) and (result.code, result.retryable) == (OpCode.DISK_FULL, retryable)


@pytest.mark.soak
async def test_every_kind_of_output_counts_however_fast_the_op_is(harness):
    session = Session(harness, "a")
    assert (await session.ffmpeg("earlier.wav")).exit_code == 0
    before = session.entries()
    segments = ["-ar", "16000", "-f", "segment", "-segment_time", "2", "parts/%d.wav"]
    pictures = ["-f", "lavfi", "-i", "testsrc=size=32x32:duration=4", "-map", "1", "frames/%03d.jpg"]
    probe = ["-show_packets", "-show_data", "in.wav"]
    for op in (
        lambda: session.ffmpeg("-ar", "16000", "one.wav"),
        lambda: session.ffmpeg("out/1.wav", "out/2.wav"),
        lambda: session.ffmpeg(*segments),
        lambda: session.ffmpeg(*pictures),
        lambda: session.ffmpeg("-map", "0", "-c", "copy", "-f", "tee", "1.wav|2.wav"),
        lambda: session.op("ffprobe", argv=[*probe, "-o", "out/packets.txt"], timeoutSec=60),
        lambda: session.op("ffprobe", argv=probe, timeoutSec=60, stdoutPath="out/packets.txt"),
    ):
        result = await op()
        assert is_over_quota(result), result
        assert session.entries() == before
    assert (await session.ffmpeg("later.wav")).exit_code == 0


@pytest.mark.soak
async def test_an_output_that_is_overwritten_reuses_its_space(harness):
    session = Session(harness, "a")
    for _ in range(2):
        result = await session.ffmpeg("-ar", "16000", "out.wav")
        assert isinstance(result, ops.FfmpegResult) and result.exit_code == 0, result


async def test_an_output_is_not_trusted_if_the_disk_is_full_when_ffmpeg_exits(harness, monkeypatch):
    session = Session(harness, "a")
    before = session.entries()
    monkeypatch.setattr(disk, "FULL_BYTES", 1 << 62)
    result = await session.ffmpeg("out.wav")
    assert is_over_quota(result, retryable=True) and "disk is full" in result.message
    assert session.entries() == before
    assert (await session.ffmpeg("-f", "null", "-")).exit_code == 0


async def test_a_staged_file_counts_with_its_blocks_and_folders(harness, tmp_path):
    session = Session(harness, "a")
    before = session.entries()
    async with folder_store(tmp_path / "store") as store:
        # The object alone would fit.
        await store.write("object", os.urandom(MIB - used_bytes(session.folder) - 100))
        for path in ("new/file", "in.wav"):
            result = await session.op("stage", url=await store.mint_get("object"), path=path, maxBytes=MIB)
            assert is_over_quota(result), result
            assert session.entries() == before


async def test_sessions_share_the_quota_until_they_are_closed(harness, tmp_path):
    ledger = DiskLedger()
    first, second = Session(harness, "a", ledger), Session(harness, "b", ledger)
    assert (await first.ffmpeg("out.wav")).exit_code == 0
    before = first.entries(), second.entries()
    assert is_over_quota(await second.ffmpeg("out.wav"), retryable=True)
    async with folder_store(tmp_path / "store") as store:
        await store.write("object", os.urandom(200 * KIB))
        staged = await second.op("stage", url=await store.mint_get("object"), path="new", maxBytes=MIB)
        assert is_over_quota(staged, retryable=True)
    assert (first.entries(), second.entries()) == before
    await first.media.close()
    assert (await second.ffmpeg("out.wav")).exit_code == 0
