"""The ffmpeg work of the pipeline demo. Each method of `Editor` is the function of one step.

A step's result is small, such as the name of a file in the folder that all workers share. A step that is interrupted
runs again, so each one replaces its output and leaves its input alone.
"""

import csv
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Self

from rota.demo import files
from rota.demo.ffmpeg_run import OnProgress, run_tool
from rota.demo.inputs import input_args
from rota.demo.media import WHOLE_TIMEOUT_S, fit_720, pick_video_encoder
from rota.demo.probing import probe
from rota.errors import MediaError
from rota.runners.media.io.tools import Tools, ffmpeg_argv, file_url, output_args

PARTS: Final = 4
"""A video is cut only at keyframes, so it can have fewer parts."""
WORK: Final = "work"
"""The subfolder for everything but the published video."""
PUBLISHED: Final = "video.mp4"


@dataclass(frozen=True, slots=True)
class Video:
    """The source video. `width` and `height` are the size to encode it in."""

    path: str
    container: str
    stream: int
    audio_stream: int | None
    duration_s: float
    width: int
    height: int

    @classmethod
    async def of(cls, path: Path, tools: Tools) -> Self:
        """Probes a file. Raises `MediaError` if it is not a video."""
        info = await probe(path, tools=tools)
        stream, duration_s, width, height = info["video_index"], info["duration_s"], info["width"], info["height"]
        if stream is None or not duration_s or not width or not height:
            raise MediaError(
                f"{files.printable_path(path)} is not a video with a known length. Pass another file, or none to use a "
                "generated sample."
            )
        size = fit_720(width, height)
        return cls(files.path_to_json(path), info["container"], stream, info["audio_index"], duration_s, *size)


@dataclass(frozen=True, slots=True)
class Part:
    """A piece of the video without sound. `name` is its file in the work folder."""

    name: str
    duration_s: float
    width: int
    height: int


@dataclass(frozen=True, slots=True)
class Editor:
    """Runs ffmpeg on the files of one folder.

    Attributes:
        on_start: Called whenever a step's function starts. It returns the callback for that step's progress.
    """

    folder: Path
    tools: Tools
    on_start: Callable[[], OnProgress | None] = lambda: None

    async def split(self, source: Video) -> list[Part]:
        """Cuts the video stream into parts, without encoding it."""
        progress = self.on_start()
        work = self.folder / WORK
        muxer = "mov" if source.container == "mov" else "matroska"  # Only the first keeps a phone's rotation.
        cuts = [f"{source.duration_s * n / PARTS:.3f}" for n in range(1, PARTS)]
        args = [
            "-fflags", "+genpts",  # AVI and MPEG files lack some presentation times, which Matroska needs.
            *input_args(files.path_from_json(source.path)),
            "-map", f"0:{source.stream}",
            "-c", "copy",
            "-f", "segment",
            "-segment_format", muxer,
            "-segment_times", ",".join(cuts),
            "-segment_time_delta", "0.1",
            "-reset_timestamps", "1",
            "-segment_start_number", "1",
            "-segment_list", file_url(work / "parts.csv"),
            file_url(work).replace("%", "%%") + "/part-%d",
        ]  # fmt: skip
        await self._ffmpeg(args, source.duration_s, progress)
        rows = csv.reader((work / "parts.csv").read_text(encoding="utf-8").splitlines())
        return [Part(name, float(end) - float(start), source.width, source.height) for name, start, end in rows]

    async def encode(self, part: Part) -> Part:
        """Encodes one part."""
        progress = self.on_start()
        encoder, options = await pick_video_encoder(self.tools)
        scale = f"scale={part.width}:{part.height},setsar=1,format=yuv420p"
        args = [*input_args(self.folder / WORK / part.name), "-vf", scale, "-c:v", encoder, *options]
        encoded = replace(part, name=f"{part.name}.mp4")
        await self._write(f"{WORK}/{encoded.name}", args, part.duration_s, progress)
        return encoded

    async def concat(self, parts: Sequence[Part], source: Video) -> str:
        """Joins the encoded parts, and adds the source's sound, which would click at the cuts. Returns the file."""
        progress = self.on_start()
        listing, draft = self.folder / WORK / "concat.txt", f"{WORK}/draft.mp4"
        listing.write_text("".join(f"file {part.name}\n" for part in parts), encoding="utf-8")
        args = ["-f", "concat", "-i", file_url(listing), *input_args(files.path_from_json(source.path)), "-map", "0:v"]
        if source.audio_stream is not None:
            args += ["-map", f"1:{source.audio_stream}", "-c:a", "aac", "-ac", "2"]
        await self._write(draft, [*args, "-c:v", "copy"], source.duration_s, progress)
        return draft

    async def publish(self, draft: str, approved_by: str) -> str:
        """Copies the draft into a file for the web, with a note of the approval. Returns the file."""
        progress = self.on_start()
        note = f"comment=Approved by {approved_by}"
        args = [*input_args(self.folder / draft), "-c", "copy", "-metadata", note, "-movflags", "+faststart"]
        await self._write(PUBLISHED, args, None, progress)
        return PUBLISHED

    async def _write(self, name: str, args: list[str], duration_s: float | None, progress: OnProgress | None) -> None:
        with files.writing(self.folder / name) as temporary:
            await self._ffmpeg([*args, *output_args(temporary, muxer="mp4")], duration_s, progress)
            await files.publish(temporary, self.folder / name)

    async def _ffmpeg(self, args: list[str], duration_s: float | None, progress: OnProgress | None) -> None:
        argv = ffmpeg_argv(self.tools, args)
        await run_tool(argv, timeout_s=WHOLE_TIMEOUT_S, on_progress=progress, duration_s=duration_s)
