"""Checks a runner's output against the media properties that the application expects.

Runners are untrusted, so the check uses only the platform's own ffprobe result and never what a runner reports. See
docs/guide/runners.md.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from rota.formats.durations import Duration, convert_fields
from rota.runners.media.film import Film, Stream, played_streams, seconds, shown_size, span_s

TOLERANCE_S: Final = 0.5
"""The default tolerance of a duration. It allows for cuts at key frames and for an encoder's padding."""

_IMAGE_FORMATS: Final = {
    ("image2", "mjpeg"): ("jpeg_pipe",),
    ("jpeg_pipe", "mjpeg"): ("image2",),
    ("apng", "apng"): ("png_pipe",),
}
"""Further names of a format, by the demuxer and the codec that ffprobe reports."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Media:
    """The properties that a media file from a runner must have to be accepted.

    The file is checked with ffprobe on the application's side, because runners are untrusted. A property that is None
    is not checked.

    Attributes:
        duration_s: The length in seconds. In a format that stores an exact duration, such as MP4, both that and the
            span of the streams must match, and the file must not be truncated. Any other file is measured from its
            packets. No packet is decoded. Subtitles may run on for longer, and the picture must last at least half
            as long as the sound.
        tolerance_s: By how many seconds a length may differ from `duration_s` or `audio_duration_s`.
        video: The codec of the first video stream as ffprobe names it, such as `h264`. True accepts any video
            stream, and False requires that there is none but a cover image.
        audio: The same for the first audio stream.
        width: The width of the video in pixels, either as it is stored or as a player shows it.
        height: The same for its height.
        format: One of ffprobe's names for the container, such as `mp4`.
        streams: The number of streams of all types.
        audio_duration_s: The length of the sound in seconds, from its own start to its end. Of several audio streams,
            the shortest counts.
    """

    duration_s: float | None = None
    tolerance_s: float = TOLERANCE_S
    video: str | bool | None = None
    audio: str | bool | None = None
    width: int | None = None
    height: int | None = None
    format: str | None = None
    streams: int | None = None
    audio_duration_s: float | None = None

    if TYPE_CHECKING:

        def __init__(
            self,
            *,
            duration_s: Duration | None = None,
            tolerance_s: Duration = TOLERANCE_S,
            video: str | bool | None = None,
            audio: str | bool | None = None,
            width: int | None = None,
            height: int | None = None,
            format: str | None = None,
            streams: int | None = None,
            audio_duration_s: Duration | None = None,
        ) -> None: ...

    def __post_init__(self) -> None:
        convert_fields(self, "duration_s", "tolerance_s", "audio_duration_s")


def media_of(expect: object) -> Media | None:
    """Returns the argument `expect` of `publish`, or raises `TypeError` if it has another type."""
    if expect is not None and not isinstance(expect, Media):
        raise TypeError(f"expect must be a rota.Media or None, not {type(expect).__name__}")
    return expect


def mismatch(expected: Media, probed: Mapping[str, Any]) -> str | None:
    """Describes the first property that differs from the expectation, or returns None if all match.

    Args:
        expected: The required properties.
        probed: ffprobe's JSON output, with `format` and `streams`.
    """
    container = _mapping(probed.get("format"))
    streams = [_mapping(stream) for stream in _sequence(probed.get("streams"))]
    # ffprobe chooses image2 for any content if the name is that of an image.
    if not streams or (container.get("format_name") == "image2" and not streams[0].get("width")):
        return "it is not a media file"
    if expected.streams is not None and len(streams) != expected.streams:
        return f"it has {len(streams)} streams, not {expected.streams}"
    names = str(container.get("format_name", "")).split(",")
    # Whether a JPEG or PNG gets its `_pipe` demuxer depends on its size and its frames, so that name always matches.
    names += _IMAGE_FORMATS.get((names[0], str(streams[0].get("codec_name"))), ())
    if expected.format is not None and expected.format not in names:
        return f"its format is {_printable(names[0])}, not {expected.format}"
    played = played_streams(streams)
    return (
        _codec_mismatch(expected, streams, played)
        or _size_mismatch(expected, _first("video", played, streams) or {})
        or _duration_mismatch(expected, container, streams, played)
    )


def sound_mismatch(expected: Media, film: Film) -> str | None:
    """Describes how the length of a measured sound differs from the expectation, or returns None."""
    wanted_s, sound_s = expected.audio_duration_s, film.sound_s or 0.0
    if wanted_s is None or film.is_opaque or abs(sound_s - wanted_s) <= expected.tolerance_s:
        return None
    return f"its sound lasts {sound_s:g} s, not {wanted_s:g} s"


def _codec_mismatch(expected: Media, streams: Sequence[Stream], played: Sequence[Stream]) -> str | None:
    for kind, wanted in (("video", expected.video), ("audio", expected.audio)):
        # A cover image counts only for a caller that asks for video.
        stream = _first(kind, played, streams if wanted else ())
        if wanted is not None and (stream is None) != (wanted is False):
            return f"it has {'no' if stream is None else 'a stream of'} {kind}"
        if isinstance(wanted, str) and stream is not None and stream.get("codec_name") != wanted:
            return f"its {kind} is {_printable(str(stream.get('codec_name', '')))}, not {wanted}"
    return None


def _size_mismatch(expected: Media, video: Stream) -> str | None:
    def differences(width: object, height: object) -> list[str]:
        sides = (("width", width, expected.width), ("height", height, expected.height))
        return [
            f"its {side} is {_printable(str(found))}, not {wanted}"
            for side, found, wanted in sides
            if wanted not in (None, found)
        ]

    return next(iter(differences(video.get("width"), video.get("height")) and differences(*shown_size(video))), None)


def _duration_mismatch(
    expected: Media, container: Mapping[str, Any], streams: Sequence[Stream], played: Sequence[Stream]
) -> str | None:
    if (wanted_s := expected.duration_s) is None:
        return None

    def matches(length_s: float | None) -> bool:
        return length_s is not None and abs(length_s - wanted_s) <= expected.tolerance_s

    if len(played) < len(streams) and matches(span_s(played)):
        return None
    for length_s in _durations(container, streams):
        if not matches(length_s):
            return f"it lasts {'an unknown time' if length_s is None else f'{length_s:g} s'}, not {wanted_s:g} s"
    return None


def _first(kind: str, *candidates: Sequence[Stream]) -> Stream | None:
    return next((stream for streams in candidates for stream in streams if stream.get("codec_type") == kind), None)


def _durations(container: Mapping[str, Any], streams: Sequence[Stream]) -> list[float | None]:
    """Returns the container's duration and, because a container can claim any, that of the streams if it is known."""
    container_s, streams_s = seconds(container.get("duration")), span_s(streams)
    if streams_s is None:
        return [container_s]
    start_s = seconds(container.get("start_time")) or 0.0
    # Some versions of ffprobe count the time before a late start as part of an MP4 file's duration.
    if container_s is not None and abs(container_s - start_s - streams_s) < abs(container_s - streams_s):
        container_s -= start_s
    return [container_s, streams_s]


def _mapping(value: object) -> Mapping[str, Any]:
    return value if isinstance(value, Mapping) else {}


def _sequence(value: object) -> Sequence[Any]:
    return value if isinstance(value, list) else []


def _printable(text: str) -> str:
    return "".join(character if character.isprintable() else " " for character in text)[:40]
