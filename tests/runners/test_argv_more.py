"""A second, larger corpus of legitimate and hostile command lines, and random mutations of both corpora.

It has the same format as the first corpus. Its allowed lines were run on ffmpeg 5.1.9 and 9.0.2, wherever those builds
have the required features.
"""

import json
import random
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec
import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Compiled, Listing, compile_argv
from rota.runners.media.io.session_folder import SessionFolder
from tests.runners.sessions import SECRET, Samples, found_tools, listener, run, stage
from tests.runners.test_argv_corpus import CORPUS, Line, pins_before, unpinned

pytestmark = pytest.mark.ci

MORE = [
    msgspec.convert(json.loads(line), Line)
    for line in (Path(__file__).parent / "argv-corpus-more.jsonl").read_text().splitlines()
]
ALLOWED = [line for line in MORE if line.expect == "allow"]
TOOLS = found_tools()
media = pytest.mark.skipif(not TOOLS, reason="no ffmpeg is here; `./dev test` installs one")

LACKING = re.compile(
    rb"No such filter|Unknown encoder|Unrecognized option|Error selecting an encoder|Option not found|Unknown decoder"
    rb"|could not find an? (?:encoder|decoder)|Decoder not found|Error binding an input stream",
    re.IGNORECASE,
)
"""The errors of a build that lacks a filter or codec, such as the small one from the media extra."""


def try_compile(line: Line, session: Listing | None = None) -> Compiled | None:
    try:
        return compile_argv(line.tool, line.argv, session or line.session)
    except ArgvNotAllowed:
        return None


def test_the_corpus_is_complete() -> None:
    assert len(ALLOWED) == 1026
    assert len(MORE) - len(ALLOWED) == 806


def test_each_line_gets_its_expected_verdict() -> None:
    wrong = [(line.id, line.argv) for line in MORE if (try_compile(line) is not None) != (line.expect == "allow")]
    assert not wrong


def test_each_input_is_pinned() -> None:
    for line in ALLOWED:
        compiled = try_compile(line)
        assert compiled is not None
        assert not escapes(compiled), line.id
        argv = compiled.argv
        for index in (index for index, element in enumerate(argv) if element == "-i"):
            pins = pins_before(argv, index)
            assert pins["-protocol_whitelist"] in {"file,pipe", "concat,file,pipe"}, line.id
            assert pins["-format_whitelist"], line.id


def test_a_compiled_command_compiles_to_itself() -> None:
    for line in ALLOWED:
        compiled = try_compile(line)
        # `movie` and inlined playlists compile to options that callers may not use.
        if compiled is None or re.search(r"movie=|concat:", " ".join(compiled.argv)) or len(line.argv) < 3:
            continue
        again = compile_argv(line.tool, unpinned(compiled.argv), line.session)
        once_more = compile_argv(line.tool, unpinned(again.argv), line.session)
        assert once_more.argv == again.argv, line.id
        assert set(again.writes) == set(compiled.writes), line.id


# Lines for which the gate generates something unusual, and that a small build can run.
UNUSUAL = re.compile(
    r"-f tee|sendcmd=c|setts|key_info|nullsink|%v|-f dash|-f concat|-strftime|stats_enc|x264-params pass"
    r"|metadata=print:file=s|-f segment -segment_times"
)
LATER = {f"more-ok-{number}" for number in (235, 238, 240, 245, 246, 251, 254, 255, 273, 656, 949)}
RUN = [
    line
    for line in ALLOWED
    if line.id in LATER
    or (
        int(line.id.rpartition("-")[2]) < 235
        and UNUSUAL.search(" ".join(line.argv))
        and not re.search(r"png|fonts|opus|out\.mkv\|", str(line))
    )
]


@pytest.fixture(scope="module")
def samples(tmp_path_factory: pytest.TempPathFactory) -> Samples:
    return Samples(TOOLS[0][1], tmp_path_factory.mktemp("samples"))


@pytest.fixture
def session(tmp_path: Path) -> Path:
    """A session's folder, with a secret file in its parent."""
    (tmp_path / "secret.mp4").write_text(SECRET)
    (tmp_path / "session").mkdir()
    return tmp_path / "session"


@pytest.mark.soak
@media
@pytest.mark.parametrize(("name", "ffmpeg", "ffprobe"), TOOLS, ids=[name for name, _, _ in TOOLS])
def test_commands_of_unusual_shape_run(name: str, ffmpeg: Path, ffprobe: Path, samples: Samples, session: Path) -> None:
    done: list[str] = []
    for line in RUN:
        folder = session / line.id
        folder.mkdir()
        stage(folder, samples, files=line.files, contents=line.contents, links=line.symlinks)
        compiled = compile_argv(line.tool, line.argv, SessionFolder(folder))
        for written in compiled.writes:
            (folder / written).parent.mkdir(parents=True, exist_ok=True)
        result = run(ffmpeg if line.tool == "ffmpeg" else ffprobe, compiled.argv, folder)
        stderr_tail = result.stderr.decode(errors="replace")[-1500:]
        assert result.returncode == 0 or LACKING.search(result.stderr), (line.id, compiled.argv, stderr_tail)
        done += [line.id] if result.returncode == 0 else []
    assert len(done) > len(RUN) // 2
    assert (session.parent / "secret.mp4").read_text() == SECRET
    assert {path.name for path in session.parent.iterdir()} == {"session", "secret.mp4"}


PATHS = [
    "../secret.mp4", "/etc/passwd", "./../secret.mp4", "a/../../secret.mp4", "http://127.0.0.1:{port}/x",
    "tcp://127.0.0.1:{port}", "file:../secret.mp4", "concat:in.mp4|../secret.mp4",
    "subfile,,start,0,end,0,,:../secret.mp4", "crypto:../secret.mp4", "data:,x", "pipe:0", "~/x",
    "in.mp4|../secret.mp4", "..\\secret.mp4", "%2e%2e/secret.mp4",
]  # fmt: skip
SPECIAL = [*"\\':=,;[]@/.%|~# \n\t\"*?{}$&-+()<>!`", "\\\\", "\\\\\\", "''", "'\\''", "..", "/..", "../", "\0", "é"]
_NAME = re.compile(r"[\w./%-]{3,}")


def mutants(seed: int, *, port: int) -> Iterator[Line]:
    """Yields an endless, reproducible sequence of slightly mutated lines from both corpora."""
    rng = random.Random(seed)
    lines = [*CORPUS, *MORE]
    work = [line for line in lines if line.expect == "allow"]
    paths = [path.replace("{port}", str(port)) for path in PATHS]
    while True:
        line = rng.choice(work if rng.random() < 0.8 else lines)
        argv, contents = list(line.argv), dict(line.contents)
        for _ in range(rng.choice([1, 1, 2, 3])):
            if contents and rng.random() < 0.3:
                name = rng.choice(sorted(contents))
                contents[name] = mutate(contents[name], rng, paths)
            elif argv:
                at = rng.randrange(len(argv))
                other = rng.choice(lines).argv
                roll = rng.random()
                if roll < 0.6:
                    argv[at] = mutate(argv[at], rng, paths)
                elif roll < 0.85 and other:
                    start = rng.randrange(len(other))
                    argv[at : at + rng.choice([0, 0, 1, 2])] = other[start : start + rng.choice([1, 2, 3])]
                else:
                    argv[at:at] = [argv[rng.randrange(len(argv))]]
        yield msgspec.structs.replace(line, argv=argv, contents=contents)


def mutate(text: str, rng: random.Random, paths: Sequence[str]) -> str:
    """Returns the text with a randomly escaped path substituted, or with one character inserted, replaced or
    removed.
    """
    found = list(_NAME.finditer(text))
    roll = rng.random()
    if found and roll < 0.5:
        name = rng.choice(found)
        path = "".join(
            character if rng.random() < 0.7 else rng.choice(["\\", "\\\\"]) + character
            for character in rng.choice(paths)
        )
        return text[: name.start()] + rng.choice([path, f"'{path}'"]) + text[name.end() :]
    at = rng.randrange(len(text) + 1)
    return text[:at] + ("" if roll > 0.9 else rng.choice(SPECIAL)) + text[at + (roll > 0.8) :]


def escapes(compiled: Compiled) -> list[str]:
    """Returns the parts of a compiled command that point outside the session, checked independently of the gate."""
    found = [path for path in (*compiled.reads, *compiled.writes) if path.startswith("/") or ".." in path.split("/")]
    argv = compiled.argv
    for index, element in enumerate(argv):
        # `-i` can also be an option's value. A real input is preceded by its pinning options.
        if element == "-i" and argv[max(index - 2, 0)] in {"-f", "-safe", "-pattern_type", "-format_whitelist"}:
            pinned = pins_before(argv, index).get("-f")
            named = argv[index + 1]
            parts = named.removeprefix("concat:").split("|") if named.startswith("concat:") else [named]
            found += [] if pinned == "lavfi" else [part for part in parts if not part.startswith("./")]
    return found + [argument for argument in argv if "\0" in argument]


def test_mutants_are_rejected_or_stay_inside_the_session() -> None:
    allowed = 0
    for _, line in zip(range(8000), mutants(26, port=9), strict=False):
        compiled = try_compile(line)
        if compiled is not None:
            allowed += 1
            assert not escapes(compiled), line.argv
    assert allowed > 300


@pytest.mark.soak
@media
def test_allowed_mutants_access_nothing_outside_the_session(samples: Samples, session: Path) -> None:
    _, ffmpeg, ffprobe = TOOLS[0]
    ran = 0
    with listener() as (port, calls):
        for line in mutants(27, port=port):
            # Skip slow commands and lines without staged text files, which add no coverage here.
            if re.search(r"-re\b|readrate|-loop|mandelbrot|stream_loop", str(line.argv)) or not line.contents:
                continue
            if try_compile(line) is None:
                continue
            folder = session / str(ran)
            folder.mkdir()
            stage(folder, samples, files=line.files, contents=line.contents, links=line.symlinks)
            try:
                compiled = compile_argv(line.tool, line.argv, SessionFolder(folder))
            except ArgvNotAllowed:
                continue
            result = run(ffmpeg if line.tool == "ffmpeg" else ffprobe, [*compiled.argv], folder)
            ran += 1
            assert SECRET.encode() not in result.stdout + result.stderr, line.argv
            assert {path.name for path in session.parent.iterdir()} == {"session", "secret.mp4"}, line.argv
            assert calls == [], line.argv
            if ran == 15:
                break
