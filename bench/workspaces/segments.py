"""The workload `segments`: publishing an HLS film as one set, beside a plain parallel upload and copy of its files."""

import asyncio
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from uuid import uuid4

import aiohttp

from bench.report import NotMeasured, Sample
from bench.workspaces import bare
from bench.workspaces.deployment import Deployment
from bench.workspaces.workloads import compare, seconds
from rota.objects.store import ObjectStore
from rota.runners.agent.io.sessions.batch_publish import UPLOADS_MAX
from rota.runners.media.io.tools import find_tools

SEGMENT_S: Final = 2
WIDTH: Final = 640
HEIGHT: Final = 360


async def measure(deployment: Deployment, count: int, times: int) -> list[Sample]:
    """Measures `publish_set` of a playlist with `count` segments, which Rota also verifies against the order."""
    spec = {"requested": {"durationSec": count * SEGMENT_S, "width": WIDTH, "height": HEIGHT}}
    with tempfile.TemporaryDirectory(dir=deployment.folder) as scratch:
        files = await _make_film(Path(scratch), count)
        async with (
            deployment.runner(),
            deployment.app.workspace(spec=spec, journal_commands=False) as workspace,
            aiohttp.ClientSession() as http,
        ):
            await workspace.write_folder("hls", source=files[0].parent)
            return await compare(
                "segments",
                times,
                lambda: seconds(workspace.publish_set("hls", to=f"films/{uuid4()}")),
                lambda: seconds(_upload_and_copy(http, deployment.objects, files)),
            )


async def _make_film(folder: Path, count: int) -> list[Path]:
    """Encodes one segment of about 250 kB, and repeats it."""
    clip, film = folder / "clip.mp4", folder / "hls"
    film.mkdir()
    await _ffmpeg(
        "-f",
        "lavfi",
        "-i",
        f"testsrc2=size={WIDTH}x{HEIGHT}:rate=25:duration={SEGMENT_S}",
        "-c:v",
        "libx264",
        "-preset",
        "ultrafast",
        "-b:v",
        "1M",
        str(clip),
    )
    await _ffmpeg(
        "-stream_loop",
        str(count - 1),
        "-i",
        str(clip),
        "-c",
        "copy",
        "-hls_time",
        str(SEGMENT_S),
        "-hls_playlist_type",
        "vod",
        str(film / "index.m3u8"),
    )
    files = sorted(film.iterdir())
    assert len(files) == count + 1, "each repetition is one segment"
    return files


async def _ffmpeg(*args: str) -> None:
    process = await asyncio.create_subprocess_exec(find_tools().ffmpeg, "-nostdin", "-v", "error", *args)
    if await process.wait() != 0:
        raise NotMeasured("ffmpeg could not make the segments. It needs libx264.")


async def _upload_and_copy(http: aiohttp.ClientSession, objects: ObjectStore, files: list[Path]) -> None:
    folder = f"bare/{uuid4()}"

    async def work(pending: Iterator[Path]) -> None:
        for file in pending:
            staged = f"{folder}/staged/{file.name}"
            await bare.put(http, await objects.mint_put(staged), file.read_bytes())
            await objects.copy(staged, f"{folder}/{file.name}")

    pending = iter(files)
    await asyncio.gather(*(work(pending) for _ in range(UPLOADS_MAX)))
