"""`rota demo workspace` without a terminal. The lease is shortened, because the demo waits for it to expire."""

import io
import os
import re
import shutil
import subprocess

import pytest
from rich.console import Console

from rota.demo import progress
from rota.runners.media.io.tools import find_tools
from tests.faults.processes import ROOT
from tests.faults.slot_sites import FAULTS_ROTA
from tests.integration.programs import ROTA, nothing_runs, run
from tests.workspace_image import environ_for

pytestmark = pytest.mark.ci


@pytest.mark.soak
def test_the_video_comes_from_the_other_runner_and_has_all_frames_and_sound(tmp_path):
    sandbox = environ_for("bubblewrap" if shutil.which("bwrap") else "podman")
    paths = os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")]))
    environ = {"PYTHONPATH": paths, "FAULTS_LEASE_S": "15"}
    environ |= {name: sandbox[name] for name in ("ROTA_RUNNER_CONTAINER", "ROTA_RUNNER_IMAGE_STORE")}
    done = run([*FAULTS_ROTA, "demo", "workspace"], folder=tmp_path, environ=environ, timeout_s=280)
    assert (done.status, done.err) == (0, ""), done.out + done.err
    story = re.search(
        r"error TS2322.*type check passes.*Killed (runner-\d).*with 2 files from the journal.*from (runner-\d): (\S+)",
        done.out,
        re.DOTALL,
    )
    assert story, done.out
    assert story[1] != story[2]
    assert "So it waits until the runner's lease of 15 s expires." in done.out

    def decoded(*args):
        return subprocess.run([find_tools().ffmpeg, "-i", story[3], *args, "-"], capture_output=True, check=True).stdout

    brightness = decoded("-vf", "crop=560:200:700:340,scale=1:1:flags=area", "-f", "rawvideo", "-pix_fmt", "gray")
    assert len(brightness) == 240
    assert brightness[-1] > brightness[0] + 5, "the lines of the restored script appear"
    assert max(memoryview(decoded("-ac", "1", "-f", "s16le")).cast("h")) > 8000
    nothing_runs(tmp_path)


@pytest.mark.parametrize("terminal", [True, False])
def test_a_long_step_shows_its_progress(monkeypatch, terminal):
    now, screen = [0], io.StringIO()
    monkeypatch.setattr(progress, "lease_clock", lambda: now[0])
    with progress.ProgressLine(Console(file=screen, force_terminal=terminal, _environ={})) as line:
        for now[0] in range(26):
            line.show(f"{now[0]} s", now[0] / 45)
    assert "25 s" in screen.getvalue() if terminal else screen.getvalue() == "    10 s\n    20 s\n"


@pytest.mark.parametrize(("installed", "advice"), [((), "apt install bubblewrap"), (("bwrap",), "Install Node.js 26")])
def test_a_machine_without_a_sandbox_or_node_is_told_what_to_install(tmp_path, installed, advice):
    for name in installed:
        (tmp_path / name).touch(0o755)
    environ = {"PATH": str(tmp_path), "ROTA_FFMPEG": str(find_tools().ffmpeg)}
    done = run([*ROTA, "demo", "workspace"], folder=tmp_path, environ=environ)
    assert (done.status, done.out) == (1, "")
    assert advice in " ".join(done.err.split())
    assert not (tmp_path / "rota-demo").exists()
