"""Checks a playlist against its segments, and measures the renditions that a player would get from it.

ffprobe never opens a playlist, which could name any file or URL. The segments of a rendition are joined into one local
file instead, and that is probed like any other output.
"""

import asyncio
import functools
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from pathlib import Path
from typing import Any

from rota.objects.store import CHUNK_BYTES
from rota.runners.client.io.downloads import on_disk, temporary_folder
from rota.runners.client.io.staged_sources import ProbeSources
from rota.runners.journal.io.objects import for_each
from rota.runners.media.expectation import Media
from rota.runners.media.file_types import extension_of
from rota.runners.media.film import Film
from rota.runners.media.io.inspection import Inspection, inspect
from rota.runners.media.io.mp4_boxes import ends_inside_a_box
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.playlists import rules
from rota.runners.media.playlists.formats import read_playlist
from rota.runners.media.playlists.model import PLAYLIST_BYTES_MAX, InvalidPlaylist, Playlist, Rendition, Segment
from rota.runners.media.playlists.rules import Piece


@dataclass(frozen=True, slots=True)
class LocalFile:
    """A downloaded output. The URIs in a playlist are resolved against its `name`."""

    name: str
    path: Path
    size_bytes: int

    def read(self) -> bytes:
        """Returns the content of a playlist, or a little more than a playlist may have."""
        with on_disk(), self.path.open("rb") as file:
            return file.read(min(self.size_bytes, PLAYLIST_BYTES_MAX + 1))


Find = Callable[[str, str], Awaitable[LocalFile | None]]
"""Returns the file that a URI in the playlist of this name refers to, if it exists."""


class PlaylistCheck:
    """Checks the playlists of one delivery. A rendition that several of them list is probed once.

    Args:
        find: Finds their files.
        tools: Runs ffprobe. Without it, the durations that the playlists state are believed.
        sources: Returns the staged videos.
        spot_checks: At how many places to decode each rendition.
        on_absent: Called with the URI of an included playlist that does not exist. It may raise `InvalidPlaylist`.

    Attributes:
        found_segments: How many segments have been found so far.
    """

    def __init__(
        self,
        find: Find,
        tools: ToolRunner | None,
        *,
        sources: ProbeSources,
        spot_checks: int,
        on_absent: Callable[[str], None],
    ) -> None:
        self._find = find
        self._tools = tools
        self._sources = sources
        self._spot_checks = spot_checks
        self._on_absent = on_absent
        self._inspections: dict[tuple[Piece, ...], Inspection] = {}
        self.found_segments = 0

    async def films(self, file: LocalFile, expect: Media | None) -> list[Film]:
        """Returns the renditions of a playlist that have a picture, or those with sound if there are none.

        Raises:
            InvalidPlaylist: It cannot be played to its end, its renditions differ in length, or it is not as expected.
            MediaError: ffprobe failed on this machine.
        """
        playlist = await asyncio.to_thread(lambda: read_playlist(file.read()))
        measured = await self._measure_all(file, playlist)
        for uri in playlist.playlists:
            if (included := await self._find(file.name, uri)) is None:
                self._on_absent(uri)
                continue
            try:
                inner = await asyncio.to_thread(lambda one: read_playlist(one.read()), included)
                if inner.playlists:
                    raise InvalidPlaylist("is a master playlist too")
                measured += await self._measure_all(included, inner)
            except InvalidPlaylist as error:
                raise InvalidPlaylist(f"includes {uri[:100]!r}, which {error}") from None
        return rules.films_of(measured, expect, is_dash=extension_of(file.name) == ".mpd")

    async def _measure_all(self, file: LocalFile, playlist: Playlist) -> list[tuple[Film, Mapping[str, Any]]]:
        measured: list[tuple[Film, Mapping[str, Any]]] = []
        for rendition in playlist.renditions:
            parts = await self._pieces(file, rendition)
            if not rendition.is_film:
                continue
            if parts is None or self._tools is None or not rules.can_be_probed(rendition, parts):
                measured.append((rules.as_stated(rendition, playlist), {}))
                continue
            inspections = [await self._inspect(self._tools, part) for part in parts]
            film = functools.reduce(Film.followed_by, [await self._film_of(found) for found in inspections])
            rules.check_length(film, rendition, playlist)
            measured.append((replace(film, stated_s=rendition.stated_s or film.stated_s), inspections[0].probed))
        return measured

    async def _pieces(self, file: LocalFile, rendition: Rendition) -> list[tuple[Piece, ...]] | None:
        """Returns the local files of each part of a rendition, or None if some are on another server."""
        segments = [segment for part in rendition.parts for segment in part]
        files: dict[str, LocalFile | None] = {segment.uri: None for segment in segments}

        async def find(uri: str) -> None:
            files[uri] = await self._find(file.name, uri)

        await for_each(list(files), find)
        self.found_segments += sum(files[one.uri] is not None for one in segments if not one.is_header)

        def piece_of(segment: Segment) -> Piece | None:
            if (found := files[segment.uri]) is None:
                return None
            return rules.piece_of(segment, found.path, found.size_bytes, is_film=rendition.is_film)

        return rules.parts_of(rendition, piece_of)

    async def _inspect(self, tools: ToolRunner, pieces: tuple[Piece, ...]) -> Inspection:
        if pieces not in self._inspections:
            async with temporary_folder() as folder:
                await asyncio.to_thread(_join, pieces, folder / "joined")
                cuts = [0, *accumulate(piece.size_bytes for piece in pieces)]
                found = await inspect(
                    tools, folder / "joined", Media(), timed=True, spot_checks=self._spot_checks, cuts=cuts
                )
            rules.check_packets(found.probed, pieces)
            self._inspections[pieces] = found
        return self._inspections[pieces]

    async def _film_of(self, found: Inspection) -> Film:
        if found.film is None or found.difference is not None:
            raise InvalidPlaylist(f"has a rendition that cannot be played: {found.difference}")
        if found.hole is not None:
            rules.check_hole(found.film, found.hole, await self._sources([rules.inside_of(found.hole)]))
        return found.film


def _join(pieces: Sequence[Piece], path: Path) -> None:
    with on_disk(), path.open("wb") as joined:
        for piece in pieces:
            if ends_inside_a_box(piece.path, piece.offset, piece.offset + piece.size_bytes):
                raise rules.truncated(piece.uri)
            with piece.path.open("rb") as file:
                file.seek(piece.offset)
                left = piece.size_bytes
                while left and (chunk := file.read(min(left, CHUNK_BYTES))):
                    left -= joined.write(chunk)
