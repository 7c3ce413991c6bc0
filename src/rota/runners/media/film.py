"""What a viewer gets from a media file: how long its picture and its sound last, and at what size it is shown.

A cover image is no picture, and subtitles and data streams do not make a film longer.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

Stream = Mapping[str, Any]
"""One of the `streams` in ffprobe's JSON output."""


@dataclass(frozen=True, slots=True)
class Interval:
    """A part of a film. `start_s` counts from the film's start."""

    start_s: float
    duration_s: float


@dataclass(frozen=True, slots=True)
class Picture:
    """A video stream.

    Attributes:
        duration_s: The time from its first frame to the end of its last.
        stored: The width and height of its frames.
        shown: The size after the pixels have been made square and the frames have been rotated.
        is_rotated: Whether a player turns it by a quarter, as with a film from a phone that was held upright.
        gap_s: The longest time between two frames. It is 0 for a single frame, and None if it was not measured.
    """

    duration_s: float
    stored: tuple[int, int]
    shown: tuple[int, int]
    is_rotated: bool = False
    gap_s: float | None = None

    @property
    def is_upright(self) -> bool:
        """Whether a player shows it higher than wide."""
        return self.shown[0] < self.shown[1]


@dataclass(frozen=True, slots=True)
class Film:
    """A file or a rendition that has a picture, sound or both.

    Attributes:
        duration_s: The time from the start of its picture or sound to the end of both.
        stated_s: The duration that its container or playlist gives.
        picture: Its first video stream.
        is_opaque: Whether only `stated_s` is known, as for an encrypted rendition.
        sound_s: The duration of its shortest audio stream, if it has one.
        stills: The intervals in which the picture of a source has been decoded and does not change.
        reported: The film as ffprobe reports it, if its frames go on for longer. An order may come from that figure.
    """

    duration_s: float
    stated_s: float
    picture: Picture | None = None
    is_opaque: bool = False
    sound_s: float | None = None
    stills: frozenset[Interval] = frozenset()
    reported: Film | None = None

    def short_picture(self) -> str | None:
        """Describes a moving picture that lasts less than half as long as the sound, or returns None."""
        picture = self.picture
        if picture is None or not picture.gap_s or 2 * (picture.duration_s + picture.gap_s) >= self.duration_s:
            return None
        return f"its picture lasts {picture.duration_s:g} s, not {self.duration_s:g} s"

    def followed_by(self, other: Film) -> Film:
        """Returns the film that consists of this one and then the other."""
        pictures = [film.picture for film in (self, other) if film.picture is not None]
        longest = max(pictures, key=lambda picture: picture.duration_s, default=None)
        joined = longest and replace(longest, duration_s=sum(picture.duration_s for picture in pictures))
        sound_s = other.sound_s if self.sound_s is None else self.sound_s + (other.sound_s or 0)
        return Film(self.duration_s + other.duration_s, self.stated_s + other.stated_s, joined, sound_s=sound_s)


def film_of(probed: Mapping[str, Any], gaps_s: Mapping[int, float] | None = None) -> Film:
    """Describes a media file.

    Args:
        probed: ffprobe's JSON output, with `format` and `streams`.
        gaps_s: The longest time between two packets, by the index of the stream.
    """
    stated_s = seconds(probed["format"].get("duration")) or 0.0
    played = played_streams(probed["streams"])
    video = next((stream for stream in played if stream["codec_type"] == "video"), None)
    duration_s = span_s(played)
    if duration_s is None:
        duration_s = stated_s
    sounds_s = (seconds(stream.get("duration")) for stream in played if stream["codec_type"] == "audio")
    sound_s = min((duration_s if length_s is None else length_s for length_s in sounds_s), default=None)
    if video is None:
        return Film(duration_s, stated_s, sound_s=sound_s)
    picture_s = seconds(video.get("duration"))
    picture = Picture(
        duration_s=duration_s if picture_s is None else picture_s,
        stored=(video.get("width", 0), video.get("height", 0)),
        shown=shown_size(video),
        is_rotated=_is_rotated(video),
        gap_s=(gaps_s or {}).get(video.get("index", 0)),
    )
    return Film(duration_s, stated_s, picture, sound_s=sound_s)


def played_streams(streams: Iterable[Stream]) -> list[Stream]:
    """Returns the audio and video streams, without cover images."""
    return [
        stream
        for stream in streams
        if stream.get("codec_type") in ("video", "audio") and not stream.get("disposition", {}).get("attached_pic")
    ]


def shown_size(video: Stream) -> tuple[int, int]:
    """Returns the width and height at which a player shows a video stream."""
    width, height = video.get("width", 0), video.get("height", 0)
    across, _, down = str(video.get("sample_aspect_ratio")).partition(":")
    if across.isdecimal() and down.isdecimal() and int(across) and int(down):
        width = round(width * int(across) / int(down))
    return (height, width) if _is_rotated(video) else (width, height)


def span_s(streams: Sequence[Stream]) -> float | None:
    """Returns the time from the first stream's start to the last stream's end, or None if it is unknown."""
    timings = [(seconds(stream.get("start_time")) or 0.0, seconds(stream.get("duration"))) for stream in streams]
    known = [(start_s, start_s + length_s) for start_s, length_s in timings if length_s is not None]
    return max(end_s for _, end_s in known) - min(start_s for start_s, _ in known) if known else None


def seconds(value: object) -> float | None:
    """Reads a time in ffprobe's output, or returns None if it is missing."""
    try:
        return float(str(value))
    except ValueError:
        return None


def _is_rotated(video: Stream) -> bool:
    return any(data.get("rotation", 0) % 180 == 90 for data in video.get("side_data_list", ()))
