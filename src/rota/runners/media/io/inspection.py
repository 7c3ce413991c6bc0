"""Checks a local file against a `Media` expectation, with ffprobe in the sandbox.

Only an ffprobe that has run to its end judges a file. If it cannot start, crashes, is killed or exceeds a limit,
nothing is known about the file, and the caller gets an error instead of a verdict.
"""

import asyncio
import errno
import json
import math
import os
import random
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from rota.errors import ArgvNotAllowed, MediaError
from rota.formats.text import HeadTailBuffer
from rota.runners.argv import compile_argv
from rota.runners.failures import OpFailure
from rota.runners.media.duration import (
    ESTIMATE_WARNING,
    PACKET_ENTRIES,
    PacketTimes,
    is_mp4,
    is_stored,
    is_truncated,
)
from rota.runners.media.expectation import Media, mismatch, sound_mismatch
from rota.runners.media.film import Film, Interval, film_of
from rota.runners.media.io.mp4_boxes import ends_inside_a_box
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.session_folder import SessionFolder
from rota.runners.media.io.supervision import Tool
from rota.runners.media.refused_format import refused_format
from rota.runners.media.spot_checks import SPOT_ENTRIES, SPOT_S, lacks_key_frame, undecoded_stream
from rota.runners.media.tool_faults import is_crash, last_line, signal_of

PROBE_S: Final = 60.0
"""The timeout for reading a file's headers."""
KEY_INTERVAL_S: Final = 15.0
"""Longer than the usual distance between key frames."""
DECODE_S: Final = 600.0
"""The timeout of one spot check, which decodes from the previous key frame."""
TIMESTAMP_S: Final = 0.002
"""How much containers round a frame's time."""
READ_BYTES_PER_S: Final = 5_000_000
"""The slowest expected rate of listing a file's packets. It extends the timeout for that by the file's size."""
OUTPUT_BYTES_MAX: Final = 8 * 1024 * 1024
"""How much of ffprobe's stdout and stderr is kept. It is far more than `_ENTRIES` takes for ffprobe's 1,000 streams."""
ROOM_BYTES: Final = 1024 * 1024
"""The disk allowance for ffprobe, which is not expected to write anything."""

_ENTRIES: Final = (
    "error=code:format=format_name,start_time,duration:stream_disposition=attached_pic"
    ":stream=index,codec_type,codec_name,width,height,sample_aspect_ratio,time_base,start_time,duration"
    ":stream_side_data=rotation"
)
_LONG_ANALYSIS: Final = ("-analyzeduration", "3600000000", "-probesize", "100000000")
"""Makes ffprobe search an hour or 100 MB for the first frames, instead of a few seconds."""
_UNREADABLE: Final = (-errno.ENOENT, -errno.EACCES)
"""ffprobe's error codes for a file that it could not open."""


@dataclass(frozen=True, slots=True)
class Inspection:
    """What ffprobe has found in a file.

    Attributes:
        difference: The first property that differs from the expectation, if any.
        probed: ffprobe's description, with reliable durations if they were measured.
        film: The file's picture and sound, if they were measured and the file is complete.
        hole: What is missing between two of its segments.
    """

    difference: str | None
    probed: Mapping[str, Any]
    film: Film | None = None
    hole: Interval | None = None


async def find_mismatch(tools: ToolRunner, path: Path, expected: Media) -> str | None:
    """Describes the first property of a file that differs from the expectation, or returns None if all match."""
    return (await inspect(tools, path, expected)).difference


async def inspect(
    tools: ToolRunner,
    path: Path,
    expected: Media,
    *,
    timed: bool = False,
    spot_checks: int = 0,
    cuts: Sequence[int] = (),
) -> Inspection:
    """Probes a file and compares it with an expectation.

    Args:
        tools: Runs ffprobe.
        path: The file. ffprobe can read its whole folder.
        expected: The required properties.
        timed: Whether to measure the file, even if no duration is expected.
        spot_checks: At how many places to decode the file.
        cuts: The offsets at which segments start, if the file was joined from segments. Its header is then ignored.

    Raises:
        MediaError: ffprobe failed on this machine. The file may be valid, and the call can be repeated.
    """
    try:
        probed, is_estimate = await _probe(tools, path)
        if any(stream.get("width") == 0 for stream in probed.get("streams", ())):
            # MPEG-TS has no header with the size of a picture that starts late.
            probed, is_estimate = await _probe(tools, path, *_LONG_ANALYSIS)
        if not probed:
            return Inspection(mismatch(expected, probed), probed)
        has_partial_box = is_mp4(probed) and await asyncio.to_thread(ends_inside_a_box, path)
        film, packets = None, PacketTimes(probed, cuts)
        states_length = expected.duration_s is not None or expected.audio_duration_s is not None
        if timed or spot_checks or has_partial_box or states_length:
            stderr = await _measure(tools, path, packets)
            measured_s, stored = packets.duration_s(), is_stored(probed, warned=is_estimate)
            if has_partial_box or (stored and is_truncated(probed, measured_s, stderr)):
                return Inspection(f"it is truncated after {measured_s or 0:g} s", probed)
            if cuts or not stored:
                probed = packets.measured()
            film = film_of(probed, packets.gaps_s())
            if stored and not cuts and (extended := packets.extended()) != probed:
                film = replace(film_of(extended, packets.gaps_s()), reported=film)
                probed = extended if mismatch(expected, probed) else probed
        difference = mismatch(expected, probed) or (film and sound_mismatch(expected, film))
        if film is not None and expected.duration_s is not None:
            difference = difference or film.short_picture()
        difference = difference or await _find_damage(tools, path, probed, spot_checks)
        return Inspection(difference, probed, film, packets.hole())
    except ArgvNotAllowed as error:
        return Inspection(f"{mismatch(expected, {})}: {error.reason}", {})
    except OpFailure as failure:
        raise _unverified(failure.error.message) from None
    except OSError as error:
        raise _unverified(str(error)) from None


async def is_still(tools: ToolRunner, path: Path, interval: Interval) -> bool:
    """Returns whether `mpdecimate` drops all frames of an interval. Decoding stops at the first one that it keeps.

    Raises:
        MediaError: ffmpeg failed on this machine.
    """
    lead_s = min(interval.start_s, KEY_INTERVAL_S)
    start_s = lead_s - TIMESTAMP_S
    # One earlier frame proves that the picture can be decoded.
    graph = f"mpdecimate,select='eq(n,0)+gte(t,{start_s:.3f})'"
    argv = ["-ss", f"{interval.start_s - lead_s:.3f}"] if interval.start_s > lead_s else []
    argv += ["-t", f"{lead_s + interval.duration_s:.3f}", "-i", path.name, "-map", "0:V:0", "-vf", graph]
    argv += ["-fps_mode", "passthrough", "-enc_time_base", "1:1000", "-frames:v", "2", "-f", "framecrc", "-"]
    stdout = HeadTailBuffer(head_bytes=OUTPUT_BYTES_MAX, tail_bytes=0)
    try:
        exit_code, _ = await _run(tools, "ffmpeg", argv, path.parent, timeout_s=DECODE_S, stdout=stdout.write)
    except (OpFailure, OSError) as error:
        raise _unverified(str(error)) from None
    times_s = [int(line.split(b",")[2]) / 1000 for line in stdout.head.splitlines() if line.startswith(b"0,")]
    return exit_code == 0 and bool(times_s) and max(times_s) < start_s


async def _probe(tools: ToolRunner, path: Path, *analysis: str) -> tuple[Mapping[str, Any], bool]:
    """Returns ffprobe's description of a file, empty if it is not media, and whether it estimated the duration."""
    stdout = HeadTailBuffer(head_bytes=OUTPUT_BYTES_MAX, tail_bytes=0)
    options = ["-v", "warning", *analysis, "-show_entries", _ENTRIES, "-of", "json"]
    exit_code, stderr = await _ffprobe(tools, options, path, timeout_s=PROBE_S, stdout=stdout.write)
    probed = _parse(stdout.head)
    if exit_code != 0:
        # ffprobe opens its JSON before it opens the file.
        if not stdout.head.startswith(b"{") or probed.get("error", {}).get("code") in _UNREADABLE:
            raise _unverified(f"ffprobe failed with exit code {exit_code}. {last_line(stderr)}")
        if refused := refused_format(stderr.decode(errors="replace")):
            raise ArgvNotAllowed(path.name, f"its format, {refused[:40]}, is not allowed")
        return {}, False
    if "format" not in probed or "streams" not in probed:
        raise _unverified("ffprobe did not print a description of the file")
    return probed, ESTIMATE_WARNING in stderr


async def _measure(tools: ToolRunner, path: Path, packets: PacketTimes) -> bytes:
    """Feeds a file's packets to `packets`, and returns ffprobe's errors. The packets are read but not decoded."""
    timeout_s = PROBE_S + await asyncio.to_thread(os.path.getsize, path) / READ_BYTES_PER_S
    options = ["-v", "error", "-show_entries", PACKET_ENTRIES, "-of", "compact"]
    exit_code, stderr = await _ffprobe(tools, options, path, timeout_s=timeout_s, stdout=packets.feed)
    if exit_code != 0:
        # It has opened the same file before, and it ignores damaged packets.
        raise _unverified(f"ffprobe failed with exit code {exit_code}. {last_line(stderr)}")
    return stderr


async def _find_damage(tools: ToolRunner, path: Path, probed: Mapping[str, Any], spots: int) -> str | None:
    """Decodes a second in each of `spots` equal parts of a file, at places that a runner cannot predict."""
    first_s, duration_s = (float(probed["format"].get(name) or 0) for name in ("start_time", "duration"))
    spots = min(spots, math.ceil(duration_s / SPOT_S))
    for spot in range(spots):
        offset_s = max(0, duration_s - SPOT_S) * (spot + random.SystemRandom().random()) / spots
        start_s = max(0, first_s + offset_s)
        # Some formats cannot seek, or not to a key frame, and a damaged packet may lose that flag.
        for seek in (f"{start_s:.3f}", f"{max(0, start_s - KEY_INTERVAL_S):.3f}", ""):
            stdout = HeadTailBuffer(head_bytes=0, tail_bytes=OUTPUT_BYTES_MAX)
            interval = f"{seek}%{start_s + SPOT_S:.3f}"
            options = ["-v", "warning", "-read_intervals", interval, "-show_entries", SPOT_ENTRIES, "-of", "compact"]
            exit_code, stderr = await _ffprobe(tools, options, path, timeout_s=DECODE_S, stdout=stdout.write)
            listing = stdout.tail.decode(errors="replace")
            if exit_code == 0 and not lacks_key_frame(listing):
                break
        if exit_code != 0:
            raise _unverified(f"ffprobe failed with exit code {exit_code}. {last_line(stderr)}")
        if (index := undecoded_stream(listing, start_s)) is not None:
            if re.search(rb"Unsupported codec with id \d+ for input stream %d\b" % index, stderr):
                raise _unverified(f"it has no decoder for stream {index}, which spot_checks needs")
            return f"its stream {index} cannot be decoded at {offset_s:.1f} s"
    return None


async def _ffprobe(
    tools: ToolRunner, options: Sequence[str], path: Path, *, timeout_s: float, stdout: Callable[[bytes], object]
) -> tuple[int, bytes]:
    """Runs ffprobe on a file, and returns its exit code and the end of its stderr."""
    return await _run(tools, "ffprobe", [*options, path.name], path.parent, timeout_s=timeout_s, stdout=stdout)


async def _run(
    tools: ToolRunner,
    tool: Tool,
    argv: Sequence[str],
    folder: Path,
    *,
    timeout_s: float,
    stdout: Callable[[bytes], object],
) -> tuple[int, bytes]:
    compiled = await asyncio.to_thread(compile_argv, tool, argv, SessionFolder(folder))
    stderr = HeadTailBuffer(head_bytes=0, tail_bytes=OUTPUT_BYTES_MAX)
    result = await tools.run(
        tool,
        compiled.argv,
        folder=folder,
        timeout_s=timeout_s,
        bytes_left=lambda: ROOM_BYTES,
        stdout=stdout,
        stderr=stderr.write,
    )
    if is_crash(result.exit_code):
        raise _unverified(f"{tool} crashed with signal {signal_of(result.exit_code)}. {last_line(stderr.tail)}")
    return result.exit_code, stderr.tail


def _parse(output: bytes) -> Mapping[str, Any]:
    try:
        parsed = json.loads(output)
    except ValueError, RecursionError:
        return {}
    return parsed if isinstance(parsed, dict) else {}


def _unverified(reason: str) -> MediaError:
    return MediaError(
        f"The output could not be verified, because ffprobe failed on this machine: {reason.rstrip('. ')}. "
        "The output was neither delivered nor rejected. Try again."
    )
