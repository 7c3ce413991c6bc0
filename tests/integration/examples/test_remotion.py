"""The Remotion example, with Remotion from npm and Debian's browser. Remotion's licence applies to these renders."""

import array
import asyncio
import itertools
import math
import shutil
import signal
import statistics
import subprocess
from pathlib import Path

import pytest

import rota
from rota.runners.media.io.tools import find_tools
from tests.integration.programs import ROTA, run, running
from tests.integration.runners.local_apps import local_app, runtime_settings
from tests.integration.runners.workspace_deployment import deploy, until
from tests.pages import ROOT
from tests.postgres_servers import unavailable
from tests.workspace_image import environ_for

SLOW_S = 900
BROWSER = Path("/usr/lib/chromium/chromium-headless-shell")
CLIP = "color=size=640x360:rate=24:duration=3,format=gbrp,geq=r=3*N:g=160:b=40,format=yuv420p"
"""The red channel counts the frames."""
MUSIC = "aevalsrc=0.8*sin(2*PI*t*400*(1+floor(t))):duration=3:channel_layout=stereo"
"""400, 800 and 1,200 Hz, for a second each."""
FAILS_LATE = """
import { useCurrentFrame } from "remotion";
export function Promo() {
  const frame = useCurrentFrame();
  if (frame === 70) throw new Error("No scene for frame " + frame);
  return null;
}
"""

pytestmark = [pytest.mark.soak, pytest.mark.timeout(2 * SLOW_S)]


def ffmpeg(*args):
    return subprocess.run([find_tools().ffmpeg, "-v", "error", *args], stdout=subprocess.PIPE, check=True).stdout


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """A copy of the example. It is deleted afterwards, because it holds the image."""
    folder = tmp_path_factory.mktemp("remotion") / "project"
    ignore = shutil.ignore_patterns(".*", "node_modules", "package-lock.json")
    yield shutil.copytree(ROOT / "examples/remotion", folder, ignore=ignore)
    shutil.rmtree(folder)


@pytest.fixture(scope="module")
def image(project):
    """Builds the image as the README does, and returns the variables with which a runner uses it."""
    if not BROWSER.exists():
        unavailable("chromium", "Debian's chromium-headless-shell is not installed")
    store = {"ROTA_RUNNER_IMAGE_STORE": str(project / "images")}
    runtime = "podman" if shutil.which("podman") else "bubblewrap"
    environ = environ_for(runtime) | store
    for argv in (
        ["npm", "install", "--prefix", "template", "--package-lock-only"],
        [*ROTA, "runner", "build-image", "--template", "promo=template", "--program", str(BROWSER.parent)],
    ):
        done = run(argv, folder=project, environ=environ, timeout_s=SLOW_S)
        assert done.status == 0, done.err
    digest = done.out.strip()
    yield store | {"ROTA_RUNNER_IMAGE": digest}
    if runtime == "podman":
        run(["podman", "rmi", "--force", digest], folder=project, environ=environ, timeout_s=SLOW_S)


def pixels(film, filters):
    data = ffmpeg("-i", film, "-vf", f"format=rgb24,{filters}", "-f", "rawvideo", "-")
    return [tuple(data[at : at + 3]) for at in range(0, len(data), 3)]


def check_picture(film):
    clip = [pytest.approx((3 * frame, 160, 40), abs=8) for frame in range(72)]
    assert pixels(film, "crop=1:1:320:100") == clip
    corner = pixels(film, "crop=1:1:8:320")
    assert corner[0] == clip[0]
    assert corner[12:] == [pytest.approx((128, 0, 128), abs=8)] * 60
    # This row crosses the title above the bar of each H, so it meets two white stems for each letter.
    row = pixels(film, r"select=eq(n\,71),setpts=0,crop=640:1:0:310")
    assert sum(is_white for is_white, _ in itertools.groupby(green > 128 for _, green, _ in row)) == 18


def check_sound(film):
    rate = 48_000
    samples = array.array("f", ffmpeg("-i", film, "-af", "pan=mono|c0=c0", "-ar", str(rate), "-f", "f32le", "-"))
    assert len(samples) / rate == pytest.approx(3, abs=0.1)
    for second, frequency in enumerate((400, 800, 1200)):
        half_second = samples[second * rate + rate // 4 :][: rate // 2]
        assert sum((a < 0) != (b < 0) for a, b in itertools.pairwise(half_second)) == pytest.approx(frequency, abs=2)
        assert statistics.pstdev(half_second) * math.sqrt(2) == pytest.approx(0.4, abs=0.02)


@pytest.mark.parametrize("runtime", ["podman", "bubblewrap"])
async def test_the_edited_film_is_delivered_although_its_runner_is_killed(
    project, image, runtime, migrated_dsn, tmp_path
):
    async with deploy(migrated_dsn, tmp_path, runtime, "folder", **image) as deployment:
        app = deployment.app
        database = await app._database()
        for name, source in (("clip.mp4", CLIP), ("music.wav", MUSIC)):
            ffmpeg("-f", "lavfi", "-i", source, tmp_path / name)
            await app.objects.put(name, (tmp_path / name).read_bytes())

        async def has_rendered_frames():
            return await database.fetch("SELECT FROM rota.open_jobs WHERE progress::text ~ '[1-9]/72'")

        environ = {f"ROTA_{name.upper()}": value for name, value in deployment.values.items()}
        with running([*ROTA, "worker"], folder=project, environ=environ, name=runtime) as worker:
            order = {"title": "H" * 9, "colour": "purple", "clip": "clip.mp4", "music": "music.wav", "to": "film.mp4"}
            job = await app.enqueue("promo", order, max_tries=1)
            await until(has_rendered_frames, SLOW_S)
            deployment.runner.signal(signal.SIGKILL)
            await asyncio.to_thread(deployment.runner.status)
            await database.fetch("UPDATE rota.open_jobs SET lease_until = now() WHERE place <> 'worker'")
            await deployment.start_runner()
            assert await app.result(job.id, timeout_s=SLOW_S) == "film.mp4"
            worker.says("workspace rebuilt")
        await app.objects.get("film.mp4", tmp_path / "film.mp4")
    check_picture(tmp_path / "film.mp4")
    check_sound(tmp_path / "film.mp4")


@pytest.mark.parametrize(
    ("args", "cause", "failure_class"),
    [
        (["--concurrency=4096"], "CPU cores", "runner"),
        (["--browser-executable=missing"], "doesn't exist", "runner"),
        (["--browser-executable=node_modules/.bin/tsc"], "browser-launch", "runner"),
        (["--concurrency=1.5"], "must be an integer", "input"),
        ([], "No scene for frame 70", "input"),
    ],
)
async def test_a_failed_render_names_its_cause_and_whose_fault_it_is(
    image, tmp_path, monkeypatch, *, args, cause, failure_class
):
    settings = runtime_settings(environ_for("bubblewrap") | image, monkeypatch)
    async with local_app(tmp_path, **settings) as app, app.workspace(template="promo") as ws:
        await ws.write("src/Promo.tsx", FAILS_LATE)
        with pytest.raises(rota.OpFailed, match=cause) as raised:
            await ws.render("Promo", args)
    assert raised.value.failure_class == failure_class
