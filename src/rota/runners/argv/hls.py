"""Replaces a local HLS playlist with the list of its segments.

ffmpeg's playlist demuxers are never used. A playlist can refer to other files and URLs in many ways, which has caused
vulnerabilities (CVE-2016-1897, CVE-2017-9993, CVE-2026-107697). For a plain media playlist, the demuxer would only read
the segments in order, so the compiled command line names them directly. A master playlist with one variant is replaced
by that variant. Tags that change what is read (keys, byte ranges, multiple variants) are rejected. Other tags are
irrelevant, because ffmpeg never sees the playlist.
"""

import posixpath
import re

from rota.errors import ArgvNotAllowed
from rota.runners.argv.files import Entry, FileAccess
from rota.runners.argv.sniff import demuxer_of, is_playlist
from rota.runners.argv.tables.formats import extension

SEGMENTS_MAX = 500
"""ffmpeg opens all segments at once."""

NAME_CHARACTERS_MAX = 100_000
"""The segment names form one argument, which Linux limits to 128 KiB."""

_HARMLESS = re.compile(
    r"#EXTINF:[\d.]+(?:,.*)?|#EXT-X-KEY:METHOD=NONE|#(?!EXT).*"
    r"|#EXT(?!INF|-X-(?:KEY|MAP|BYTERANGE|STREAM-INF|MEDIA|DEFINE|SKIP|PART)(?![\w-]))(?!.*(?:URI=|://)).*"
)
"""Matches the lines that can be ignored: comments, and tags that neither change what is read nor name a URI."""

_VARIANT = "#EXT-X-STREAM-INF:"
_MAP = re.compile(r'#EXT-X-MAP:URI="([^"]*)"')
_CONCATENABLE = frozenset({"mpegts", "mov", "aac", "mp3", "ac3", "eac3", "webvtt"})


def joined_segments(argument: str, path: str, access: FileAccess) -> tuple[list[str], str]:
    """Returns a playlist's segments in order, and the demuxer that reads them.

    Args:
        argument: The argument that names the playlist, for error messages.
        path: The playlist's path in the session.
        access: Records the segments as reads.

    Raises:
        ArgvNotAllowed: It is not a plain media playlist, or a segment is missing or is not media in the session.
    """
    text = access.text(argument, path)
    if _VARIANT in text:
        path = _only_variant(argument, text, path, access)
        text = access.text(argument, path)
    segments: list[str] = []
    demuxers: set[str | None] = set()
    for number, line in enumerate(text.removeprefix("\ufeff").splitlines(), start=1):
        where = f"{argument}, line {number} of {path!r}"
        found = _MAP.fullmatch(line)
        if not line.strip() or (not found and _HARMLESS.fullmatch(line)):
            continue
        if line.startswith("#") and not found:
            raise ArgvNotAllowed(where, f"the tag {line[:40]!r} is not allowed")
        if found and segments:
            raise ArgvNotAllowed(where, "EXT-X-MAP is allowed only before the first segment")
        segment, demuxer = _segment(where, found[1] if found else line, posixpath.dirname(path), access)
        segments.append(segment)
        demuxers.add(demuxer)
        if len(segments) > SEGMENTS_MAX:
            raise ArgvNotAllowed(where, f"the playlist has more than {SEGMENTS_MAX} segments")
    if not segments or sum(map(len, segments)) > NAME_CHARACTERS_MAX:
        raise ArgvNotAllowed(argument, f"the playlist {path!r} names no file, or too many")
    demuxer = next(iter(demuxers))
    if len(demuxers) > 1 or demuxer not in _CONCATENABLE:
        raise ArgvNotAllowed(
            argument, f"the segments of {path!r} must all have the same format, and one that can be concatenated"
        )
    return segments, demuxer


def _only_variant(argument: str, text: str, path: str, access: FileAccess) -> str:
    names: list[str] = []
    for number, line in enumerate(text.removeprefix("\ufeff").splitlines(), start=1):
        if line.startswith("#") and not line.startswith(_VARIANT) and not _HARMLESS.fullmatch(line):
            raise ArgvNotAllowed(f"{argument}, line {number} of {path!r}", f"the tag {line[:40]!r} is not allowed")
        names += [line] if line.strip() and not line.startswith("#") else []
    if len(names) != 1 or text.count(_VARIANT) != 1:
        raise ArgvNotAllowed(argument, f"{path!r} names several playlists: use one of them as the input")
    variant, entry = _resolve_entry(f"{argument}, in {path!r}", names[0], posixpath.dirname(path), access)
    if extension(variant) not in {"m3u8", "m3u"} or not is_playlist(entry):
        raise ArgvNotAllowed(argument, f"{variant!r} is not a playlist")
    return variant


def _resolve_entry(where: str, name: str, folder: str, access: FileAccess) -> tuple[str, Entry | None]:
    access.resolve(where, "./" + name if name.startswith("-") else name)
    if "|" in name or name.startswith("/") or ".." in name.split("/"):
        raise ArgvNotAllowed(where, "a name in a playlist must not contain '|' or '..'")
    return access.read(where, "./" + posixpath.join(folder, name))


def _segment(where: str, name: str, folder: str, access: FileAccess) -> tuple[str, str | None]:
    path, entry = _resolve_entry(where, name, folder, access)
    if "|" in path:
        raise ArgvNotAllowed(where, "a segment's path must not contain '|'")
    demuxer = demuxer_of(where, path, entry)
    return path, "mov" if path.endswith(".m4s") and demuxer in {None, "mov"} else demuxer
