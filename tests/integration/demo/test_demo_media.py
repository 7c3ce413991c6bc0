"""The demo's media functions on a real ffmpeg: their results, their errors, and their cleanup.

The clips are small (a second or two at 320 by 180), so the whole file runs in well under half a minute.
"""

import asyncio
import json
import os
import signal
import struct
import subprocess
import sys
import textwrap
import threading
import time
import zlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from rota.demo import media, probing, samples
from rota.demo.ffmpeg_run import STDERR_KEPT_BYTES_MAX, STDOUT_KEPT_BYTES_MAX, run_tool
from rota.demo.files import remove_leftovers
from rota.demo.samples import make_samples
from rota.errors import MediaError
from rota.io.process.subreapers import command
from rota.runners.media.io.tools import Tools, ffmpeg_argv, find_tools

TIMEOUT_S = 20.0  # a timeout for things that take milliseconds on an idle machine

FUNCTIONS = ["probe", "contact_sheet", "loudness", "transcode", "waveform"]


@pytest.fixture(scope="module")
def tools() -> Tools:
    """The installed ffmpeg, or else the one from the media extra."""
    return find_tools(os.environ.get("ROTA_FFMPEG"))


@pytest.fixture(scope="module")
def clips(tools: Tools, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A folder of small clips, generated once."""
    folder = tmp_path_factory.mktemp("clips")
    picture = "testsrc2=size=320x180:rate=25:duration=2"
    sound = "aevalsrc=0.1*sin(2000*PI*t):sample_rate=48000:duration=2"
    small = "-c:v libx264 -preset ultrafast -g 25 -pix_fmt yuv420p -c:a aac"
    wholes = {
        "clip.mp4": ([picture, sound], f"{small} -movflags +faststart"),
        "clip.mkv": ([picture, sound], small),
        "secret.ts": ([picture, sound], small),
        "long sound.mkv": ([picture, "sine=duration=6"], small),
        "tone.wav": ([sound], ""),
        # Its samples reach only 0.0707, or -23 dBFS.
        "peaks.wav": (["aevalsrc=0.1*sin(24000*PI*t+PI/4):sample_rate=48000:duration=1"], ""),
        "silence.wav": (["anullsrc=r=48000:duration=1"], ""),
        "mute.mp4": ([picture], small),
        "wide.mp4": (["testsrc2=size=1920x1080:rate=2:duration=1"], small),
        "tall.mp4": (["testsrc2=size=180x320:rate=25:duration=1"], small),
        "still.mkv": (["testsrc2=size=64x48:rate=25:duration=0.04"], "-c:v mjpeg"),
        "odd.mkv": (["testsrc2=size=321x181:rate=5:duration=1"], "-c:v ffv1 -pix_fmt yuv444p"),
        "stretched.mkv": ([picture], f"-vf setsar=4/3 {small}"),
    }
    sources = list(dict.fromkeys(source for used, _ in wholes.values() for source in used))
    args: list[str | Path] = [word for source in sources for word in ("-f", "lavfi", "-i", source)]
    for name, (used, options) in wholes.items():
        args += [word for source in used for word in ("-map", str(sources.index(source)))]
        args += [*options.split(), folder / name]
    make(tools, Path(args.pop()), *args)
    for name in ("clip.mp4", "clip.mkv"):
        whole = (folder / name).read_bytes()
        (folder / f"cut {name}").write_bytes(whole[: len(whole) // 2])
        (folder / f"nicked {name}").write_bytes(whole[: len(whole) * 9 // 10])
    yield folder


@pytest.fixture
def two_cells(monkeypatch: pytest.MonkeyPatch) -> None:
    """Takes two frames for a contact sheet instead of twelve, because each starts ffmpeg."""
    monkeypatch.setattr(media, "SHEET_CELLS", 2)


def make(tools: Tools, path: Path, *args: str | Path) -> None:
    """Creates a file by running ffmpeg directly, without Rota's code."""
    subprocess.run([tools.ffmpeg, "-v", "error", *args, path], check=True, stdin=subprocess.DEVNULL)


def stream_hashes(path: Path, tools: Tools) -> bytes:
    """Returns a hash per stream. The file's bytes vary, because interleaving depends on thread timing."""
    if path.read_bytes().startswith(b"\x89PNG"):
        return path.read_bytes()
    argv = [tools.ffmpeg, "-v", "error", "-i", path, "-c", "copy", "-f", "streamhash", "-"]
    return subprocess.run(argv, check=True, capture_output=True, stdin=subprocess.DEVNULL).stdout


def streams_and_frames(path: Path, tools: Tools) -> bytes:
    """Returns the codec, dimensions, duration and number of decodable frames of each stream."""
    entries = "stream=codec_name,width,height,duration,sample_rate,nb_read_frames"
    argv = [tools.ffprobe, "-v", "error", "-count_frames", "-show_entries", entries, "-of", "csv", path]
    found = subprocess.run(argv, check=True, capture_output=True, stdin=subprocess.DEVNULL).stdout
    assert b"h264" in found and b"aac" in found
    return found


def succeeds(argv: Sequence[str | Path]) -> bool:
    return subprocess.run(argv, check=False, capture_output=True, stdin=subprocess.DEVNULL).returncode == 0


def names(folder: Path | str) -> list[str]:
    return sorted(os.listdir(folder))


async def run_one(name: str, path: Path | str, out: Path, tools: Tools) -> object:
    """Runs one of the demo's media functions by name. `out` is passed to those that write a file."""
    if name in ("probe", "loudness"):
        return await getattr(probing if name == "probe" else media, name)(path, tools=tools)
    return await getattr(media, name)(path, out, tools=tools)


def described(path: Path, tools: Tools) -> dict[str, str]:
    """Returns ffprobe's description of a file's first stream."""
    argv = [tools.ffprobe, "-v", "error", "-of", "json", "-show_streams", path]
    streams = json.loads(subprocess.run(argv, check=True, capture_output=True).stdout)["streams"]
    return {key: str(value) for key, value in streams[0].items()}


def eventually(condition: Callable[[], object], failure_message: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, failure_message
        time.sleep(0.01)


def is_gone(pid: int) -> bool:
    """Returns whether a process has exited. A zombie that has not been reaped yet counts as exited."""
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


# Results


@pytest.mark.soak
async def test_probe(clips: Path, tools: Tools) -> None:
    fractions: list[float] = []

    async def progress(fraction: float) -> None:
        fractions.append(fraction)

    facts = await probing.probe(clips / "clip.mp4", tools=tools, progress=progress)

    assert facts["container"] == "mov"
    assert facts["duration_s"] == pytest.approx(2.0, abs=0.1)
    assert facts["audio_duration_s"] == pytest.approx(2.0, abs=0.1)
    assert (facts["width"], facts["height"], facts["fps"]) == (320, 180, 25.0)
    assert facts["codecs"] == ["h264", "aac"]
    assert facts["size_bytes"] == (clips / "clip.mp4").stat().st_size
    assert [stream["summary"] for stream in facts["streams"]] == ["h264 320×180 25 fps", "aac 48 kHz mono"]
    assert fractions == [1.0]
    json.dumps(facts, allow_nan=False)


async def test_probe_reports_the_display_dimensions(clips: Path, tools: Tools, tmp_path: Path) -> None:
    turned = tmp_path / "turned.mp4"
    turn = ["-display_rotation", "90", "-i", clips / "clip.mp4", "-c", "copy"]
    can_turn = succeeds([tools.ffmpeg, "-v", "error", *turn, turned])
    stretched = await probing.probe(clips / "stretched.mkv", tools=tools)

    assert (stretched["width"], stretched["height"]) == (427, 180)
    if can_turn:  # ffmpeg before version 6 cannot create a rotated file
        facts = await probing.probe(turned, tools=tools)
        assert (facts["width"], facts["height"]) == (180, 320)
        result = await media.transcode(turned, tmp_path / "out.mp4", tools=tools)
        assert (result["width"], result["height"]) == (180, 320)


async def test_contact_sheet(clips: Path, tools: Tools, tmp_path: Path) -> None:
    fractions: list[float] = []

    async def progress(fraction: float) -> None:
        fractions.append(fraction)

    result = await media.contact_sheet(clips / "clip.mp4", tmp_path / "sheet.jpg", tools=tools, progress=progress)

    assert "skipped" not in result
    assert (result["width"], result["height"]) == (4 * 324 + 4, 3 * 184 + 4)
    assert result["at_s"][0] == pytest.approx(2 / 24, abs=0.01)
    assert result["at_s"][11] == pytest.approx(2 * 23 / 24, abs=0.01)
    jpeg = described(tmp_path / "sheet.jpg", tools)
    assert (jpeg["codec_name"], jpeg["width"], jpeg["height"]) == ("mjpeg", "1300", "556")
    assert result["size_bytes"] == (tmp_path / "sheet.jpg").stat().st_size
    assert len(fractions) == 13
    assert fractions == sorted(fractions)
    assert fractions[-1] == 1.0


@pytest.mark.usefixtures("two_cells")
async def test_contact_sheet_of_upright_and_of_short_video(clips: Path, tools: Tools, tmp_path: Path) -> None:
    upright = await media.contact_sheet(clips / "tall.mp4", tmp_path / "a.jpg", tools=tools)
    single = await media.contact_sheet(clips / "still.mkv", tmp_path / "b.jpg", tools=tools)

    assert "skipped" not in upright
    assert "skipped" not in single
    assert (upright["width"], upright["height"]) == (6 * 184 + 4, 2 * 324 + 4)
    assert single["at_s"] == [0.0]


@pytest.mark.usefixtures("two_cells")
async def test_audio_longer_than_the_video_is_not_treated_as_damage(clips: Path, tools: Tools, tmp_path: Path) -> None:
    path = clips / "long sound.mkv"

    sheet = await media.contact_sheet(path, tmp_path / "sheet.jpg", tools=tools)

    assert "skipped" not in sheet
    assert sheet["at_s"] == pytest.approx([1.5, 4.5], abs=0.1)  # the video ends between them
    assert (await media.transcode(path, tmp_path / "out.mp4", tools=tools))["duration_s"] == pytest.approx(6, abs=0.2)


@pytest.mark.soak
async def test_long_still_frames_are_not_treated_as_damage(tools: Tools, tmp_path: Path) -> None:
    path = tmp_path / "slides.mp4"
    slides = "testsrc2=size=320x180:rate=1:duration=3,setpts=if(eq(N\\,0)\\,0\\,10/TB)"  # one at 0 s, one at 10 s
    make(tools, path, "-f", "lavfi", "-i", slides, "-fps_mode", "vfr", "-c:v", "libx264", "-preset", "ultrafast")

    sheet = await media.contact_sheet(path, tmp_path / "sheet.jpg", tools=tools)

    assert "skipped" not in sheet
    assert len(sheet["at_s"]) == 12
    assert (await media.transcode(path, tmp_path / "out.mp4", tools=tools))["width"] == 320


async def test_loudness(clips: Path, tools: Tools) -> None:
    result = await media.loudness(clips / "tone.wav", tools=tools)

    assert "skipped" not in result
    assert result["integrated_lufs"] == pytest.approx(-23.0, abs=0.2)  # EBU: a 1 kHz tone at -20 dBFS in one channel
    assert result["true_peak_dbtp"] == pytest.approx(-20.0, abs=0.2)


async def test_true_peak_lies_between_the_samples(clips: Path, tools: Tools) -> None:
    result = await media.loudness(clips / "peaks.wav", tools=tools)

    assert "skipped" not in result
    assert result["true_peak_dbtp"] is not None
    assert -21.0 < result["true_peak_dbtp"] < -18.0


async def test_loudness_of_silence_can_be_stored_as_json(clips: Path, tools: Tools) -> None:
    result = await media.loudness(clips / "silence.wav", tools=tools)

    assert result == {"integrated_lufs": None, "range_lu": None, "true_peak_dbtp": None}


@pytest.mark.soak
async def test_transcode(clips: Path, tools: Tools, tmp_path: Path) -> None:
    out = tmp_path / "new folder" / "out.mp4"
    fractions: list[float] = []

    async def progress(fraction: float) -> None:
        fractions.append(fraction)

    result = await media.transcode(clips / "clip.mkv", out, tools=tools, progress=progress)

    assert (result["width"], result["height"]) == (320, 180)  # the video is never upscaled
    assert result["video_encoder"] == "libx264"
    assert result["audio_encoder"] == "aac"
    assert result["duration_s"] == pytest.approx(2.0, abs=0.15)
    whole = out.read_bytes()
    assert result["size_bytes"] == len(whole)
    assert 0 < whole.index(b"moov") < whole.index(b"mdat")  # the index comes first, for streaming
    assert described(out, tools)["pix_fmt"] == "yuv420p"
    assert fractions == sorted(fractions)
    assert fractions[-1] == 1.0


@pytest.mark.soak
@pytest.mark.parametrize(
    ("name", "size"), [("wide.mp4", (1280, 720)), ("odd.mkv", (320, 180)), ("stretched.mkv", (426, 180))]
)
async def test_transcode_sizes(name: str, size: tuple[int, int], clips: Path, tools: Tools, tmp_path: Path) -> None:
    result = await media.transcode(clips / name, tmp_path / "out.mp4", tools=tools)

    assert (result["width"], result["height"]) == size


@pytest.mark.soak
async def test_transcode_of_audio_only(clips: Path, tools: Tools, tmp_path: Path) -> None:
    result = await media.transcode(clips / "tone.wav", tmp_path / "out.mp4", tools=tools)

    assert (result["width"], result["video_encoder"], result["audio_encoder"]) == (None, None, "aac")
    assert described(tmp_path / "out.mp4", tools)["codec_type"] == "audio"


async def test_waveform(clips: Path, tools: Tools, tmp_path: Path) -> None:
    result = await media.waveform(clips / "clip.mp4", tmp_path / "wave.png", tools=tools)

    file = (tmp_path / "wave.png").read_bytes()
    assert result == {"width": 1200, "height": 200, "size_bytes": len(file)}
    assert struct.unpack(">II", file[16:24]) == (1200, 200)
    pixels = zlib.decompress(file[file.index(b"IDAT") + 4 : file.index(b"IEND") - 8])
    opaque = sum(alpha > 0 for alpha in pixels[4::4])
    assert opaque > 1200  # a tone draws at least one pixel per column


async def test_a_missing_stream_is_skipped_without_output(clips: Path, tools: Tools, tmp_path: Path) -> None:
    out = tmp_path / "out"

    assert await media.contact_sheet(clips / "tone.wav", out, tools=tools) == {"skipped": "no video"}
    assert await media.loudness(clips / "mute.mp4", tools=tools) == {"skipped": "no audio"}
    assert await media.waveform(clips / "mute.mp4", out, tools=tools) == {"skipped": "no audio"}
    assert names(tmp_path) == []


@pytest.mark.soak
@pytest.mark.parametrize("name", ["contact_sheet", "transcode", "waveform"])
async def test_a_second_run_produces_the_same_output(name: str, clips: Path, tools: Tools, tmp_path: Path) -> None:
    out = tmp_path / "out"
    # A multi-threaded encoder on a busy machine may encode the same frames differently.
    made = streams_and_frames if name == "transcode" else stream_hashes
    await run_one(name, clips / "clip.mp4", out, tools)
    content = made(out, tools)

    await run_one(name, clips / "clip.mp4", out, tools)

    assert made(out, tools) == content
    assert names(tmp_path) == ["out"]


async def test_samples_are_generated_once_with_the_declared_properties(
    tools: Tools, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    short = tuple(replace(sample, length_s=0.2) for sample in samples._SAMPLES)
    monkeypatch.setattr(samples, "_SAMPLES", short)
    made = await make_samples(tmp_path, tools=tools)
    written_at = [path.stat().st_mtime_ns for path in made]
    facts = [await probing.probe(path, tools=tools) for path in made]

    assert await make_samples(tmp_path, tools=tools) == made
    assert [path.stat().st_mtime_ns for path in made] == written_at
    assert names(tmp_path) == sorted(path.name for path in made)
    assert [(fact["width"], fact["height"]) for fact in facts] == [
        (1920, 1080),
        (720, 1280),
        (640, 360),
        (None, None),
        (1280, 720),
    ]
    assert [fact["audio_index"] is not None for fact in facts] == [True, True, True, True, False]


# Unusual names and misleading files


@pytest.mark.soak
@pytest.mark.parametrize(
    "name",
    [
        "with space.mp4",
        "-y.mp4",
        "ünïcödé 映画.mp4",
        "concat:a|b.mp4",
        "http:x.mp4",
        "%03d.mp4",
        "line\nbreak.mp4",
        "quote'\"[in].mp4",
        os.fsdecode(b"latin \xe9.mp4"),
        "a" * 251 + ".mp4",
    ],
)
async def test_special_characters_in_file_names_are_not_interpreted(
    name: str, clips: Path, tools: Tools, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    os.link(clips / "clip.mp4", name)
    out = Path("out") / name  # a relative path, as a user would give it

    assert (await probing.probe(name, tools=tools))["width"] == 320
    assert (await media.transcode(name, out, tools=tools))["width"] == 320
    assert await media.waveform(name, out.with_suffix(".png"), tools=tools)
    assert sorted(os.listdir("out")) == sorted([out.name, out.with_suffix(".png").name])
    assert os.listdir(".") in (["out", name], [name, "out"])


@pytest.mark.matrix
@pytest.mark.parametrize("name", FUNCTIONS)
@pytest.mark.parametrize("content", ["just text\n", "", "ftypisom" * 500, b"\x00\x00\x00\x18ftypmp42" + bytes(5000)])
async def test_a_malformed_file_raises_an_error_that_names_it(
    name: str, content: str | bytes, tools: Tools, tmp_path: Path
) -> None:
    path = tmp_path / "broken.mp4"
    path.write_bytes(content if isinstance(content, bytes) else content.encode())

    with pytest.raises(MediaError, match=r"ffprobe on .*/broken\.mp4 failed: \S+") as caught:
        await run_one(name, path, tmp_path / "out", tools)

    assert "\n" not in str(caught.value)
    assert names(tmp_path) == ["broken.mp4"]


@pytest.mark.parametrize(
    ("clip", "name"),
    [
        ("cut clip.mp4", "contact_sheet"),
        ("cut clip.mp4", "loudness"),
        ("cut clip.mp4", "waveform"),
        ("cut clip.mkv", "contact_sheet"),
        ("nicked clip.mkv", "transcode"),
        *(pytest.param("cut clip.mkv", name, marks=pytest.mark.soak) for name in FUNCTIONS[2:]),
        *(pytest.param("nicked clip.mp4", name, marks=pytest.mark.soak) for name in FUNCTIONS[1:]),
    ],
)
async def test_a_truncated_file_raises_and_keeps_the_previous_output(
    name: str, clip: str, clips: Path, tools: Tools, tmp_path: Path, *, request: pytest.FixtureRequest
) -> None:
    if clip.startswith("cut"):
        request.getfixturevalue("two_cells")  # the second frame is in the missing half
    out = tmp_path / "out"
    out.write_text("of an earlier run")

    with pytest.raises(MediaError, match=rf"{clip} is damaged or cut short"):
        await run_one(name, clips / clip, out, tools)

    assert out.read_text() == "of an earlier run"
    assert names(tmp_path) == ["out"]


@pytest.mark.parametrize("lure", ["list.mp4", "list.m3u8", "concat.mp4", "list.mpd"])
async def test_a_playlist_is_not_followed(lure: str, clips: Path, tools: Tools, tmp_path: Path) -> None:
    os.link(clips / "secret.ts", tmp_path / "secret.ts")
    hls = "#EXTM3U\n#EXT-X-TARGETDURATION:10\n#EXTINF:2,\nsecret.ts\n#EXT-X-ENDLIST\n"
    texts = {
        "list.mp4": hls,
        "list.m3u8": hls,
        "concat.mp4": "ffconcat version 1.0\nfile secret.ts\n",
        "list.mpd": '<?xml version="1.0"?><MPD xmlns="urn:mpeg:dash:schema:mpd:2011"><Period><AdaptationSet>'
        '<Representation id="1" mimeType="video/mp2t"><BaseURL>secret.ts</BaseURL></Representation>'
        "</AdaptationSet></Period></MPD>",
    }
    path = tmp_path / lure
    path.write_text(texts[lure])
    if lure in ("list.m3u8", "concat.mp4"):  # a protocol whitelist alone would follow these
        argv = [tools.ffprobe, "-v", "error", "-protocol_whitelist", "file", "-i", path]
        assert succeeds(argv)

    for name in FUNCTIONS:
        with pytest.raises(MediaError, match=rf"/{lure}' is an? .+, which could name other files"):
            await run_one(name, path, tmp_path / "out", tools)


async def test_anything_but_a_regular_file_is_not_opened(clips: Path, tools: Tools, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe.mp4")

    with pytest.raises(MediaError, match=r"missing\.mp4 cannot be read: No such file"):
        await probing.probe(tmp_path / "missing.mp4", tools=tools)
    for path in (tmp_path, tmp_path / "pipe.mp4", Path("/dev/zero")):
        with pytest.raises(MediaError, match=rf"{path} is not a file"):
            await probing.probe(path, tools=tools)
    with pytest.raises(MediaError, match=r"cannot be read: .*embedded null"):
        await probing.probe("a\0b.mp4", tools=tools)


async def test_unwritable_outputs_are_reported(clips: Path, tools: Tools, tmp_path: Path) -> None:
    (tmp_path / "folder.mp4").mkdir()
    (tmp_path / "file").write_text("")
    own = tmp_path / "own.mp4"
    own.write_bytes((clips / "clip.mp4").read_bytes())

    with pytest.raises(MediaError, match=r"folder\.mp4 cannot be written: Is a directory"):
        await media.transcode(clips / "clip.mp4", tmp_path / "folder.mp4", tools=tools)
    with pytest.raises(MediaError, match=r"file/out\.mp4 cannot be written: File exists|Not a directory"):
        await media.transcode(clips / "clip.mp4", tmp_path / "file" / "out.mp4", tools=tools)
    with pytest.raises(MediaError, match=r"own\.mp4 would be overwritten"):
        await media.transcode(own, own, tools=tools)
    assert names(tmp_path) == ["file", "folder.mp4", "own.mp4"]
    assert own.read_bytes() == (clips / "clip.mp4").read_bytes()


# Stopping and cleanup


def python(program: str) -> list[str]:
    return [sys.executable, "-I", "-c", textwrap.dedent(program)]


async def test_large_output_is_truncated_and_does_not_block() -> None:
    program = """
        import sys
        for n in range(10):
            sys.stderr.write(f"err {n} " + "x" * 1_000_000 + chr(10))
            sys.stdout.write(f"out {n} " + "x" * 1_000_000 + chr(10))
    """
    result = await run_tool(python(program), timeout_s=TIMEOUT_S)

    assert STDOUT_KEPT_BYTES_MAX <= len(result.stdout) < STDOUT_KEPT_BYTES_MAX + 100
    assert STDERR_KEPT_BYTES_MAX <= len(result.stderr) < STDERR_KEPT_BYTES_MAX + 100
    assert result.stderr.startswith("err 0")
    assert "bytes cut" in result.stderr
    assert result.stderr.endswith("x\n")


async def test_a_failure_reports_its_reason() -> None:
    with pytest.raises(MediaError, match=r"^python\S* on a\.mp4 failed: no such codec\.$"):
        await run_tool(python("import sys; sys.exit('[error] no such codec')"), timeout_s=TIMEOUT_S, about="a.mp4")
    with pytest.raises(MediaError, match="failed: exit code 7, and it gave no reason"):
        await run_tool(python("import sys; sys.exit(7)"), timeout_s=TIMEOUT_S)
    with pytest.raises(MediaError, match=r"was ended by signal 9 \(Killed\); the machine may be short of memory"):
        await run_tool(python("import os; os.kill(os.getpid(), 9)"), timeout_s=TIMEOUT_S)
    with pytest.raises(MediaError, match="cannot be started"):
        await run_tool(["/nowhere/ffmpeg"], timeout_s=TIMEOUT_S)


async def test_the_tool_gets_no_stdin_no_tty_and_no_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FFREPORT", "file=/tmp/never")
    program = """
        import os, sys
        is_apart = os.getpgid(0) == os.getpid() and os.getsid(0) != int(sys.argv[1])
        print(repr(sys.stdin.read()), sorted(set(os.environ) - {"LC_CTYPE"}), is_apart)
    """
    result = await run_tool([*python(program), str(os.getsid(0))], timeout_s=TIMEOUT_S)

    assert result.stdout == b"'' ['LC_ALL', 'PATH'] True\n"


async def start_with_child(tmp_path: Path, **options: object) -> tuple[asyncio.Task[object], list[int]]:
    """Starts a tool and a child of it that both ignore SIGTERM. Returns the run and both process IDs."""
    family = tmp_path / "family"
    program = f"""
        import os, signal, subprocess, sys, time
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"])
        with open({str(family)!r} + ".part", "w") as file:
            file.write(f"{{os.getpid()}} {{child.pid}}")
        os.rename({str(family)!r} + ".part", {str(family)!r})
        print("out_time_us=1", "progress=continue", sep=chr(10), flush=True)
        time.sleep(600)
    """
    run: asyncio.Task[object] = asyncio.create_task(run_tool(python(program), **options))  # type: ignore[arg-type]
    deadline = time.monotonic() + TIMEOUT_S
    while not family.exists():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.01)
    return run, [int(pid) for pid in family.read_text().split()]


async def test_cancelling_kills_processes_that_ignore_sigterm(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "TERM_GRACE_S", 0.1)
    run, pids = await start_with_child(tmp_path, timeout_s=600)

    run.cancel()
    await asyncio.sleep(0)
    run.cancel()  # a second cancellation must not cut the cleanup short
    with pytest.raises(asyncio.CancelledError):
        await run

    assert not psutil.pid_exists(pids[0])  # already reaped when the call returns
    eventually(lambda: is_gone(pids[1]), "the tool's child is still running")


async def test_a_timeout_kills_the_tool_and_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "TERM_GRACE_S", 0.1)
    run, pids = await start_with_child(tmp_path, timeout_s=500, about="a.mp4")
    # A short timeout could end the tool before it has started its child, so the clock jumps instead.
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: time.monotonic() + 500)

    with pytest.raises(MediaError, match=r"on a\.mp4 did not end within 500 s and was stopped"):
        await run

    assert not psutil.pid_exists(pids[0])
    eventually(lambda: is_gone(pids[1]), "the tool's child is still running")


async def test_an_error_in_the_progress_callback_ends_the_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "TERM_GRACE_S", 0.1)

    async def lost(fraction: float) -> None:
        raise TimeoutError("the database is away")  # must not be mistaken for the run's own timeout

    run, pids = await start_with_child(tmp_path, timeout_s=600, on_progress=lost)

    with pytest.raises(TimeoutError, match="the database is away"):
        await run
    assert not psutil.pid_exists(pids[0])


async def test_a_slow_progress_callback_does_not_block_the_tool(tools: Tools) -> None:
    fractions: list[float] = []

    async def slow(fraction: float) -> None:
        fractions.append(fraction)
        await asyncio.sleep(0.2)

    program = """
        import sys
        for n in range(1, 20001):
            print(f"out_time_us={n}", "progress=continue", "x" * 50, sep=chr(10))
        sys.stderr.write("done")
    """
    result = await run_tool(python(program), timeout_s=TIMEOUT_S, on_progress=slow, duration_s=0.02)

    assert result.stderr == "done"
    assert fractions[-1] == 1.0
    assert len(fractions) < 20


async def test_a_leftover_child_does_not_block_the_end_of_the_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(command, "TERM_GRACE_S", 0.1)
    program = f"""
        import subprocess, sys
        child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"])  # it holds both pipes
        open({str(tmp_path / "pid")!r}, "w").write(str(child.pid))
    """
    await run_tool(python(program), timeout_s=TIMEOUT_S)

    assert is_gone(int((tmp_path / "pid").read_text()))


@pytest.mark.soak
async def test_cancelled_transcode_leaves_nothing(tools: Tools, tmp_path: Path) -> None:
    source = tmp_path / "long.mkv"
    args = ["-f", "lavfi", "-i", "testsrc2=size=1280x720:rate=25:duration=8", "-c:v", "mjpeg"]
    make(tools, source, *args)
    moved = asyncio.Event()

    async def progress(fraction: float) -> None:
        moved.set()

    earlier = psutil.Process().children(recursive=True)  # such as the orphans of another file's killed worker
    run = asyncio.create_task(media.transcode(source, tmp_path / "out" / "a.mp4", tools=tools, progress=progress))
    await asyncio.wait_for(moved.wait(), TIMEOUT_S)
    run.cancel()
    with pytest.raises(asyncio.CancelledError):
        await run

    assert names(tmp_path / "out") == []
    assert [p for p in psutil.Process().children(recursive=True) if p not in earlier and "ffmpeg" in p.name()] == []


def test_probe_works_on_an_event_loop_in_another_thread(clips: Path, tools: Tools) -> None:
    results: list[media.ProbeResult] = []
    thread = threading.Thread(
        target=lambda: results.append(asyncio.run(probing.probe(clips / "clip.mp4", tools=tools)))
    )
    thread.start()
    thread.join(TIMEOUT_S)

    assert [result["width"] for result in results] == [320]


@pytest.mark.matrix
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux ends a child with its parent")
@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_a_killed_worker_leaves_no_ffmpeg_and_no_partial_output(
    loop: str, clips: Path, tools: Tools, tmp_path: Path
) -> None:
    endless = [str(tools.ffmpeg), "-nostdin", "-y", "-v", "error", "-re", "-stream_loop", "-1"]
    endless += ["-i", str(clips / "clip.mp4"), "-f", "mp4"]
    program = f"""
        import asyncio
        from rota.demo.files import publish, writing
        from rota.demo.ffmpeg_run import run_tool

        async def main():
            with writing({str(tmp_path / "out.mp4")!r}) as part:
                await run_tool([*{endless!r}, str(part)], timeout_s=600)
                await publish(part, {str(tmp_path / "out.mp4")!r})

        if {loop!r} == "uvloop":
            import uvloop
            uvloop.run(main())
        else:
            asyncio.run(main())
    """
    source = Path(media.__file__).parents[2]
    worker = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(program)], env={**os.environ, "PYTHONPATH": str(source)}
    )
    try:
        children: list[psutil.Process] = []

        def ffmpeg_runs() -> bool:
            below = psutil.Process(worker.pid).children(recursive=True)
            children[:] = [p for p in below if p.name().startswith("ffmpeg")]
            return bool(children) and any(part.stat().st_size for part in tmp_path.glob(".rota-*.part"))

        eventually(ffmpeg_runs, "ffmpeg did not start")
    finally:
        worker.send_signal(signal.SIGKILL)
        worker.wait()

    eventually(lambda: is_gone(children[0].pid), "ffmpeg outlives its worker")
    assert not (tmp_path / "out.mp4").exists()
    assert remove_leftovers(tmp_path) == 1
    assert names(tmp_path) == []


@pytest.mark.soak
async def test_many_runs_at_once(clips: Path, tools: Tools) -> None:
    work: list[Awaitable[media.ProbeResult]] = [probing.probe(clips / "clip.mp4", tools=tools) for _ in range(20)]

    results = await asyncio.gather(*work)

    assert {result["width"] for result in results} == {320}


async def test_log_levels_distinguish_errors_from_information(clips: Path, tools: Tools) -> None:
    argv = ffmpeg_argv(tools, ["-i", str(clips / "clip.mp4"), "-f", "null", "-"], level="info")
    whole = await run_tool(argv, timeout_s=TIMEOUT_S)
    argv = ffmpeg_argv(tools, ["-i", str(clips / "cut clip.mkv"), "-f", "null", "-"], level="info")
    cut = await run_tool(argv, timeout_s=TIMEOUT_S)

    assert "Stream" in whole.stderr
    assert not whole.has_errors
    assert cut.has_errors
