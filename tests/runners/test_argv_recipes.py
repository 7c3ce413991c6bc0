"""The ordinary command lines of `argv-recipes.txt` are allowed, and give the same result with the gate as without."""

import re
import shlex
import shutil
from pathlib import Path

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv
from rota.runners.media.io.session_folder import SessionFolder
from tests.runners.sessions import features_of, found_tools, run

LINES = [
    line
    for line in (Path(__file__).parent / "argv-recipes.txt").read_text(encoding="utf-8").splitlines()
    if line and not line.startswith("#")
]
COMPARED = [line for line in LINES if line.startswith("=")]
TOOLS = [found for found in found_tools() if "png" in features_of(found.ffmpeg)]

TEXTS = {
    "in.srt": "1\n00:00:00,200 --> 00:00:00,800\nHello\n\n",
    "meta.txt": ";FFMETADATA1\ntitle=A title\n",
    "list.txt": "file in.mp4\nfile in.mp4\n",
    "graph.txt": "hflip,\nvflip\n",
    "frames.txt": "0 0 1/10\n1 1 1/10\n",
    "key.info": "https://example.com/key\nkey.bin\n",
    "key.bin": "0123456789abcdef",
    "look.cube": "LUT_3D_SIZE 2\n" + "".join(f"{n & 1} {n >> 1 & 1} {n >> 2}\n" for n in range(8)),
}
MEDIA = {
    "in.mp4": "-map 0 -map 1 -c:v libx264 -g 5",
    "in.mkv": "-map 0 -map 1 -map 2 -c:v libx264 -c:a aac -metadata:s:a language=eng -disposition:a default",
    "in.ts": "-map 0 -map 1 -c:v libx264 -c:a aac",
    "in.h264": "-map 0",
    "in.yuv": "-map 0",
    "in.gif": "-map 0",
    "in.wav": "-map 1",
    "in.mp3": "-map 1",
    "in.pcm": "-map 1 -f s16le",
    **dict.fromkeys(["logo.png", "f01.png", "f02.png", "100% real.png"], "-map 0 -frames:v 1 -update 1"),
}
SESSION = Listing(list(MEDIA), TEXTS)


def command_of(line):
    tool, *argv = shlex.split(line.removeprefix("="))
    return tool, argv


def test_every_recipe_is_allowed():
    rejected = []
    for line in LINES:
        try:
            compile_argv(*command_of(line), SESSION)
        except ArgvNotAllowed as error:
            rejected.append(f"{line}\n    {error}")
    assert not rejected, "\n".join(rejected)
    assert len(LINES) > 250


@pytest.fixture(scope="module")
def staged(tmp_path_factory):
    folder = tmp_path_factory.mktemp("staged")
    for name, text in TEXTS.items():
        (folder / name).write_text(text)
    sources = shlex.split("-f lavfi -i testsrc2=s=64x48:r=10:d=1 -f lavfi -i sine=r=8000:d=1 -i in.srt")
    outputs = [word for name, options in MEDIA.items() for word in (*options.split(), name)]
    done = run(TOOLS[0].ffmpeg, [*sources, *outputs], folder)
    assert done.returncode == 0, done.stderr
    return folder


def written(folder):
    """Returns the new files of a session, without the parts that differ from run to run."""
    found = {}
    for path in folder.rglob("*"):
        name = str(path.relative_to(folder))
        if path.is_file() and name not in TEXTS and name not in MEDIA:
            content = path.read_bytes()
            if path.suffix == ".m3u8":
                # The gate begins each name with `./`, which a playlist repeats for its variants and its key.
                content = content.replace(b"./", b"")
            # Matroska files contain random identifiers.
            found[name] = len(content) if path.suffix in {".mka", ".webm"} else content
    return found


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("found", TOOLS, ids=lambda found: found.name)
@pytest.mark.parametrize("line", COMPARED, ids=lambda line: re.sub(r"\W+", "_", line)[-50:])
def test_a_recipe_gives_the_same_result_with_and_without_the_gate(line, found, staged, tmp_path):
    tool, argv = command_of(line)
    program = found.ffmpeg if tool == "ffmpeg" else found.ffprobe
    plain, gated = (shutil.copytree(staged, tmp_path / name) for name in ("plain", "gated"))
    compiled = compile_argv(tool, argv, SessionFolder(gated))
    for path in compiled.writes:
        for folder in (plain, gated):
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
    expected = run(program, argv, plain)
    assert expected.returncode == 0, expected.stderr[-1000:]
    done = run(program, compiled.argv, gated)
    assert done.returncode == 0, done.stderr[-1000:]
    assert done.stdout == expected.stdout
    assert written(gated) == written(plain)
