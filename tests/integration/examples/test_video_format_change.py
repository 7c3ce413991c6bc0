"""The video example keeps picture and sound in time when an upload changes its format in the middle."""

import shutil
import subprocess

import pytest

from rota.runners.media.io.tools import find_tools
from tests.integration.runners.local_apps import local_environ
from tests.pages import ROOT

RATE, SAMPLE_RATE = 2, 8000
CHANGE_S, MARK_S, LENGTH_S = 4, 10, 20
TRANSCODE = """
    from service import app, transcode

    async def download():
        for found in await app.objects.list("videos/"):
            if found.key.split("/")[2] == "0":
                pathlib.Path(found.key.rpartition("/")[2]).write_bytes(await app.objects.read(found.key))
"""


def ffmpeg(options, folder=None):
    return subprocess.check_output([find_tools().ffmpeg, "-v", "error", *options.split(), "-"], cwd=folder)


def recording(start_s, end_s, size, channels):
    """Returns a part of a film that is black and silent until `MARK_S`."""
    return ffmpeg(
        f"-f lavfi -i color=black:{size}:{RATE}:{end_s} -vf negate=enable='gte(t,{MARK_S})',trim={start_s} "
        f"-filter_complex aevalsrc='sin(3000*t)*gte(t,{MARK_S})':d={end_s},atrim={start_s} -ac {channels} "
        "-fps_mode passthrough -c:v libx264 -bf 0 -c:a aac -output_ts_offset 1 -f mpegts"
    )


def test_a_change_of_size_and_channels_delays_nothing(site):
    for name in ("service.py", "encoding.py"):
        shutil.copy(ROOT / "examples/video_service" / name, site.folder)
    site.write(TRANSCODE)
    (site.folder / "call.ts").write_bytes(
        recording(0, CHANGE_S, "48x36", 1) + recording(CHANGE_S, LENGTH_S, "64x48", 2)
    )
    environ = local_environ(site.folder)
    assert site.rota("objects", "put", "call.ts", "uploads/", **environ).status == 0
    site.sql("""SELECT rota.enqueue('transcode', '{"upload": "uploads/call.ts"}', max_tries => 1)""")
    site.worker("--alone", **environ)
    assert site.outcomes()[0][0] == "done"

    site.run("asyncio.run(download())", **environ)
    for options, rate in (("-s 1x1 -pix_fmt gray -f rawvideo", RATE), (f"-ac 1 -ar {SAMPLE_RATE} -f u8", SAMPLE_RATE)):
        levels = ffmpeg(f"-i index.m3u8 {options}", site.folder)
        mark = next(n for n, level in enumerate(levels) if level > 180)
        assert (mark / rate, len(levels) / rate) == pytest.approx((MARK_S, LENGTH_S), abs=0.6)
