"""`rota demo pipeline` without a terminal, and the checks with which it ends."""

import os
import re
import signal
import subprocess
from dataclasses import replace
from uuid import UUID

import pytest

from rota.demo.pipeline.evidence import Call, CallLog
from rota.demo.pipeline.report import check_steps, check_video
from rota.demo.pipeline.video import WORK, Editor, Video
from rota.queue.steps import Step, StepState, StepType
from rota.runners.media.io.tools import find_tools
from tests.integration.programs import ROTA, nothing_runs, run, running

pytestmark = pytest.mark.ci

CLIP = "a [b] 100%d clip.mp4"
PICTURE = ["-f", "lavfi", "-i", "testsrc2=size=160x90:rate=25:duration=4"]
SOUND = ["-f", "lavfi", "-i", "sine=duration=4"]


@pytest.fixture
def tools():
    return find_tools(os.environ.get("ROTA_FFMPEG"))


def make(tools, *argv):
    subprocess.run([tools.ffmpeg, "-v", "error", *argv], check=True, stdin=subprocess.DEVNULL)


@pytest.fixture
def work(tmp_path, tools):
    folder = tmp_path / "demo"
    folder.mkdir()
    make(tools, *PICTURE, *SOUND, "-g", "25", "-pix_fmt", "yuv420p", folder / CLIP)
    yield folder
    nothing_runs(folder)


@pytest.mark.soak
def test_killed_workers_repeat_no_finished_step_even_after_an_interrupted_demo(work):
    argv, own = [*ROTA, "demo", "pipeline", CLIP], work / "rota-demo" / "pipeline"
    with running(argv, folder=work, name="interrupted") as interrupted:
        interrupted.says("Enqueued a pipeline")
        interrupted.signal(signal.SIGINT)
        assert interrupted.status() == 130
    assert not (own / "work").exists()
    nothing_runs(work)

    done = run(argv, folder=work, timeout_s=280)
    assert (done.status, done.err) == (0, ""), done.out
    for text in ("step 'encode' of part-", "step 'concat' of pipeline", "Killed all workers", "received the signal"):
        assert text in done.out
    assert "No finished step ran again." in done.out
    assert re.search(r"160×90, 100 frames in 4\.\d s. The source has 100 frames", done.out)
    rows = re.findall(r"^(pipeline|part-\d) +(\w+) +worker.* (\d+) +(\d+)$", done.out, re.MULTILINE)
    assert sorted(step for _, step, _, _ in rows) == ["concat", *["encode"] * 4, "publish", "split"]
    assert {"encode", "concat"} <= {step for _, step, interruptions, _ in rows if interruptions != "0"}
    assert {call.step for call in CallLog(own).read() if call.killed} == {"encode", "concat"}
    assert b"Approved by the demo" in (own / "video.mp4").read_bytes()
    assert sorted(path.name for path in own.iterdir()) == ["calls.jsonl", "video.mp4", "worker-1.log", "worker-2.log"]


async def test_a_video_without_presentation_times_is_split(tmp_path, tools):
    make(tools, *PICTURE, "-c:v", "mpeg4", "-bf", "2", tmp_path / "old.avi")
    (tmp_path / WORK).mkdir()
    parts = await Editor(tmp_path, tools).split(await Video.of(tmp_path / "old.avi", tools))
    assert len(parts) == 4


@pytest.mark.parametrize(("name", "reason"), [("tone.wav", "is not a video"), ("missing.mp4", "cannot be read")])
def test_a_file_that_is_no_video_is_refused(work, tools, name, reason):
    make(tools, *SOUND, work / "tone.wav")
    done = run([*ROTA, "demo", "pipeline", name], folder=work)
    assert done.status == 1 and f"{name} {reason}" in done.err


@pytest.mark.parametrize(("epochs", "ok"), [([2], True), ([1, 2], True), ([2, 3], False), ([2, 2], False)])
def test_a_call_after_the_run_that_stored_the_step_is_an_error(capsys, epochs, ok):
    job = UUID(int=1)
    steps = {job: [Step("split", StepType.STEP, StepState.DONE, epoch=2)]}
    assert check_steps(steps, {job: "pipeline"}, [Call(job, "split", epoch, "worker") for epoch in epochs]) is ok
    assert ("No finished step ran again." in capsys.readouterr().out) is ok


async def test_a_video_that_lacks_a_part_or_its_sound_or_has_another_size_is_an_error(work, tools):
    source = await Video.of(work / CLIP, tools)
    make(tools, "-t", "3", *PICTURE, *SOUND, work / "short.mp4")
    make(tools, *PICTURE, work / "silent.mp4")
    make(tools, "-t", "3.76", *PICTURE, *SOUND, work / "cut.mp4")
    assert await check_video(work / CLIP, source, tools)
    assert await check_video(work / "cut.mp4", source, tools), "three cuts in open GOPs lose six frames"
    assert not await check_video(work / "short.mp4", source, tools)
    assert not await check_video(work / "silent.mp4", source, tools)
    assert not await check_video(work / CLIP, replace(source, width=320), tools)
