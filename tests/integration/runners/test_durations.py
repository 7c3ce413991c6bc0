"""The duration of an output is checked correctly whether its file stores one, stores a wrong one or stores none."""

import asyncio
import json
import subprocess

import pytest

from rota.runners.media.expectation import Media
from rota.runners.media.io.inspection import find_mismatch
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.sandbox_probe import detect_sandbox
from rota.runners.media.io.tools import Tools
from tests.runners.sessions import found_tools

# Eight seconds each. The silence makes the bit rate of the first packets misleading.
SOUND = "-f lavfi -i aevalsrc='if(gt(t,4),random(0),0)':d=8:s=32000"
PICTURE = "-f lavfi -i testsrc=s=64x48:r=10:d=8"
SLIDES = "-f lavfi -i testsrc=s=64x48:r=1:d=8"
H264 = "-pix_fmt yuv420p -c:v libx264"
# They are written without seeking, as a live encoder does, so their headers are never completed.
STREAMED = {
    "adts.aac": f"{SOUND} -f adts",
    "vbr.mp3": f"{SOUND} -q:a 2 -f mp3",
    "raw.ac3": f"{SOUND} -f ac3",
    "unknown-length.flac": f"{SOUND} -f flac",
    "unknown-length.wav": f"{SOUND} -f wav",
    "claims-20-s.mka": f"{SOUND} -t 20 -c:a aac -f matroska",
    "raw.h264": f"{PICTURE} {H264} -f h264",
    "live.webm": f"{PICTURE} -pix_fmt yuv420p -c:v libvpx-vp9 -deadline realtime -f webm",
    "placeholder.avi": f"{SOUND} {PICTURE} -c:a ac3 -f avi",
    "slides.flv": f"{SLIDES} -f flv",
    "late-start.ts": f"{SOUND} {PICTURE} {H264} -output_ts_offset 100 -f mpegts",
    "fragmented.mp4": f"{SOUND} {PICTURE} -c:v mpeg4 -movflags frag_keyframe+empty_moov -f mp4",
}
JOINED = {"joined.ts": f"{SOUND} {PICTURE} {H264} -t 4 -f mpegts"}


@pytest.fixture(scope="module", params=found_tools(), ids=lambda found: found.name)
def installed(request):
    found = request.param
    return Tools(ffmpeg=found.ffmpeg, ffprobe=found.ffprobe), detect_sandbox(found.ffprobe)


@pytest.fixture
async def tools(installed):
    runner = ToolRunner(*installed)
    yield runner
    await runner.close()


def encode(installed, folder, commands, *, options=""):
    for name, command in commands.items():
        argv = [installed[0].ffmpeg, "-v", "error", *command.split(), *options.split(), name]
        subprocess.run(argv, cwd=folder, check=True)


async def lasts(tools, path):
    """Returns the duration that the check finds, as its complaint about a wrong expectation states it."""
    complaint = await find_mismatch(tools, path, Media(duration_s=1000))
    assert complaint.startswith("it lasts ") and complaint.endswith(" s, not 1000 s"), (path.name, complaint)
    return float(complaint.split()[2])


@pytest.mark.soak
async def test_a_duration_that_the_file_does_not_store_is_measured(installed, tools, tmp_path):
    await asyncio.to_thread(encode, installed, tmp_path, STREAMED | JOINED, options="-seekable 0")
    for name in JOINED:
        (tmp_path / name).write_bytes((tmp_path / name).read_bytes() * 2)
    found = {name: await lasts(tools, tmp_path / name) for name in STREAMED | JOINED}
    assert found == pytest.approx(dict.fromkeys(found, 8), abs=0.25)
    assert await find_mismatch(tools, tmp_path / "adts.aac", Media(duration_s=8, audio="aac", format="aac")) is None


@pytest.mark.soak
async def test_a_file_that_is_shorter_than_its_header_says_does_not_match(installed, tools, tmp_path):
    path = tmp_path / "cut.mkv"
    await asyncio.to_thread(encode, installed, tmp_path, {path.name: f"{SOUND} -c:a pcm_s16le"})
    assert await find_mismatch(tools, path, Media(duration_s=8, tolerance_s=0.01)) is None
    path.write_bytes(path.read_bytes()[: path.stat().st_size // 2])
    assert await lasts(tools, path) == pytest.approx(4, abs=0.25)


@pytest.mark.soak
async def test_a_truncated_file_with_a_complete_header_does_not_match(installed, tools, tmp_path):
    noise = "-f lavfi -i anoisesrc=d=8:r=16000:seed=1"
    commands = {"a.mp4": f"{noise} {PICTURE} {H264} -movflags +faststart", "a.mp3": noise, "a.flac": noise}
    await asyncio.to_thread(encode, installed, tmp_path, commands)
    for path in map(tmp_path.joinpath, commands):
        assert await find_mismatch(tools, path, Media(duration_s=8)) is None
        path.write_bytes(path.read_bytes()[: path.stat().st_size // 2])
        assert "truncated after" in await find_mismatch(tools, path, Media(duration_s=8))


@pytest.mark.soak
async def test_an_mp4_that_ends_between_packets_or_in_its_last_one_does_not_match(installed, tools, tmp_path):
    path = tmp_path / "a.mp4"
    await asyncio.to_thread(encode, installed, tmp_path, {path.name: f"{SOUND} {PICTURE} {H264} -movflags +faststart"})
    whole = path.read_bytes()
    argv = [installed[0].ffprobe, "-v", "error", "-show_entries", "packet=pos", "-of", "json", path]
    starts = sorted(int(packet["pos"]) for packet in json.loads(subprocess.check_output(argv))["packets"])
    for length in (starts[len(starts) // 2], starts[-1], len(whole) - 1):
        path.write_bytes(whole[:length])
        assert "truncated after" in await find_mismatch(tools, path, Media(duration_s=8)), length
    path.write_bytes(whole + b"a trailer that a camera has appended")
    assert await find_mismatch(tools, path, Media(duration_s=8)) is None


async def test_the_time_before_a_late_start_does_not_count(installed, tools, tmp_path):
    await asyncio.to_thread(encode, installed, tmp_path, {"late.mp4": f"{PICTURE} {H264} -output_ts_offset 10"})
    assert await find_mismatch(tools, tmp_path / "late.mp4", Media(duration_s=8)) is None


@pytest.mark.soak
async def test_the_packets_that_an_edit_list_hides_do_not_count(installed, tools, tmp_path):
    commands = {"whole.mp4": f"{PICTURE} {H264}", "cut.mp4": "-ss 5 -i whole.mp4 -c copy"}
    await asyncio.to_thread(encode, installed, tmp_path, commands)
    assert await lasts(tools, tmp_path / "cut.mp4") == pytest.approx(3, abs=0.25)
