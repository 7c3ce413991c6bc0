"""The slots demo's application, and the services of its exec servers.

A user is waiting for each preview, while conversions are background work. They share the same slots, and previews have
the higher priority.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Literal

from rota.app import App
from rota.demo.files import path_from_json, path_to_json, printable_path, publish, writing
from rota.demo.media import pick_video_encoder
from rota.demo.probing import probe
from rota.errors import MediaError
from rota.queue.retry import Fixed
from rota.runners.argv.tables.formats import PROBED
from rota.runners.media.io.tools import Tools, ffmpeg_argv
from rota.settings import Settings
from rota.worker.io.execution.ctx.context import Context

PREVIEW: Final = "preview"
CONVERSION: Final = "conversion"
PREVIEW_PRIORITY: Final = 100
HEIGHTS: Final = (240, 360, 480)
SLOTS: Final = 1
"""The number of slots on each exec server."""
# The input arrives on a pipe, and not every format can be read from one, so the command saves it to a file first.
SAVE_INPUT: Final = ("sh", "-c", 'cat >in && exec "$0" "$@"')
PHOTO_SCALE: Final = "scale=4096:{height}:force_original_aspect_ratio=decrease,format=yuvj420p"
WAVES: Final = "apad=whole_len=640,showwavespic=s=640x120:colors=white,format=yuvj420p"
INPUT: Final = ("-protocol_whitelist", "file", "-format_whitelist", PROBED, "-i", "file:in")

MediaType = Literal["video", "audio", "photo"]
_CONVERSIONS: Final = {"video": ("film", ".mp4"), "audio": ("sound", ".aac"), "photo": ("photo", ".jpg")}
_PREVIEWS: Final[Mapping[MediaType, tuple[str, dict[str, int]]]] = {
    "video": ("thumbnail", {}),
    "audio": ("waveform", {}),
    "photo": ("photo", {"height": 180}),
}


async def exec_toml(tools: Tools, *, scratch: Path) -> str:
    """Returns the exec.toml of the demo's exec servers."""
    encoder, options = await pick_video_encoder(tools)

    def ffmpeg(*args: str) -> str:
        line = [*INPUT, *args, "-protocol_whitelist", "pipe", "pipe:1"]
        return json.dumps([*SAVE_INPUT, *ffmpeg_argv(tools, line, report_progress=False)], ensure_ascii=False)

    video_options = (
        "-c:v",
        encoder,
        *options,
        "-pix_fmt",
        "yuv420p",
        "-c:a",
        "aac",
        "-movflags",
        "frag_keyframe+empty_moov",
    )
    services = {
        "thumbnail": (ffmpeg("-vf", "thumbnail=50,scale=320:-2", "-frames:v", "1", "-f", "mjpeg"), ""),
        "waveform": (ffmpeg("-filter_complex", WAVES, "-frames:v", "1", "-f", "mjpeg"), ""),
        "film": (ffmpeg("-vf", "scale=-2:{height}", *video_options, "-f", "mp4"), 'height = "int 64..2160"'),
        "photo": (ffmpeg("-vf", PHOTO_SCALE, "-frames:v", "1", "-f", "mjpeg"), 'height = "int 64..2160"'),
        "sound": (ffmpeg("-vn", "-c:a", "aac", "-b:a", "{rate}k", "-f", "adts"), 'rate = "int 32..320"'),
    }
    text = f"[server]\nscratch = {_quoted(scratch)}\ndrain_s = 2\n[waitgroups.media]\nprocesses = {SLOTS}\n"
    for name, (command, args) in services.items():
        text += (
            f'[services.{name}]\nwaitgroup = "media"\ntimeout_s = 1800\ncommand = {command}\nargs = {{ {args} }}\n'
            'env = { PATH = "/usr/local/bin:/usr/bin:/bin" }\n'
        )
    return text


def _quoted(value: object) -> str:
    return json.dumps(str(value), ensure_ascii=False)


@dataclass(frozen=True, slots=True)
class Work:
    """The payload of a job: its input and output paths, and the service and arguments that convert one to the other."""

    source: str
    out: str
    service: str
    args: dict[str, int]


def make_app(settings: Settings) -> App:
    """Builds the application with its handlers."""
    app = App(settings=settings)

    async def make(ctx: Context, work: Work) -> Any:
        size_bytes = 0
        with writing(work.out) as part:
            async with ctx.exec(work.service, work.args, stdin=path_from_json(work.source)) as run:
                with part.open("wb") as file:
                    async for chunk in run.stdout:
                        file.write(chunk)
                        size_bytes += len(chunk)
            await publish(part, work.out)
        return {"size_bytes": size_bytes, "ran_s": None if run.receipt is None else round(run.receipt.duration_s, 3)}

    for kind, services in ((PREVIEW, ("thumbnail", "waveform", "photo")), (CONVERSION, ("film", "sound", "photo"))):
        app.job(kind, exec=services, heartbeat_s=1.0, max_tries=5, retry=Fixed(0.5))(make)
    return app


@dataclass(frozen=True, slots=True)
class Planned:
    """One job of the demo, with a label for display."""

    kind: str
    work: Work
    label: str


def plan(sources: Mapping[Path, MediaType], results: Path, *, conversions: int) -> tuple[list[Planned], list[Planned]]:
    """Returns the conversion jobs and the preview jobs for a set of files.

    Args:
        sources: The input files, and the type of each.
        results: The folder for the outputs.
        conversions: The minimum number of conversions. Every file gets the same number.
    """
    if not sources:
        raise MediaError("There are no files to process.")
    rounds = max(len(HEIGHTS), -(-conversions // len(sources)))
    background, previews = [], []
    for round_number in range(rounds):
        height = HEIGHTS[round_number % len(HEIGHTS)]
        for number, (source, media_type) in enumerate(sources.items(), start=1):
            service, suffix = _CONVERSIONS[media_type]
            args = {"rate": height // 5} if media_type == "audio" else {"height": height}
            out = results / f"{number:02} {round_number + 1} {height}{suffix}"
            label = f"{printable_path(source.name)} {height}{'' if media_type == 'audio' else 'p'}"
            background.append(Planned(CONVERSION, Work(path_to_json(source), str(out), service, args), label))
    for number, (source, media_type) in enumerate(sources.items(), start=1):
        service, args = _PREVIEWS[media_type]
        work = Work(path_to_json(source), str(results / f"{number:02} preview.jpg"), service, args)
        previews.append(Planned(PREVIEW, work, printable_path(source.name)))
    return background, previews


async def type_of(source: Path, tools: Tools) -> MediaType:
    """Returns whether a file is a video, audio or a photo. Cover art does not make audio a video.

    Raises:
        MediaError: It is not a media file.
    """
    info = await probe(source, tools=tools)
    if info["still"]:
        return "photo"
    return "audio" if info["width"] is None else "video"
