"""A compiled command reads a file with the demuxer that plain ffmpeg chooses, and gives the same result."""

import json
import re
import shutil
from collections.abc import Sequence
from pathlib import Path

import pytest

from rota.runners.argv import compile_argv
from rota.runners.media.ffmpeg_output import StderrTail
from rota.runners.media.io.session_folder import SessionFolder
from tests.runners.ordinary_files import FRAMES, SUBTITLES, make_files
from tests.runners.sessions import Found, features_of, found_tools, run

TOOLS = found_tools()
pytestmark = [
    pytest.mark.ci,
    pytest.mark.skipif(not TOOLS, reason="no ffmpeg is here; `./dev test` installs one"),
    pytest.mark.parametrize("found", TOOLS, ids=lambda found: found.name),
]
CHECKSUMS = ["-f", "framecrc", "out/frames.txt"]
DEPEND_ON_VERSION = ["tagged.wav", "cover.wav"]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("ordinary")
    make_files(max((found.ffmpeg for found in TOOLS), key=lambda ffmpeg: len(features_of(ffmpeg))), folder)
    (folder / "out").mkdir()
    return folder


def ffmpeg(found: Found, argv: Sequence[str], folder: Path, *, gate: bool) -> tuple[list[tuple[str, str]], list[str]]:
    """Returns the demuxer and the name of each input, and a line with a checksum for each packet of the output."""
    argv = ["-y", *argv, *CHECKSUMS]
    done = run(found.ffmpeg, compile_argv("ffmpeg", argv, SessionFolder(folder)).argv if gate else argv, folder)
    log = done.stderr.decode(errors="replace")
    assert done.returncode == 0, log[-2000:]
    packets = [line for line in (folder / CHECKSUMS[-1]).read_text().splitlines() if not line.startswith("#")]
    return re.findall(r"^Input #\d+, (\S+), from '(?:\./)?(.+)':$", log, re.MULTILINE), packets


@pytest.mark.soak
def test_every_file_gets_the_demuxer_and_the_packets_of_plain_ffmpeg(found: Found, files: Path) -> None:
    names = sorted(path.name for path in files.iterdir() if path.is_file() and path.name not in DEPEND_ON_VERSION)
    if "png" not in features_of(found.ffmpeg):
        # Without a decoder, ffmpeg does not learn the size of the picture, and cannot even copy it.
        names = [name for name in names if not (files / name).read_bytes().startswith(b"\x89PNG")]
    argv = [word for name in names for word in ("-i", name)]
    argv += [*(word for index in range(len(names)) for word in ("-map", str(index))), "-c", "copy"]
    demuxers, packets = ffmpeg(found, argv, files, gate=True)
    plain_demuxers, plain_packets = ffmpeg(found, argv, files, gate=False)
    assert [name for _, name in demuxers] == names
    assert demuxers == plain_demuxers
    assert sorted(packets) == sorted(plain_packets)


def probed(found: Found, name: str, folder: Path, *, gate: bool) -> tuple[int, dict]:
    entries = "format=format_name,duration:stream=codec_name,nb_read_packets"
    argv = ["-v", "error", "-count_packets", "-show_entries", entries, "-of", "json", name]
    done = run(found.ffprobe, compile_argv("ffprobe", argv, SessionFolder(folder)).argv if gate else argv, folder)
    return done.returncode, json.loads(done.stdout)


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("name", "demuxer"), [("animated.png", "apng"), ("cover.flac", "flac"), ("gain-map.jpg", "image2")]
)
def test_ffprobe_gives_the_plain_answer(found: Found, files: Path, name: str, demuxer: str) -> None:
    status, answer = probed(found, name, files, gate=True)
    assert (status, answer["format"]["format_name"]) == (0, demuxer)
    assert answer == probed(found, name, files, gate=False)[1]


@pytest.mark.matrix
@pytest.mark.parametrize("name", DEPEND_ON_VERSION)
def test_a_file_that_only_some_versions_read_gets_the_plain_answer(found: Found, files: Path, name: str) -> None:
    assert probed(found, name, files, gate=True) == probed(found, name, files, gate=False)


@pytest.mark.matrix
def test_stills_lists_sequences_and_movie_sources_give_the_plain_frames(
    found: Found, files: Path, tmp_path: Path
) -> None:
    folder = shutil.copytree(files, tmp_path / "session")
    for number in (1, 2, 3):
        shutil.copyfile(folder / "gain-map.jpg", folder / f"frame{number:02}.jpg")
    (folder / "photos.txt").write_text("file gain-map.jpg\nduration 1\nfile motion.jpg\nduration 1\n")
    (folder / "songs.txt").write_text("file tagged.flac\nfile cover.flac\n")
    (folder / "raw.yuv").write_bytes(bytes(range(96)) * 3)
    inputs = [
        "-loop 1 -framerate 5 -t 1 -i gain-map.jpg",
        "-loop 1 -t 0.2 -i a.bmp",
        "-framerate 2 -i motion.jpg",
        "-f image2 -i thumbnail.jpg",
        "-i rotated.jpg",
        "-ignore_loop 0 -t 1 -i a.gif",
        "-framerate 3 -i frame%02d.jpg",
        "-pattern_type glob -i frame*.jpg",
        "-f concat -i photos.txt",
        "-f concat -i songs.txt",
        "-video_size 8x8 -i raw.yuv",
        "-f lavfi -i movie=gain-map.jpg",
        *(f"-f lavfi -i movie={name}" for name in ("a.gif", "a.mjpeg", "jpeg", "a.mp4", "a.mkv", "a.ts")),
        *(f"-f lavfi -i amovie={name}" for name in ("cover.flac", "tagged.flac", "tagged.mp3", "a.wav", "a.oga")),
    ]
    if "png" in features_of(found.ffmpeg):
        inputs += ["-i animated.png", "-loop 1 -t 0.2 -i a.png", "-f lavfi -i movie=animated.png"]
    argv = " ".join([*inputs, *(f"-map {index}:0" for index in range(len(inputs)))]).split()
    _, packets = ffmpeg(found, argv, folder, gate=True)
    assert len({packet.split(",")[0] for packet in packets}) == len(inputs)
    assert sorted(packets) == sorted(ffmpeg(found, argv, folder, gate=False)[1])


def test_a_name_that_looks_like_a_pattern_reads_only_that_file(found: Found, files: Path, tmp_path: Path) -> None:
    (tmp_path / "out").mkdir()
    copies = {"my%20dog.jpg": "gain-map.jpg", "a%d.tga": "a.tga", "why?.gif": "a.gif", "100%.png": "large.jpg"}
    if "png" in features_of(found.ffmpeg):
        copies["a%20dance.png"] = "animated.png"
    for name, source in {**copies, "a1.tga": "a.jpg"}.items():
        shutil.copyfile(files / source, tmp_path / name)

    def frames(names: list[str], folder: Path, *, gate: bool) -> list[str]:
        inputs = [*(word for name in names for word in ("-i", name)), "-f", "lavfi", "-i", f"movie={names[0]}"]
        maps = [word for index in range(len(names) + 1) for word in ("-map", str(index))]
        return sorted(ffmpeg(found, [*inputs, *maps], folder, gate=gate)[1])

    assert frames(list(copies), tmp_path, gate=True) == frames(list(copies.values()), files, gate=False)


def test_a_file_that_ffmpeg_fails_to_detect_is_read_if_its_format_is_evident(
    found: Found, files: Path, tmp_path: Path
) -> None:
    (tmp_path / "out").mkdir()
    (tmp_path / "empty.srt").touch()
    (tmp_path / "titled.srt").write_text("A title\n\n" + SUBTITLES["a.srt"])
    for name, source in {"sound.png": "a.ac3", "logo.png": "animated.png"}.items():
        shutil.copyfile(files / source, tmp_path / name)
    inputs = "-i empty.srt -i titled.srt -i sound.png -loop 1 -t 0.2 -i logo.png"
    demuxers, _ = ffmpeg(found, f"{inputs} -map 1 -map 2 -c copy".split(), tmp_path, gate=True)
    assert [demuxer for demuxer, _ in demuxers] == ["srt", "srt", "ac3", "png_pipe"]


def test_the_subtitles_filter_takes_every_kind_of_text_subtitles(found: Found, files: Path) -> None:
    names = [*SUBTITLES, "bom.srt", "utf16.srt", "utf16be.srt", "srt.txt"]
    argv = ["-i", "a.y4m", "-vf", ",".join(f"subtitles={name}" for name in names)]
    assert set(compile_argv("ffmpeg", [*argv, *CHECKSUMS], SessionFolder(files)).reads) == {"a.y4m", *names}
    if "subtitles" in features_of(found.ffmpeg):
        assert len(ffmpeg(found, argv, files, gate=True)[1]) == FRAMES


@pytest.mark.parametrize(
    ("name", "content", "demuxer"),
    [
        ("notes.nfo", b"Some notes.\n" * 100, "tty"),
        ("a.mp3", b"ID3\4\0\0\0\1\0\0" + bytes(1 << 14) + b"ffconcat version 1.0\nfile b.mp3\n", "concat"),
        ("a.y", bytes(range(256)), "image2"),
    ],
    ids=["text", "hidden list", "planes"],
)
def test_a_demuxer_that_is_not_allowed_is_named_and_does_not_run(
    found: Found, files: Path, tmp_path: Path, *, name: str, content: bytes, demuxer: str
) -> None:
    (tmp_path / name).write_bytes(content)
    shutil.copyfile(files / "a.mp3", tmp_path / "b.mp3")
    done = run(found.ffprobe, compile_argv("ffprobe", ["-show_streams", name], SessionFolder(tmp_path)).argv, tmp_path)
    stderr = StderrTail()
    stderr.take(done.stderr)
    assert (done.returncode, done.stdout) == (1, b"")
    # An error message on the client quotes only the end.
    assert f"The input format {demuxer} is not allowed" in stderr.tail[-500:]
