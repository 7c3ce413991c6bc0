"""The video service runs under `rota dev --compute` with each installed ffmpeg, which then plays what it delivers."""

import json
import shutil
import signal
import struct
import subprocess
import sys

import pytest
from dotenv import dotenv_values

from tests.integration.programs import nothing_runs, running
from tests.integration.rota_calls import Rota
from tests.pages import ROOT
from tests.postgres_servers import unavailable
from tests.runners.sessions import features_of, found_tools

pytestmark = pytest.mark.soak

LENGTH_S = 5
H264 = "-c:v libx264 -preset ultrafast"
SOUND = "-f lavfi -i sine=duration=5"
UPLOADS = {
    "large.mp4": (f"size=2048x1152:rate=2 {SOUND} {H264}", [[1920, 1080], [1280, 720], [640, 360]]),
    "phone.mov": (f"size=192x108:rate=10 {SOUND} -vf trim=end=3.5 {H264}", [[108, 192], [72, 128], [36, 64]]),
    "odd-and-silent.mkv": (
        "size=161x91:rate=10 -vf select=not(eq(mod(n\\,5)\\,2)) -fps_mode vfr -c:v ffv1",
        [[160, 90], [106, 60], [54, 30]],
    ),
}
"""The options that make each upload, and the sizes of its renditions."""
TINY = [[48, 36], [32, 24], [16, 12]]
RECORDINGS = {
    "narrated.mkv": (f"size=48x36:rate=10 {SOUND} -vf trim=end=2 {H264} -c:a aac", TINY),
    "late-picture.ts": (f"size=48x36:rate=10 {SOUND} -vf trim=start=3 -fps_mode vfr {H264}", TINY),
    "short-sound.mp4": (f"size=48x36:rate=10 {SOUND} -af atrim=2:3 {H264}", TINY),
    "pauses.mp4": ("size=48x36:rate=10 -vf select=lt(n\\,20)+eq(n\\,35)+eq(n\\,49) -fps_mode vfr -c:v libx264", TINY),
}


def output_of(program, *args):
    done = subprocess.run([program, "-v", "error", *args], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def make_upload(tools, path, options):
    picture, *rest = options.split()
    output_of(tools.ffmpeg, "-f", "lavfi", "-i", f"testsrc=duration={LENGTH_S}:{picture}", *rest, path)
    if path.stem == "phone":
        # The options for a rotation differ between versions, so this sets the matrix of the first track directly.
        content = bytearray(path.read_bytes())
        matrix_at = content.index(b"tkhd", content.rindex(b"moov")) + 44
        struct.pack_into(">5i", content, matrix_at, 0, 1 << 16, 0, -1 << 16, 0)
        path.write_bytes(content)


def played(tools, playlist, stream):
    """Decodes one stream to its end, and returns its length in seconds and the header of the frames."""
    lines = output_of(tools.ffmpeg, "-xerror", "-i", playlist, "-map", stream, "-f", "framecrc", "-").splitlines()
    header = dict(line[1:].split(": ") for line in lines if line.startswith("#") and ": " in line)
    numerator, denominator = map(int, header["tb 0"].split("/"))
    return sum(int(line.split(",")[3]) for line in lines if not line.startswith("#")) * numerator / denominator, header


def check_video(tools, url, video, sizes, *, has_sound):
    master, length = f"{url}/{video['playlist']}", pytest.approx(LENGTH_S, abs=0.25)
    assert video["sizes"] == sizes
    for n, (width, height) in enumerate(sizes):
        length_s, header = played(tools, master, f"0:v:{n}")
        assert (header["dimensions 0"], length_s) == (f"{width}x{height}", length)
    if has_sound:
        assert played(tools, master, "0:a:2")[0] == length
    assert played(tools, f"{url}/{video['thumbnail']}", "0:v")[1]["dimensions 0"] == "{}x{}".format(*sizes[1])


@pytest.mark.parametrize("tools", found_tools(), ids=lambda found: found.name)
@pytest.mark.parametrize(
    "uploads", [UPLOADS, pytest.param(RECORDINGS, marks=pytest.mark.soak)], ids=["films", "recordings"]
)
def test_uploads_become_playable_renditions_and_signed_events(tools, uploads, migrated_dsn, tmp_path):
    if "libx264" not in features_of(tools.ffmpeg):
        unavailable("x264", "this ffmpeg has no x264")
    folder = shutil.copytree(ROOT / "examples/video_service", tmp_path / "service", ignore=shutil.ignore_patterns(".*"))
    rota = Rota(folder, migrated_dsn)
    for name, (options, _) in uploads.items():
        make_upload(tools, folder / name, options)
    output_of(tools.ffmpeg, *SOUND.split(), folder / "sound.wav")
    environ = {
        "ROTA_DSN": migrated_dsn,
        "ROTA_WEBHOOK_ALLOW_PRIVATE": "127.0.0.1",
        "ROTA_FFMPEG": str(tools.ffmpeg),
        "ROTA_RUNNER_CONTAINER": "none",
    }

    def transcode(name):
        assert rota("objects", "put", name, "uploads/", environ=environ).status == 0
        return rota("jobs", "add", "transcode", json.dumps({"upload": f"uploads/{name}"}), "--wait")

    with rota.start("dev", "--compute", "--no-console", environ=environ) as dev:
        dev.says("worker started")
        environ |= dotenv_values(folder / ".rota-compute/env")
        with running([sys.executable, "receiver.py"], folder=folder, environ=environ, name="receiver") as receiver:
            url = receiver.says("Listening at").split()[2]
            assert "The upload has no video" in transcode("sound.wav").err
            for name in uploads:
                done = transcode(name)
                assert done.status == 0, done.err
            lines = receiver.says("ffplay", count=len(uploads)).splitlines()
            events = [json.loads(line.partition(" ")[2]) for line in lines if line.startswith("video.ready")]
            videos = {event["upload"].removeprefix("uploads/"): event["video"] for event in events}
            assert videos.keys() == uploads.keys()
            for name, (options, sizes) in uploads.items():
                check_video(tools, url, videos[name], sizes, has_sound=SOUND in options)
        dev.signal(signal.SIGINT)
        assert dev.status() == 0
    nothing_runs(folder)
