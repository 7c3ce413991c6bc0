"""The two checks at the end of the pipeline demo: no finished step ran again, and the video is complete."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from rota.demo.ffmpeg_run import run_tool
from rota.demo.files import path_from_json
from rota.demo.inputs import ffprobe_argv
from rota.demo.media import WHOLE_TIMEOUT_S
from rota.demo.pipeline.evidence import Call, tally
from rota.demo.pipeline.video import PARTS, Video
from rota.demo.probing import probe
from rota.io import terminal
from rota.model.ids import JobId
from rota.queue.steps import Step, StepType
from rota.runners.media.io.tools import Tools

DURATION_TOLERANCE_S: Final = 1.0
FRAMES_SHARE_MIN: Final = 0.95
"""A cut loses the frames that refer across it (an open GOP). ffmpeg may add frames to make their rate constant."""
FRAMES_LOST_MAX: Final = 4 * (PARTS - 1)
"""The frames that the cuts may lose even in a short video, where they are a large share."""


def check_steps(steps: Mapping[JobId, Sequence[Step]], names: Mapping[JobId, str], log: Sequence[Call]) -> bool:
    """Prints how often each step's function was called. Returns whether no finished step ran again."""
    tallies = {
        (job_id, step.name): tally(job_id, step, log)
        for job_id, stored in steps.items()
        for step in stored
        if step.type is StepType.STEP
    }
    rows = [
        (names[job_id], name, ", ".join(call.worker for call in one.calls), str(one.unfinished), str(one.repeated))
        for (job_id, name), one in sorted(tallies.items(), key=lambda item: log.index(item[1].calls[0]))
    ]
    counts = ("interrupted", "after it finished")
    terminal.print_table(("job", "step", "called in", *counts), rows, right=counts)
    repeated = sum(one.repeated for one in tallies.values())
    verdict = f"ERROR: finished steps ran again {repeated} times." if repeated else "No finished step ran again."
    terminal.write(f"\n{verdict}\n")
    return not repeated


async def check_video(path: Path, source: Video, tools: Tools) -> bool:
    """Prints what ffprobe finds in the published video. Returns whether that matches the source."""
    info = await probe(path, tools=tools)
    frames = await _count_frames(path, info["video_index"] or 0, tools)
    source_frames = await _count_frames(path_from_json(source.path), source.stream, tools)
    duration_s = info["duration_s"] or 0.0
    terminal.write(
        f"ffprobe: {' and '.join(info['codecs'])}, {info['width']}×{info['height']}, {frames:,} frames in "
        f"{duration_s:.1f} s. The source has {source_frames:,} frames in {source.duration_s:.1f} s.\n"
    )
    matches = (
        frames >= min(FRAMES_SHARE_MIN * source_frames, source_frames - FRAMES_LOST_MAX)
        and abs(duration_s - source.duration_s) <= DURATION_TOLERANCE_S
        and (info["width"], info["height"]) == (source.width, source.height)
        and (info["audio_index"] is None) == (source.audio_stream is None)
    )
    if not matches:
        terminal.write("ERROR: the video does not match its source, which may be truncated or damaged.\n")
    elif frames != source_frames:
        terminal.write("The counts differ because this file's frames cannot be cut exactly without decoding them.\n")
    return matches


async def _count_frames(path: Path, stream: int, tools: Tools) -> int:
    show = ("-select_streams", str(stream), "-count_frames", "-show_entries", "stream=nb_read_frames")
    done = await run_tool(ffprobe_argv(tools, path, *show), timeout_s=WHOLE_TIMEOUT_S)
    return int(msgspec.json.decode(done.stdout)["streams"][0].get("nb_read_frames", 0))
