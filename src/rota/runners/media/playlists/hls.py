"""Reads an HLS playlist (RFC 8216), and renames the files that it refers to."""

import math
import re
from collections.abc import Callable
from typing import Final

from rota.runners.media.file_types import extension_of
from rota.runners.media.playlists.model import (
    RENDITIONS_MAX,
    SEGMENTS_MAX,
    InvalidPlaylist,
    Playlist,
    Rendition,
    Segment,
)

_ATTRIBUTE: Final = re.compile(r'[:,] *([A-Z0-9-]+)=(?:"([^"]*)"|([^,]*))')
_URI: Final = re.compile(r'^(?![#\ufeff]).*\S|(?<=[:,]URI=")[^"\n]+', re.MULTILINE)
_LAST_NUMBER: Final = re.compile(r"(?<!\d)\d{1,18}(?=\.\w+\Z)")
_INCLUDES: Final = frozenset({"#EXT-X-MEDIA", "#EXT-X-I-FRAME-STREAM-INF", "#EXT-X-IMAGE-STREAM-INF"})
_NOT_FILMS: Final = frozenset({"#EXT-X-I-FRAMES-ONLY", "#EXT-X-IMAGES-ONLY"})
_SUBTITLES: Final = frozenset({".vtt", ".webvtt"})


def read(text: str) -> Playlist:
    """Parses a playlist. Raises `InvalidPlaylist` if it is malformed or empty."""
    lines = [line.strip() for line in text.removeprefix("\ufeff").split("\n") if line.strip()]
    if lines[:1] != ["#EXTM3U"]:
        raise InvalidPlaylist("does not start with #EXTM3U")
    reader = _Reader()
    for line in lines:
        try:
            (reader.tag if line.startswith("#") else reader.uri)(line)
        except ValueError, KeyError:
            raise InvalidPlaylist(f"has the invalid line {line[:60]!r}") from None
        if reader.count > SEGMENTS_MAX:
            raise InvalidPlaylist(f"has more than {SEGMENTS_MAX:,} segments")
    if len((playlist := reader.playlist()).playlists) > RENDITIONS_MAX:
        raise InvalidPlaylist(f"has more than {RENDITIONS_MAX} renditions")
    return playlist


def renamed(text: str, rename: Callable[[str], str]) -> str:
    """Returns the playlist with each URI replaced by what `rename` returns for it."""
    return _URI.sub(lambda found: rename(found[0].strip()), text)


class _Reader:
    """The state between the lines of a playlist."""

    def __init__(self) -> None:
        self.count = 0
        self._tags: set[str] = set()
        self._parts: list[list[Segment]] = []
        self._playlists: list[str] = []
        self._extras: list[str] = []
        self._first = ""
        self._header: Segment | None = None
        self._starts_part = True
        self._is_variant = self._is_gap = self._is_opaque = False
        self._sequence = self._offset = 0
        self._span: tuple[int, int] | None = None
        self._stated_s = 0.0

    def tag(self, line: str) -> None:
        name, _, value = line.partition(":")
        attributes = {key: quoted or plain for key, quoted, plain in _ATTRIBUTE.findall(line)}
        self._tags.add(name)
        match name:
            case "#EXTINF":
                if not 0 <= (duration_s := float(value.partition(",")[0])) < math.inf:
                    raise ValueError
                self._stated_s += duration_s
            case "#EXT-X-BYTERANGE":
                self._span = _span_of(value, self._offset)
            case "#EXT-X-MAP":
                span = _span_of(attributes["BYTERANGE"], 0) if "BYTERANGE" in attributes else None
                header = Segment(attributes["URI"], span, is_header=True)
                self._starts_part |= header != self._header
                self._header = header
            case "#EXT-X-DISCONTINUITY":
                self._starts_part = True
            case "#EXT-X-MEDIA-SEQUENCE":
                self._sequence = int(value)
            case "#EXT-X-STREAM-INF":
                self._is_variant = True
            case "#EXT-X-GAP":
                self._is_gap = self._is_opaque = True
            case _ if name.startswith("#EXT") and "URI" in attributes:
                (self._playlists if name in _INCLUDES else self._extras).append(attributes["URI"])
                self._is_opaque |= name == "#EXT-X-KEY"

    def uri(self, line: str) -> None:
        self.count += 1
        if self._is_variant:
            self._playlists.append(line)
        else:
            if self._starts_part:
                self._parts.append([] if self._header is None else [self._header])
            self._parts[-1].append(Segment(line, self._span, self._is_gap))
            self._first, self._offset = self._first or line, sum(self._span or ())
        self._starts_part = self._is_variant = self._is_gap = False
        self._span = None

    def playlist(self) -> Playlist:
        if not self.count and not self._playlists:
            raise InvalidPlaylist("lists no segments")
        is_film = self._tags.isdisjoint(_NOT_FILMS) and extension_of(self._first.partition("?")[0]) not in _SUBTITLES
        rendition = Rendition(tuple(map(tuple, self._parts)), self._stated_s, self._is_opaque, is_film)
        before = _LAST_NUMBER.sub(lambda found: f"{int(found[0]) - 1:0{len(found[0])}}", self._first)
        has_dropped = self._sequence > 0 and "#EXT-X-ENDLIST" in self._tags and "#EXT-X-BYTERANGE" not in self._tags
        return Playlist(
            renditions=(rendition,) if self._parts else (),
            playlists=tuple(dict.fromkeys(self._playlists)),
            extras=tuple(self._extras),
            dropped=before if has_dropped else None,
        )


def _span_of(text: str, next_offset: int) -> tuple[int, int]:
    length, _, offset = text.partition("@")
    span = (int(offset) if offset else next_offset, int(length))
    if min(span) < 0:
        raise ValueError
    return span
