"""The content types of streaming formats, which the tables of operating systems lack or get wrong."""

import posixpath
from collections.abc import Iterable
from typing import Final

from rota.runners.media.file_types import extension_of

TYPESCRIPT: Final = "text/x-typescript"
_TYPES: Final = {
    ".m3u8": "application/vnd.apple.mpegurl",
    ".mpd": "application/dash+xml",
    ".m4s": "video/iso.segment",
    ".vtt": "text/vtt",
    ".ts": "video/mp2t",
    ".mts": "video/mp2t",
    ".m2ts": "video/mp2t",
}


def streaming_type(name: str, *, may_be_source: bool) -> str | None:
    """Returns the content type of a playlist, a segment or subtitles, or `None` for any other name.

    Args:
        name: A path or key.
        may_be_source: Whether `.ts` may be TypeScript. It is then MPEG-TS only if it is numbered, as segments are, and
            outside a folder `src`.
    """
    extension = extension_of(name)
    if may_be_source and extension in (".ts", ".mts"):
        is_numbered = posixpath.splitext(name)[0][-1].isdigit()
        if not is_numbered or "src" in name.split("/"):
            return TYPESCRIPT
    return _TYPES.get(extension)


def has_playlist(names: Iterable[str]) -> bool:
    """Returns whether one of the files is an HLS or DASH playlist."""
    return any(extension_of(name) in (".m3u8", ".mpd") for name in names)
