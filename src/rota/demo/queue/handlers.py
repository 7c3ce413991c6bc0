"""The queue demo's application: five kinds of job on media files, written as a user would write them."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from rota.app import App
from rota.demo import media, probing
from rota.demo.ffmpeg_run import OnProgress, ToolFault
from rota.demo.files import path_from_json
from rota.errors import MediaError
from rota.queue.outcomes import Fail
from rota.queue.retry import Fixed
from rota.runners.media.io.tools import Tools
from rota.settings import Settings
from rota.worker.io.execution.ctx.context import Context

KINDS: Final = ("probe", "contact_sheet", "loudness", "transcode", "waveform")
SUFFIXES: Final = {"contact_sheet": ".jpg", "transcode": ".mp4", "waveform": ".png"}


@dataclass(frozen=True, slots=True)
class MediaJob:
    """The payload of every kind: the input file, and the output path (empty if the job writes no file)."""

    source: str
    out: str = ""

    @property
    def path(self) -> Path:
        """The input file."""
        return path_from_json(self.source)


def make_app(settings: Settings, *, tools: Tools) -> App:
    """Builds the application with its handlers."""
    app = App(settings=settings)

    def register(kind: str, work: Callable[[MediaJob, OnProgress], Awaitable[Any]]) -> None:
        async def handler(ctx: Context, job: MediaJob) -> Any:
            async def report(fraction: float) -> None:
                ctx.progress(fraction)

            try:
                return await work(job, report)
            except ToolFault:
                raise
            except MediaError as error:
                # A retry would not make the file readable.
                return Fail(str(error))

        app.job(kind, limit=1, heartbeat_s=1.0, retry=Fixed(1.0))(handler)

    register("probe", lambda job, report: probing.probe(job.path, tools=tools, progress=report))
    register("contact_sheet", lambda job, report: media.contact_sheet(job.path, job.out, tools=tools, progress=report))
    register("loudness", lambda job, report: media.loudness(job.path, tools=tools, progress=report))
    register("transcode", lambda job, report: media.transcode(job.path, job.out, tools=tools, progress=report))
    register("waveform", lambda job, report: media.waveform(job.path, job.out, tools=tools, progress=report))
    return app


def result_name(source: Path, *, number: int, kind: str) -> str:
    """Returns the output file name for a kind and the input with this number, or "" if the kind writes no file."""
    if kind not in SUFFIXES:
        return ""
    stem = "".join(char if char.isalnum() or char in "-_ " else "_" for char in source.stem)[:60].strip() or "file"
    return f"{number:02} {stem} {kind.replace('_', '-')}{SUFFIXES[kind]}"
