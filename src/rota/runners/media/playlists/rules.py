"""Decides whether a playlist's segments hold what it promises. Each check raises `InvalidPlaylist` if they do not."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from rota.runners.media.duration import HOLE_S
from rota.runners.media.expectation import Media, mismatch, sound_mismatch
from rota.runners.media.film import Film, Interval
from rota.runners.media.playlists.model import InvalidPlaylist, Playlist, Rendition, Segment, is_absolute
from rota.runners.media.requested import ROUNDING_S, Requested, Sources

PARTS_MAX: Final = 32
"""A rendition with more discontinuities is not probed, because each part costs two runs of ffprobe."""
REPEATS_MAX: Final = 4
"""Nor is one whose segments are listed this many times on average, because joining them could fill the disk."""
TS_PACKET_BYTES: Final = 188


@dataclass(frozen=True, slots=True)
class Piece:
    """The bytes of a segment in a local file that has `file_bytes` in all."""

    uri: str
    path: Path
    offset: int
    size_bytes: int
    file_bytes: int


def piece_of(segment: Segment, path: Path, file_bytes: int, *, is_film: bool) -> Piece:
    """Returns the part of a file that a segment names."""
    offset, size_bytes = segment.span or (0, file_bytes)
    if offset + size_bytes > file_bytes or (is_film and not size_bytes):
        raise truncated(segment.uri)
    return Piece(segment.uri, path, offset, size_bytes, file_bytes)


def parts_of(rendition: Rendition, find: Callable[[Segment], Piece | None]) -> list[tuple[Piece, ...]] | None:
    """Returns the pieces of each part of a rendition, or None if some segments are on another server."""
    found = [[(segment, find(segment)) for segment in part] for part in rendition.parts]
    absent = [segment.uri for part in found for segment, piece in part if piece is None and not segment.is_optional]
    if missing := [uri for uri in absent if not is_absolute(uri)]:
        raise InvalidPlaylist(f"lists the segment {missing[0][:100]!r}, which was not published")
    return None if absent else [tuple(piece for _, piece in part if piece is not None) for part in found]


def can_be_probed(rendition: Rendition, parts: Sequence[Sequence[Piece]]) -> bool:
    """Returns whether to join and probe a rendition's segments, instead of believing its playlist."""
    pieces = [piece for part in parts for piece in part]
    stored_bytes = sum({piece.path: piece.file_bytes for piece in pieces}.values())
    is_bounded = len(parts) <= PARTS_MAX and sum(piece.size_bytes for piece in pieces) <= REPEATS_MAX * stored_bytes
    return is_bounded and not rendition.is_opaque


def as_stated(rendition: Rendition, playlist: Playlist) -> Film:
    """Returns what a playlist says about a rendition that is not probed."""
    stated_s = rendition.stated_s or playlist.ends_at_s or 0.0
    return Film(stated_s, stated_s, is_opaque=True)


def check_packets(probed: Mapping[str, Any], pieces: Sequence[Piece]) -> None:
    """Checks that no MPEG-TS segment ends inside a packet. ffprobe skips to the next one without an error."""
    if probed.get("format", {}).get("format_name") == "mpegts":
        for piece in pieces:
            if piece.size_bytes % TS_PACKET_BYTES and piece.size_bytes % (TS_PACKET_BYTES + 4):
                raise truncated(piece.uri)


def inside_of(hole: Interval) -> Interval:
    """Returns a pause between two segments without the frames at its ends, whose times an encoder may have rounded."""
    return Interval(hole.start_s + HOLE_S / 4, hole.duration_s - HOLE_S / 2)


def check_hole(film: Film, hole: Interval, sources: Sources) -> None:
    """Checks that a pause between two segments comes from a source, which has a dropout or a still picture."""
    hole_s = hole.duration_s
    stills = (source for source in sources if source is not None and inside_of(hole) in source.stills)
    if film.sound_s is None and any(source.duration_s >= hole.start_s + hole_s for source in stills):
        return
    gaps_s = (hole_s if source is None else source.picture and source.picture.gap_s for source in sources)
    if not any(2 * (gap_s or 0) >= hole_s for gap_s in gaps_s):
        raise InvalidPlaylist(f"has a rendition that lacks {hole_s:.1f} s between two segments")


def check_length(film: Film, rendition: Rendition, playlist: Playlist) -> None:
    """Checks that a rendition's segments last as long as the playlist says, and that a player reaches their end."""
    slack_s = ROUNDING_S + _last_frame_s(film)
    # The sound of a source may end before its picture.
    stated_s = rendition.stated_s or (playlist.ends_at_s if film.picture else None)
    if stated_s is not None and film.duration_s < stated_s - slack_s:
        raise InvalidPlaylist(f"states {stated_s:g} s for segments that last {film.duration_s:g} s")
    if film.picture and playlist.ends_at_s is not None and playlist.ends_at_s < film.picture.duration_s - slack_s:
        raise InvalidPlaylist(f"ends after {playlist.ends_at_s:g} s of {film.picture.duration_s:g} s")


def films_of(measured: Sequence[tuple[Film, Mapping[str, Any]]], expect: Media | None, *, is_dash: bool) -> list[Film]:
    """Returns the renditions that a viewer chooses between, each with the sound that is stored apart from it.

    Args:
        measured: Each rendition, with ffprobe's description unless it is opaque.
        expect: What the largest picture and the sound must be.
        is_dash: Whether the playlist is an MPD.
    """
    sounds = [(film, probed) for film, probed in measured if film.picture is None and not film.is_opaque]
    pictures = [(film, probed) for film, probed in measured if film.picture is not None or film.is_opaque]
    if sounds_s := [film.duration_s for film, _ in sounds]:
        pictures = [
            (replace(film, duration_s=max(film.duration_s, *sounds_s), sound_s=min(sounds_s)), probed)
            for film, probed in pictures
        ]
    chosen = pictures or sounds
    films = [film for film, _ in chosen]
    _check_even(films)
    if expect is not None and chosen:
        film, probed = max(chosen, key=lambda one: one[0].picture.shown if one[0].picture else (0, 0))
        streams = [*probed.get("streams", [{}]), *(sounds[0][1]["streams"] if pictures and sounds else ())]
        described = {
            "format": {"format_name": "dash" if is_dash else "hls", "duration": film.duration_s},
            "streams": [{**stream, "duration": None} for stream in streams],
        }
        checked = Media(duration_s=expect.duration_s, tolerance_s=expect.tolerance_s) if film.is_opaque else expect
        difference = mismatch(checked, described) or (expect.duration_s and film.short_picture())
        for rendition in films:
            difference = difference or sound_mismatch(expect, rendition)
        if difference:
            raise InvalidPlaylist(f"does not match the expectation: {difference}")
    return films


def _check_even(films: Sequence[Film]) -> None:
    # An opaque rendition may be the sound of the others.
    lengths = [(film.picture.duration_s, _last_frame_s(film)) for film in films if film.picture is not None]
    lengths = lengths or [(film.duration_s, 0.0) for film in films]
    longest_s = max((length_s - last_s for length_s, last_s in lengths), default=0.0)
    for length_s, last_s in lengths:
        if length_s + last_s < longest_s and not Requested(longest_s).is_duration(length_s + last_s):
            raise InvalidPlaylist(f"has renditions of different lengths, {length_s:g} s and {max(lengths)[0]:g} s")


def _last_frame_s(film: Film) -> float:
    """Returns how long the last frame may last, which the packets of a variable frame rate do not say."""
    return (film.picture and film.picture.gap_s) or 0.0


def truncated(uri: str) -> InvalidPlaylist:
    """Returns the error for a segment that ends early."""
    return InvalidPlaylist(f"lists the segment {uri[:100]!r}, which is truncated")
