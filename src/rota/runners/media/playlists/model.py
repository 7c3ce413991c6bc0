"""What a playlist of HLS or DASH refers to, in one form for both."""

import posixpath
import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import unquote

PLAYLIST_BYTES_MAX: Final = 16 * 1024 * 1024
SEGMENTS_MAX: Final = 200_000
"""The limit for one playlist. A day in segments of two seconds has 43,200 for each rendition."""
RENDITIONS_MAX: Final = 256

_ABSOLUTE: Final = re.compile(r"/|[A-Za-z][\w+.-]*://|data:")


class InvalidPlaylist(ValueError):
    """A playlist is malformed or does not agree with its segments. The text continues a sentence about it."""


@dataclass(frozen=True, slots=True)
class Segment:
    """A file, or a part of one.

    Attributes:
        uri: As the playlist gives it.
        span: The first byte and the number of bytes, or None for the whole file.
        is_optional: Whether the playlist leaves open if the segment exists.
        is_header: Whether it is an initialization segment, which holds no packets.
    """

    uri: str
    span: tuple[int, int] | None = None
    is_optional: bool = False
    is_header: bool = False


@dataclass(frozen=True, slots=True)
class Rendition:
    """One sequence of segments that a player can choose.

    Attributes:
        parts: The runs of segments that have continuous timestamps. Each starts with its header, if it needs one.
        stated_s: The sum of its segments' durations, if the playlist gives them.
        is_opaque: Whether its segments cannot be probed, for example because they are encrypted.
        is_film: False for subtitles, thumbnails and lists of key frames.
    """

    parts: tuple[tuple[Segment, ...], ...]
    stated_s: float | None
    is_opaque: bool = False
    is_film: bool = True


@dataclass(frozen=True, slots=True)
class Playlist:
    """A media playlist, a master playlist or an MPD.

    Attributes:
        renditions: The renditions whose segments it lists itself.
        playlists: The URIs of the playlists that it includes.
        extras: The URIs of other files that a player may load, such as keys.
        ends_at_s: When a player stops, even if segments remain.
        dropped: The URI that the segment before the first would have, if the playlist does not start at number 0.
    """

    renditions: tuple[Rendition, ...] = ()
    playlists: tuple[str, ...] = ()
    extras: tuple[str, ...] = ()
    ends_at_s: float | None = None
    dropped: str | None = None

    def uris(self) -> list[str]:
        """Returns the URIs of its segments and included playlists."""
        parts = (part for rendition in self.renditions for part in rendition.parts)
        return [*(segment.uri for part in parts for segment in part), *self.playlists]


def is_absolute(uri: str) -> bool:
    """Returns whether a URI does not depend on the place of its playlist."""
    return _ABSOLUTE.match(uri) is not None


def names_of(playlist: str, uri: str) -> list[str]:
    """Returns the names that a URI in a playlist may mean, beside that playlist's name.

    ffmpeg does not escape file names, but other packagers do. An absolute URI comes from `-hls_base_url`, which puts
    the URL of the playlist's folder in front of the file name.
    """
    path = uri.partition("?")[0]
    if is_absolute(uri):
        path = posixpath.basename(path)
    forms = dict.fromkeys((path, unquote(path)))
    return [posixpath.normpath(posixpath.join(posixpath.dirname(playlist), form)) for form in forms]


def with_prefix(uri: str, prefix: str) -> str:
    """Returns a URI, path or key whose file name starts with `prefix`."""
    at = uri.partition("?")[0].rfind("/") + 1
    return uri[:at] + prefix + uri[at:]
