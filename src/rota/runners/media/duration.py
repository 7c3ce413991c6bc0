"""Decides whether the duration that ffprobe reports can be trusted, and measures a file's duration from its packets.

ffprobe reports a duration for almost any file. If the file does not store one, it is extrapolated from the bit rate of
the first packets, and can be wrong by any factor.
"""

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import Any, Final

from rota.runners.media.film import Interval, seconds, span_s

ESTIMATE_WARNING: Final = b"Estimating duration from bitrate"
PACKET_ENTRIES: Final = "packet=stream_index,pts,dts,duration,pos,flags"
"""The value of ffprobe's `-show_entries` that `PacketTimes` needs."""
LINE_BYTES_MAX: Final = 4096
RESTART_S: Final = 0.5
"""A decoding time that goes back by more than this starts another part of a concatenated file."""

HOLE_S: Final = 0.5
"""A longer pause between two segments, in streams that have no such pause elsewhere, means that packets are missing."""

SHORTFALL_S: Final = 0.25
"""The packets of an audio file may last this much less than its header says, before it counts as truncated."""

_PARTIAL_FILE: Final = b": partial file"
"""The end of ffprobe's error for a packet that is in the index of an MP4 file but not in the file."""
_STORES_DURATION: Final = frozenset({"aiff", "ape", "caf", "flac", "gif", "mov", "mp3", "tta", "wav", "wv"})
"""The formats for which ffprobe reads the exact duration from the file, or else warns that it is an estimate.

The headers of other formats hold a guess or a placeholder if the file was written as a stream. For example, ffmpeg puts
the value of `-t` into such a Matroska file, however short the input is.
"""
_JOINABLE: Final = frozenset({"mpeg", "mpegts", "ogg"})
"""The formats whose files can be concatenated. The timestamps then start again in the middle."""
_TIMED_TYPES: Final = frozenset({"video", "audio", "subtitle"})


def is_stored(probed: Mapping[str, Any], *, warned: bool) -> bool:
    """Returns whether the duration in ffprobe's output is one that the file stores.

    Args:
        probed: ffprobe's JSON output, with `format`.
        warned: Whether ffprobe logged `ESTIMATE_WARNING`.
    """
    stated_s = float(probed["format"].get("duration", 0))
    return not warned and stated_s > 0 and _format_name(probed) in _STORES_DURATION


def is_mp4(probed: Mapping[str, Any]) -> bool:
    """Returns whether ffprobe's JSON output describes an MP4 or QuickTime file."""
    return _format_name(probed) == "mov"


def is_truncated(probed: Mapping[str, Any], measured_s: float | None, stderr: bytes) -> bool:
    """Returns whether a file that stores its duration ends before its last packet.

    Args:
        probed: ffprobe's JSON output, with `format`.
        measured_s: The duration of the packets.
        stderr: The errors that ffprobe logged while it listed them.
    """
    # The packets of a video do not always show how long its last frame lasts.
    match _format_name(probed):
        case "mov":
            return _PARTIAL_FILE in stderr
        case "gif":
            return False  # ffprobe has added up the frames that exist
        case _:
            return (measured_s or 0.0) < float(probed["format"]["duration"]) - SHORTFALL_S


@dataclass(slots=True)
class _Stream:
    """The packets of one stream so far. Times are in ticks of `tick_s` seconds.

    Attributes:
        tick_s: The stream's time base.
        joinable: Whether a timestamp that goes back starts another part, which plays after the earlier ones.
        is_mp4: Whether a packet's duration is the time until the next is decoded, and not how long it is shown.
        first: The earliest presentation time.
        last: The latest presentation time that no edit list hides.
        end: The time at which the latest packet ends.
        guessed_end: The end of the previous packet, even if it has no duration.
        previous: The decoding time of the previous packet.
        step: The duration of the previous packet.
        offset: What is added to the timestamps of the current part.
        segment: The number of the segment that holds the previous packet.
        gap: The longest time between two packets of one segment.
        pause: The longest time between the packets of two segments.
        pause_start: The time at which that pause starts.
    """

    tick_s: float
    joinable: bool
    is_mp4: bool
    first: float = inf
    last: float = -inf
    end: float = -inf
    guessed_end: float = -inf
    previous: float | None = None
    step: float = 0
    offset: float = 0
    segment: int = 0
    gap: float = 0
    pause: float = 0
    pause_start: float = 0

    @property
    def start_s(self) -> float:
        return self.first * self.tick_s

    @property
    def end_s(self) -> float:
        if self.is_mp4:
            return (max(self.first, self.last) + self.step) * self.tick_s
        return max(self.end, self.guessed_end) * self.tick_s

    def add(self, pts: int | None, dts: int | None, duration: int | None, segment: int, *, is_hidden: bool) -> None:
        if self.previous is not None and (pts, dts, duration) == (None, None, None):
            # MPEG-TS has one timestamp for several audio frames. ffprobe derives the others only if the stream starts
            # early enough for it to find the sample rate.
            return
        expected = 0 if self.previous is None else self.previous + self.step
        if self.joinable and dts is not None and self.previous is not None:
            went_back_s = (self.previous - dts - self.offset) * self.tick_s
            if went_back_s > RESTART_S:
                self.offset = expected - dts
        # The packets of raw video have no timestamps.
        decoded = expected if dts is None else dts + self.offset
        start = decoded if pts is None else pts + self.offset
        if duration is not None and duration > 0:
            self.step = duration
        elif self.previous is not None:
            # FLV and ASF store no durations, so a frame is taken to last as long as the one before it.
            self.step = max(0, decoded - self.previous)
        if self.previous is not None and segment == self.segment:
            self.gap = max(self.gap, decoded - self.previous)
        elif self.previous is not None and decoded - self.previous > self.pause:
            self.pause, self.pause_start = decoded - self.previous, self.previous
        self.previous, self.segment = decoded, segment
        self.first = min(self.first, start)
        self.last = self.last if is_hidden else max(self.last, start)
        self.end = max(self.end, start + max(0, duration or 0))
        self.guessed_end = start + self.step


class PacketTimes:
    """Measures a duration from the packet list that ffprobe prints with `-of compact`, in constant memory.

    Args:
        probed: ffprobe's JSON output for the same file, with `streams`.
        cuts: The offsets at which segments start, if the file was joined from segments.
    """

    def __init__(self, probed: Mapping[str, Any], cuts: Sequence[int] = ()) -> None:
        self._probed = probed
        self._cuts = cuts
        self._rest = b""
        self._streams: dict[bytes, _Stream] = {}
        joinable = _format_name(probed) in _JOINABLE
        for stream in probed["streams"]:
            numerator, _, denominator = stream.get("time_base", "0/0").partition("/")
            is_cover = stream.get("disposition", {}).get("attached_pic")
            if int(denominator) and stream.get("codec_type") in _TIMED_TYPES and not is_cover:
                tick_s = int(numerator) / int(denominator)
                self._streams[b"%d" % stream["index"]] = _Stream(tick_s, joinable, is_mp4(probed))

    def feed(self, chunk: bytes) -> None:
        """Consumes the next chunk, which may end in the middle of a line."""
        *lines, rest = (self._rest + chunk).split(b"\n")
        self._rest = rest[:LINE_BYTES_MAX]
        for line in lines:
            fields = dict(field.partition(b"=")[::2] for field in line.split(b"|"))
            if (stream := self._streams.get(fields.get(b"stream_index", b""))) is not None:
                pts, dts, duration, at = (_ticks(fields.get(name)) for name in (b"pts", b"dts", b"duration", b"pos"))
                segment = stream.segment if at is None else bisect_right(self._cuts, at)
                stream.add(pts, dts, duration, segment, is_hidden=b"D" in fields.get(b"flags", b""))

    def duration_s(self) -> float | None:
        """Returns the time from the start of the first packet to the end of the last, or None if it is unknown."""
        streams = self._with_packets().values()
        first_s = min((stream.start_s for stream in streams), default=0.0)
        end_s = max((stream.end_s for stream in streams), default=0.0)
        return end_s - first_s if end_s > first_s else None

    def measured(self) -> dict[str, Any]:
        """Returns ffprobe's output with the measured times in place of the reported ones."""
        found, duration_s = self._with_packets(), self.duration_s()
        first_s = min((stream.start_s for stream in found.values()), default=0.0)

        def times(index: int) -> dict[str, float | None]:
            if (stream := found.get(index)) is None:
                return {"start_time": first_s, "duration": duration_s and 0.0}
            return {"start_time": stream.start_s, "duration": stream.end_s - stream.start_s}

        streams = [{**stream, **times(stream["index"])} for stream in self._probed["streams"]]
        return {"format": {**self._probed["format"], "duration": duration_s}, "streams": streams}

    def extended(self) -> Mapping[str, Any]:
        """Returns ffprobe's output, with each picture extended to its last frame.

        ffprobe adds up the decoding times of an MP4 file. With B-frames, that leaves out the last pauses of a variable
        frame rate.
        """
        found, streams = self._with_packets(), [dict(stream) for stream in self._probed["streams"]]
        for stream in streams:
            if stream.get("codec_type") == "video" and (packets := found.get(stream["index"])):
                start_s = seconds(stream.get("start_time")) or 0.0
                if packets.last * packets.tick_s - start_s > (seconds(stream.get("duration")) or inf):
                    stream["duration"] = packets.end_s - start_s
        if streams == self._probed["streams"]:
            return self._probed
        return {"format": {**self._probed["format"], "duration": span_s(streams)}, "streams": streams}

    def gaps_s(self) -> dict[int, float]:
        """Returns the longest time between two packets of each stream, by its index."""
        return {index: max(one.gap, one.pause) * one.tick_s for index, one in self._with_packets().items()}

    def hole(self) -> Interval | None:
        """Returns the time that all streams lack between two segments, unless they only pause as they do elsewhere."""
        streams = self._with_packets().values()
        if not streams or not all(0 < 2 * one.gap < one.pause for one in streams):
            return None
        stream = min(streams, key=lambda one: one.pause * one.tick_s)
        hole = Interval(stream.pause_start * stream.tick_s - stream.start_s, stream.pause * stream.tick_s)
        return hole if hole.duration_s > HOLE_S else None

    def _with_packets(self) -> dict[int, _Stream]:
        return {int(index): stream for index, stream in self._streams.items() if stream.previous is not None}


def _format_name(probed: Mapping[str, Any]) -> str:
    return str(probed["format"].get("format_name", "")).partition(",")[0]


def _ticks(text: bytes | None) -> int | None:
    try:
        return None if text is None else int(text)
    except ValueError:  # N/A
        return None
