"""The scripts of the default template, run on this machine with the packages of the image."""

import array
import json
import os
import shutil
import subprocess

import pytest

from rota.runners.media.io.tools import find_tools
from rota.runners.workspaces.runtime import TEMPLATES
from tests.integration.programs import run
from tests.workspace_image import default_image

pytestmark = pytest.mark.ci

FLAG = """
import { composition, tone } from "rota-canvas";

export default composition({
  width: 32, height: 16, fps: 10, durationInFrames: 20,
  defaultProps: { late: "#0000ff" },
  draw({ ctx, frame, width, height, props }) {
    ctx.fillStyle = frame < 10 ? "#ff0000" : props.late;
    ctx.fillRect(0, 0, width, height);
  },
  sound: ({ time }) => (time < 1 ? 0 : 0.5 * tone(440, time)),
});
"""


class Project:
    """A copy of the template."""

    def __init__(self, folder):
        root, self.tools, self.folder = default_image().root, find_tools(), folder / "workspace"
        shutil.copytree(root / TEMPLATES.lstrip("/") / "canvas", self.folder)
        (folder / "node_modules").symlink_to(root / "node_modules")
        (folder / "ffmpeg").symlink_to(self.tools.ffmpeg)
        self.write("Flag", FLAG)

    def write(self, name, source):
        (self.folder / f"src/compositions/{name}.ts").write_text(source)

    def run(self, *argv):
        environ = {"PATH": f"{self.folder.parent}:{os.environ['PATH']}", "NPM_CONFIG_OFFLINE": "true"}
        return run(argv, folder=self.folder, environ=environ | {"NPM_CONFIG_UPDATE_NOTIFIER": "false"}, timeout_s=120)

    def tool(self, *args):
        """Runs what the scripts run, without the start-up time of npm."""
        return self.run(self.folder.parent / "node_modules/.bin/rota-canvas", *args)

    def decode(self, name, *args):
        argv = [self.tools.ffmpeg, "-v", "error", "-i", self.folder / name, *args, "-"]
        return subprocess.run(argv, capture_output=True, check=True).stdout

    def colours(self, name):
        """Returns one letter per frame: its strongest channel."""
        pixels = self.decode(name, "-vf", "scale=1:1", "-f", "rawvideo", "-pix_fmt", "rgb24")
        return "".join("rgb"[max(range(3), key=pixels[at : at + 3].__getitem__)] for at in range(0, len(pixels), 3))

    def peak(self, name, start_s, end_s):
        samples = array.array("h", self.decode(name, "-ac", "1", "-ar", "8000", "-f", "s16le"))
        return round(max(map(abs, samples[int(start_s * 8000) : int(end_s * 8000)])) / 32768, 1)

    def streams(self, name):
        argv = [self.tools.ffprobe, "-v", "error", "-show_streams", "-of", "json", self.folder / name]
        return json.loads(subprocess.run(argv, capture_output=True, check=True).stdout)["streams"]


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


@pytest.mark.soak
def test_render_writes_the_frames_and_the_sound_of_the_first_composition(project):
    done = project.run("npm", "run", "render")
    assert done.status == 0, done.err
    assert "20/20 frames" in done.out
    assert project.colours("out/Flag.mp4") == "r" * 10 + "b" * 10
    assert (project.peak("out/Flag.mp4", 0.1, 0.9), project.peak("out/Flag.mp4", 1.1, 1.9)) == (0, 0.5)


@pytest.mark.soak
def test_flags_select_the_props_the_frames_and_the_size(project):
    flags = ['--props={"late": "#00ff00"}', "--frames=8-15", "--width", "48", "--height=24", "--scale=2", "--crf=30"]
    done = project.run("npm", "run", "render", "--", "Flag", "a b/c.mp4", *flags)
    assert done.status == 0, done.err
    assert project.colours("a b/c.mp4") == "rrgggggg"
    assert (project.peak("a b/c.mp4", 0, 0.1), project.peak("a b/c.mp4", 0.3, 0.7)) == (0, 0.5)
    assert [(video["width"], video["height"]) for video in project.streams("a b/c.mp4")[:1]] == [(96, 48)]


@pytest.mark.soak
def test_the_remotion_command_renders_and_says_that_it_is_not_remotion(project):
    done = project.run("npx", "remotion", "render", "src/index.ts", "Flag", "out.mp4", "--muted", "--concurrency=1")
    assert (done.status, "This is not Remotion" in done.err) == (0, True), done.err
    assert [stream["codec_type"] for stream in project.streams("out.mp4")] == ["video"]


@pytest.mark.soak
def test_a_composition_uses_pictures_and_sound_files_from_public(project):
    assert project.tool("still", "Flag", "public/blue.png", "--frame=15").status == 0
    assert project.tool("render", "Flag", "public/tone.mp4", "--frames=10-").status == 0
    project.write(
        "Mixed",
        """import { composition, image } from "rota-canvas";
        export default composition({
          width: 32, height: 16, fps: 10, durationInFrames: 20,
          async draw({ ctx }) { ctx.drawImage(await image("blue.png"), 0, 0); },
          audio: [{ src: "tone.mp4", from: 5, volume: 0.4 }],
        });""",
    )
    done = project.tool("render", "Mixed", "out.mp4")
    assert done.status == 0, done.err
    assert project.colours("out.mp4") == "b" * 20
    assert [project.peak("out.mp4", at, at + 0.3) for at in (0.1, 0.8, 1.6)] == [0, 0.2, 0]


@pytest.mark.soak
def test_a_module_of_the_workspace_can_draw_as_in_a_browser(project):
    (project.folder / "src/shapes.ts").write_text(
        'export const cover = (ctx: CanvasRenderingContext2D) => ctx.fill(new Path2D("M0 0H32V16H0Z"));'
    )
    source = FLAG.replace("ctx.fillRect(0, 0, width, height)", "cover(ctx)")
    project.write("Flag", f'import {{ cover }} from "../shapes";{source}')
    checked = project.run("npm", "run", "typecheck")
    assert checked.status == 0, checked.out
    assert project.tool("render", "Flag", "--frames=9-10", "-q").out.startswith("Wrote out/Flag.mp4")
    assert project.colours("out/Flag.mp4") == "rb"


def test_text_is_drawn_in_each_generic_font_family(project):
    project.write(
        "Text",
        """import { GlobalFonts } from "@napi-rs/canvas";
        console.log("registered", ["sans-serif", "serif", "monospace"].every((name) => GlobalFonts.has(name)));
        export default { width: 64, height: 32, fps: 1, durationInFrames: 4, draw({ ctx, frame }) {
          ctx.font = ["20px sans-serif", "bold 20px sans-serif", "20px serif", "20px monospace"][frame];
          console.log("width", ctx.measureText("Rota illustrates").width);
        } };""",
    )
    done = project.tool("render", "Text")
    assert "registered true" in done.out, "the fonts must not depend on those of the machine"
    assert len({line for line in done.out.splitlines() if line.startswith("width")}) == 4, done.out + done.err


@pytest.mark.soak
@pytest.mark.parametrize(
    ("script", "mistake", "message"),
    [
        ("typecheck", FLAG.replace("fps: 10", 'fps: "10"'), "src/compositions/Flag.ts(5,26): error TS2322"),
        ("lint", FLAG + "debugger;", "noDebugger"),
        ("build", FLAG + "const = ;", "src/compositions/Flag.ts:13"),
        ("compositions", FLAG.replace("fps: 10", "fps: 0"), "Flag.ts: fps must be a positive number, not 0."),
    ],
    ids=lambda value: value if value.isalpha() else "",
)
def test_a_script_passes_for_good_code_and_names_a_mistake(project, script, mistake, message):
    good = project.run("npm", "run", script)
    assert good.status == 0, good.out + good.err
    project.write("Flag", mistake)
    bad = project.run("npm", "run", script)
    assert bad.status != 0
    assert message in bad.out + bad.err


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["Nothing"], 'There is no composition "Nothing". src/compositions has: Flag, Main.'),
        (["Flag", "--frames=5-20"], 'Invalid frames "5-20": use a frame or a range within 0-19.'),
        (["Flag", "--props=[1]"], "--props must be a JSON object."),
        (["Flag", "--width=33"], "A video needs an even width and height, not 33x16."),
        (["Flag", "--crf="], 'Invalid --crf "": use a whole number from 0 to 63.'),
        (["Flag", "--colour=red"], "Unknown flag --colour."),
        (["Flag", "out.avi"], "Cannot render to out.avi"),
        (["Flag", "out.webm", "--codec=h264"], "Cannot write h264 to out.webm"),
    ],
)
def test_bad_arguments_are_named(project, args, message):
    done = project.tool("render", *args)
    assert (done.status, done.out) == (1, "")
    assert done.err.startswith(f"Error: {message}")


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("source", "messages"),
    [
        (FLAG.replace("ctx.fillRect", 'if (frame === 15) throw new Error("no ink");\nctx.fillRect'),
         ["Flag failed at frame 15.", "no ink", "src/compositions/Flag.ts:9"]),
        (FLAG.replace("? 0 :", "? 0 : NaN *"), ["The sound of Flag is NaN at 1 s"]),
        (FLAG.replace("sound:", 'audio: [{ src: "gone.wav" }], sound:'), ["There is no file public/gone.wav."]),
        (FLAG.replace("sound:", 'audio: [{ src: "README.md" }], sound:'), ["README.md", "ffmpeg failed"]),
    ],
    ids=["draw", "sound", "missing file", "unreadable file"],
)  # fmt: skip
def test_a_failed_render_says_why_and_leaves_no_file(project, source, messages):
    project.write("Flag", source)
    done = project.tool("render", "Flag")
    assert done.status == 1
    assert [message for message in messages if message not in done.err] == [], done.err
    assert list(project.folder.glob("out/*")) == []
