"""Turns an upload into three HLS renditions and a thumbnail, and announces them with a signed webhook."""

from dataclasses import dataclass

from encoding import Source, hls_argv, ladder, probe, thumbnail_argv

import rota

app = rota.App()


@dataclass
class Video:
    """A delivered video. `playlist` and `thumbnail` are keys in the object store."""

    playlist: str
    thumbnail: str
    duration_s: float
    sizes: list[tuple[int, int]]


@app.task(lease_s=60)
async def transcode(upload: str) -> Video:
    """Delivers the video at the key `upload`. A retry continues after the last finished step."""
    ctx = rota.current()
    source = await ctx.step("probe", inspect, upload)
    video = await ctx.step("encode", encode, upload, source, f"videos/{ctx.id}")
    # The order is judged when the session's block ends, so the announcement comes after it.
    await ctx.step("announce", announce, upload, video)
    return video


async def inspect(upload: str) -> Source:
    """Probes the upload on a runner."""
    async with rota.current().session("video.analyze.extract") as session:
        await session.stage("upload", source=upload)
        return await probe(session, "upload")


async def encode(upload: str, source: Source, folder: str) -> Video:
    """Encodes and publishes the renditions. Rota refuses them unless they are what `requested` orders."""
    ctx, sizes = rota.current(), ladder(source)
    width, height = sizes[0]
    requested = {"durationSec": source.duration_s, "width": width, "height": height}
    # The order does not cover the length of the sound. This gives it the order's tolerance.
    sound = rota.Media(audio_duration_s=source.duration_s, tolerance_s=max(1, source.duration_s * 0.02))
    async with ctx.session("video.compile", spec={"requested": requested}) as session:
        await session.stage("upload", source=upload)
        await session.ffmpeg(thumbnail_argv("upload", "out/thumbnail.jpg", size=sizes[1]))
        async for report in session.ffmpeg(hls_argv("upload", "out", source=source, sizes=sizes)):
            ctx.progress(report.fraction)
        files = await session.publish_set("out", to=folder, expect=sound if source.has_sound else None)
    return Video(files["master.m3u8"].key, files["thumbnail.jpg"].key, source.duration_s, sizes)


async def announce(upload: str, video: Video) -> None:
    """Emits the event. Workers sign it and deliver it to every target that subscribes to it."""
    await app.webhooks.emit("video.ready", {"upload": upload, "video": video})
