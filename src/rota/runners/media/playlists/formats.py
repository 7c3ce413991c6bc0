"""Chooses the reader of a playlist by its name."""

from collections.abc import Callable
from typing import Final

from rota.runners.media.file_types import extension_of
from rota.runners.media.playlists import dash, hls
from rota.runners.media.playlists.model import PLAYLIST_BYTES_MAX, InvalidPlaylist, Playlist

_EXTENSIONS: Final = frozenset({".m3u8", ".mpd"})


def is_playlist(name: str) -> bool:
    """Returns whether a path or key names a playlist."""
    return extension_of(name) in _EXTENSIONS


def read_playlist(content: bytes) -> Playlist:
    """Parses a playlist of either format. Raises `InvalidPlaylist` if it is malformed, empty or too large."""
    if len(content) > PLAYLIST_BYTES_MAX:
        raise InvalidPlaylist(f"has more than {PLAYLIST_BYTES_MAX:,} bytes")
    return (dash.read if _is_xml(content) else hls.read)(content.decode(errors="replace"))


def renamed(content: bytes, rename: Callable[[str], str]) -> bytes:
    """Returns a playlist with each URI replaced by what `rename` returns for it."""
    text = (dash.renamed if _is_xml(content) else hls.renamed)(content.decode(errors="surrogateescape"), rename)
    return text.encode(errors="surrogateescape")


def _is_xml(content: bytes) -> bool:
    return content.removeprefix(b"\xef\xbb\xbf").lstrip().startswith(b"<")
