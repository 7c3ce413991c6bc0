"""Makes uploads and renditions with real ffmpeg, and plays what was delivered."""

import asyncio
import functools
import json
import subprocess

import rota
from rota.runners.media.io.tools import find_tools
from tests.integration.runners.local_apps import COMPILE
from tests.postgres_servers import unavailable

SECONDS = 8
FAST = "-c:v libx264 -preset ultrafast -pix_fmt yuv420p -force_key_frames expr:gte(t,n_forced*2) -c:a aac"
HLS = "-f hls -hls_time 2 -hls_playlist_type vod"


def order(width=128, height=72, seconds=SECONDS):
    return {"requested": {"durationSec": seconds, "width": width, "height": height}}


def picture(seconds=SECONDS, size="128x72"):
    return f"-f lavfi -i testsrc=duration={seconds}:size={size}:rate=5"


def sound(seconds=SECONDS):
    return f"-f lavfi -i sine=duration={seconds}:sample_rate=8000"


def session_of(app, spec=None, **options):
    return app.session(COMPILE, spec=order() if spec is None else spec, **options)


async def encode(session, command):
    await session.ffmpeg(["-y", *command.split()])


async def ladder(session, folder="hls", lengths=(SECONDS, SECONDS), options=""):
    """Encodes a large and a small HLS rendition with a master playlist."""
    inputs = " ".join(picture(length, size) for length, size in zip(lengths, ("128x72", "64x36"), strict=True))
    await session.ffmpeg(
        [
            "-y",
            *f"{inputs} -map 0 -map 1 {FAST} -b:v 50k {HLS} {options} -master_pl_name master.m3u8".split(),
            "-var_stream_map",
            "v:0 v:1",
            f"{folder}/%v/index.m3u8",
        ]
    )


async def files_in(session, folder):
    return [entry.path for entry in await session.list(folder) if entry.kind == "file"]


async def publish_each(session, folder, to):
    """Publishes the playlists before their segments."""
    for path in sorted(await files_in(session, folder), key=lambda path: not path.endswith((".m3u8", ".mpd"))):
        await session.publish(path, to=f"{to}/{path.removeprefix(folder + '/')}")


async def publish_set(session, folder, to):
    await session.publish_set(folder, to=to)


async def keys_of(app, prefix=""):
    return [found.key for found in await app.objects.list(prefix)]


async def ffmpeg_here(folder, command):
    argv = [find_tools().ffmpeg, "-v", "error", "-y", *command.split()]
    await asyncio.to_thread(subprocess.run, argv, cwd=folder, check=True)


def held_upright(film):
    """Returns an MP4 file whose first track is shown turned by a quarter, as a phone stores it."""
    matrix = film.index(b"tkhd", film.rindex(b"moov")) + 44
    turned = b"".join((n << 16).to_bytes(4, signed=True) for n in (0, 1, 0, -1, 0))
    return film[:matrix] + turned + film[matrix + 20 :]


@functools.cache
def _plays_dash(ffprobe):
    return b" dash " in subprocess.check_output([ffprobe, "-v", "error", "-demuxers"])


async def play(app, key, folder):
    """Decodes a delivered playlist as a player would. Returns the number of frames of each picture, by its width."""
    if key.endswith(".mpd") and not await asyncio.to_thread(_plays_dash, find_tools().ffprobe):
        unavailable("ffmpeg", "this ffprobe cannot play DASH")
    for found in await app.objects.list(key.rpartition("/")[0] + "/"):
        (folder / found.key).parent.mkdir(parents=True, exist_ok=True)
        (folder / found.key).write_bytes(await app.objects.read(found.key))
    entries = ["-count_frames", "-select_streams", "v", "-show_entries", "stream=width,nb_read_frames", "-of", "json"]
    argv = [find_tools().ffprobe, "-v", "error", *entries, folder / key]
    output = await asyncio.to_thread(subprocess.check_output, argv, timeout=60)
    return {stream["width"]: int(stream["nb_read_frames"]) for stream in json.loads(output)["streams"]}


async def refusal_of(block):
    """Awaits a block, and returns why it was refused, or None."""
    try:
        await block
    except rota.VerificationFailed as error:
        return str(error)
    return None
