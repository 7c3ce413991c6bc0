"""The content types of streaming formats, which the tables of operating systems lack or get wrong."""

from typing import Final

from rota.runners.media.file_types import extension_of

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
        may_be_source: Whether `.ts` and `.mts` may be TypeScript. Their name then says nothing, so they give `None`.
    """
    extension = extension_of(name)
    return None if may_be_source and extension in (".ts", ".mts") else _TYPES.get(extension)
