"""`rota demo` without a terminal, on real files: with and without the kill, and when it is interrupted."""

import json
import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote

import pytest

from rota.demo.ffmpeg_run import run_tool
from rota.demo.files import publish, writing
from rota.runners.media.io.tools import find_tools
from tests.integration.programs import ROTA, Done, mentioning, nothing_runs, run, running

KINDS = ("probe", "contact sheet", "loudness", "transcode", "waveform")
CLIP = "a [b] 'clip' & so.mp4"
"""A name with characters that are special in Rich markup, in a shell and in HTML."""


@dataclass(frozen=True, slots=True)
class Row:
    """One row of the final table."""

    job: str
    kind: str
    file: str
    state: str
    tries: int
    result: str


class Page(HTMLParser):
    """Collects the links of an HTML page."""

    def __init__(self) -> None:
        super().__init__()
        self.links: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.links += [value for name, value in attrs if name in ("src", "href", "poster") and value]


@dataclass(frozen=True, slots=True)
class Demo:
    """The output and the folder of a finished demo."""

    folder: Path
    done: Done

    @property
    def rows(self) -> list[Row]:
        lines = self.done.out.splitlines()
        head = next(number for number, line in enumerate(lines) if re.match(r"job +task +file ", line))
        names = ("job", "task", "file", "state", "tries", "time", "worker", "result")
        starts = {name: lines[head].index(name) for name in names}
        table = lines[head + 1 : lines.index("", head)]

        def cell(line: str, name: str, after: str | None) -> str:
            return line[starts[name] : None if after is None else starts[after]].strip()

        return [
            Row(
                cell(line, "job", "task"),
                cell(line, "task", "file"),
                cell(line, "file", "state"),
                cell(line, "state", "tries"),
                int(cell(line, "tries", "time").split()[0]),
                cell(line, "result", None),
            )
            for line in table
        ]

    @property
    def kinds_by_file(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        for row in self.rows:
            found.setdefault(row.file, []).append(row.kind)
        return found

    def check_page(self) -> list[str]:
        """Asserts that every file to which the results page links exists, and returns their names."""
        results = self.folder / "results"
        page = Page()
        page.feed((results / "index.html").read_text(encoding="utf-8"))
        files = [unquote(link).removeprefix("./") for link in page.links if not link.startswith(("#", "data:"))]
        for file in files:
            assert "://" not in file and (results / file).is_file() and (results / file).stat().st_size > 0, file
        return files

    def commands(self) -> list[list[str]]:
        """Returns the follow-up commands that the demo suggests."""
        return [shlex.split(line) for line in self.done.out.partition("Next steps:\n")[2].splitlines()]


def demo(work: Path, *args: str | Path) -> Demo:
    """Runs the demo with its output piped and `work / "out"` as its folder, and asserts that no process remains."""
    done = run([*ROTA, "demo", "--folder", "out", *args], folder=work, timeout_s=180)
    nothing_runs(work)
    return Demo(work / "out", done)


@pytest.fixture(scope="module")
def work(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A folder with a video clip, a tone, and a text file named like a video."""
    folder = tmp_path_factory.mktemp("demo")
    tools = find_tools(os.environ.get("ROTA_FFMPEG"))
    picture = ["-f", "lavfi", "-i", "testsrc2=size=640x360:rate=25:duration=8"]
    sound = ["-f", "lavfi", "-i", "aevalsrc=0.1*sin(2000*PI*t):sample_rate=48000:duration=8"]
    video = ["-c:v", "libx264", "-preset", "ultrafast", "-pix_fmt", "yuv420p", "-c:a", "aac"]
    for name, argv in ((CLIP, [*picture, *sound, *video]), ("tone.wav", sound)):
        subprocess.run([tools.ffmpeg, "-v", "error", *argv, folder / name], check=True, stdin=subprocess.DEVNULL)
    (folder / "text.mp4").write_text("This is no media file.\n")
    yield folder
    nothing_runs(folder)


@pytest.fixture(scope="module")
def first(work: Path) -> Demo:
    """The first demo run in this folder, in which a worker is killed."""
    return demo(work, CLIP, "tone.wav")


def test_every_job_of_every_file_is_done(first: Demo) -> None:
    assert (first.done.status, first.done.err) == (0, "")
    assert first.kinds_by_file == {CLIP: list(KINDS), "tone.wav": list(KINDS)}
    assert {row.state for row in first.rows} == {"done"}
    assert "Enqueued 10 jobs for 2 files in one transaction." in first.done.out
    assert re.search(r"\n10 of 10 jobs done in [\d.]+ s; \d retried after a worker was killed\.", first.done.out)
    results = {(row.file, row.kind): row.result for row in first.rows}
    assert results["tone.wav", "contact sheet"] == "no video"
    assert results[CLIP, "probe"] == "h264, aac"
    assert results[CLIP, "loudness"].endswith(" LUFS")
    assert results[CLIP, "transcode"].startswith("640×360, ")


def test_the_jobs_of_the_killed_worker_are_retried(first: Demo) -> None:
    assert re.search(r"^Killed worker [12] \(SIGKILL\) while it ran: ", first.done.out, flags=re.MULTILINE)
    retried = [row for row in first.rows if row.tries == 2]
    assert retried and {row.tries for row in first.rows} <= {1, 2}
    for row in retried:
        kind = row.kind.replace(" ", "_")
        assert re.search(
            rf"^running  {kind}  {re.escape(row.file)}  on worker [12], try 2$", first.done.out, re.MULTILINE
        )


def test_the_page_shows_every_output_and_no_partial_file_remains(first: Demo) -> None:
    shown = first.check_page()
    made = {path.name for path in (first.folder / "results").iterdir()} - {"index.html"}
    assert made == set(shown), "the page shows every output, and there are no other files"
    assert {Path(name).suffix for name in made} == {".jpg", ".mp4", ".png"}
    assert "&#x27;clip&#x27; &amp; so.mp4" in (first.folder / "results/index.html").read_text(encoding="utf-8")


def test_the_suggested_commands_work(first: Demo) -> None:
    listed, shown, dev = first.commands()
    answer = run([*listed, "--json"], folder=first.folder.parent)
    assert {job["id"][:18] for job in json.loads(answer.out)["jobs"]} == {row.job for row in first.rows}
    with running(dev, folder=first.folder.parent) as program:
        program.says("ROTA_DSN=")
        answer = run([*shown, "--json"], folder=first.folder.parent)  # it shares the running server
        assert json.loads(answer.out)[0]["tries"] == 2, "it shows a job that was retried"
        program.signal(signal.SIGINT)
        assert program.status() == 0


def test_a_missing_file_is_reported_before_anything_is_created(work: Path, tmp_path: Path) -> None:
    for name in ("gone.mp4", "."):
        done = run([*ROTA, "demo", "--folder", tmp_path / "out", CLIP, name], folder=work)
        assert (done.status, done.out) == (1, "")
        assert done.err == f"rota: {name} is not a file. Pass media files, or none to use generated samples.\n"
    assert not (tmp_path / "out").exists()


def test_a_folder_with_unrelated_files_is_refused(work: Path, tmp_path: Path) -> None:
    (tmp_path / "postgres").mkdir()
    (tmp_path / "postgres" / "letter.txt").write_text("mine")
    done = run([*ROTA, "demo", "--folder", tmp_path, CLIP], folder=work)
    assert (done.status, done.out) == (1, "")
    assert done.err.startswith("rota: ") and "choose another folder" in done.err and "Traceback" not in done.err
    assert (tmp_path / "postgres" / "letter.txt").read_text() == "mine"


@pytest.mark.soak
def test_an_interrupted_demo_leaves_nothing_running_and_the_next_run_succeeds(first: Demo, work: Path) -> None:
    # Two workers run two jobs of each kind at once, so the third of each kind is still queued.
    argv = [*ROTA, "demo", "--folder", "out", "--no-kill", CLIP, CLIP, CLIP]
    with running(argv, folder=work) as program:
        program.says("running  transcode")
        assert mentioning(work), "processes are running"
        program.signal(signal.SIGTERM)
        assert program.status() == 130
        assert "Traceback" not in program.err
    nothing_runs(work)
    after = demo(work, "--no-kill", "tone.wav")
    assert after.done.status == 0
    assert {(row.file, row.state) for row in after.rows} == {("tone.wav", "done")}
    assert not [name for name in os.listdir(first.folder / "results") if name.startswith(".")]
    jobs = [*ROTA, "jobs", "list", "--json", "--limit", "100", "--dsn", f"embedded:{first.folder / 'postgres'}"]
    states = [(job["state"], job["last_error"]) for job in json.loads(run(jobs, folder=work).out)["jobs"]]
    assert ("cancelled", "Left by an earlier demo") in states
    assert not {"queued", "leased"} & {state for state, _ in states}


@pytest.mark.soak
def test_a_demo_that_is_killed_leaves_nothing_running_either(first: Demo, work: Path) -> None:
    with running([*ROTA, "demo", "--folder", "out", "--no-kill", CLIP], folder=work) as program:
        program.says("running  transcode")
        program.signal(signal.SIGKILL)
        assert program.status() == -signal.SIGKILL
        nothing_runs(work, timeout_s=60)


async def test_a_file_written_by_a_tool_gets_the_users_umask(tmp_path: Path) -> None:
    previous = os.umask(0o022)
    try:
        with writing(tmp_path / "out") as part:
            await run_tool(["/bin/sh", "-c", 'echo data > "$0"', str(part)], timeout_s=60)
            await publish(part, tmp_path / "out")
    finally:
        os.umask(previous)
    assert (tmp_path / "out").stat().st_mode & 0o777 == 0o644
