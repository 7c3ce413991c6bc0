"""The media formats that file extensions promise, and how their content starts.

Signatures need no ffprobe, and they separate formats that it reads with one demuxer, such as WebM and Matroska.
"""

import posixpath
import re
from dataclasses import dataclass
from typing import Final, Literal

SIGNATURE_BYTES: Final = 512
DOCUMENTS: Final = frozenset(
    {".csv", ".html", ".json", ".m3u8", ".pdf", ".srt", ".svg", ".txt", ".vtt", ".xml", ".zip"}
)
"""Common extensions that no media file has."""
WEBM_SEGMENT: Final = b"\x1f\x43\xb6\x75"
"""The start of a cluster, with which a segment of DASH in WebM begins."""


@dataclass(frozen=True, slots=True)
class FileType:
    """A media format.

    Attributes:
        kind: What it usually holds. Animated images count as images.
        signature: A pattern for the start of a file.
        is_probed: Whether every supported ffprobe can read all files of the format.
    """

    kind: Literal["video", "audio", "image"]
    signature: bytes
    is_probed: bool = True

    def matches(self, start: bytes) -> bool:
        """Returns whether a file that starts with these bytes can have this format."""
        return re.match(self.signature, start, re.DOTALL) is not None


_MP4: Final = rb"....(ftyp(?!avi[fs]|hei[cx]|mif1)|moov|mdat|free|skip|wide)"
_EBML: Final = rb"\x1a\x45\xdf\xa3"
_TYPES: Final = {
    ".mp4 .m4v .mov .3gp .3g2 .f4v": FileType("video", _MP4),
    ".mkv": FileType("video", _EBML),
    ".webm": FileType("video", _EBML + rb".{,64}webm"),
    ".avi": FileType("video", rb"RIFF....AVI "),
    ".flv": FileType("video", rb"FLV"),
    ".mpg .mpeg .vob": FileType("video", rb"\0\0\x01[\xb3\xba]|G.{187}G"),
    ".mxf": FileType("video", rb"\x06\x0e\x2b\x34"),
    ".ogv": FileType("video", rb"OggS"),
    ".ts .mts .m2ts": FileType("video", rb"G.{187}G|....G.{191}G"),
    ".wmv .asf": FileType("video", rb"\x30\x26\xb2\x75"),
    ".aac": FileType("audio", rb"ID3|ADIF|\xff[\xf0\xf1\xf8\xf9]"),
    ".ac3 .eac3": FileType("audio", rb"\x0b\x77"),
    ".aif .aiff": FileType("audio", rb"FORM....AIF"),
    ".caf": FileType("audio", rb"caff"),
    ".flac": FileType("audio", rb"ID3|fLaC"),
    ".m4a .m4b": FileType("audio", _MP4),
    ".mka .weba": FileType("audio", _EBML),
    ".mp3": FileType("audio", rb"ID3|\xff[\xe2-\xe7\xf2-\xf7\xfa-\xff]"),
    ".ogg .oga .opus": FileType("audio", rb"OggS"),
    ".wav": FileType("audio", rb"(RIFF|RIFX|RF64|BW64)....WAVE"),
    ".avif .heic .heif": FileType("image", rb"....ftyp(avi[fs]|he..|m[is]f1)", is_probed=False),
    ".bmp": FileType("image", rb"BM"),
    ".gif": FileType("image", rb"GIF8[79]a"),
    ".jpg .jpeg": FileType("image", rb"\xff\xd8\xff"),
    ".png .apng": FileType("image", rb"\x89PNG"),
    ".tif .tiff": FileType("image", rb"II[*+]\0|MM\0[*+]", is_probed=False),
    ".webp": FileType("image", rb"RIFF....WEBP", is_probed=False),
}
FILE_TYPES: Final = {extension: found for extensions, found in _TYPES.items() for extension in extensions.split()}


def extension_of(name: str) -> str:
    """Returns the extension of a path or key in lower case, with its dot."""
    return posixpath.splitext(name)[1].lower()


def kind_of(name: str) -> str | None:
    """Returns the `FileType.kind` that a path or key promises, if any."""
    file_type = FILE_TYPES.get(extension_of(name))
    return None if file_type is None else file_type.kind


def formats_differ(first: str, second: str) -> bool:
    """Returns whether two names promise different media formats."""
    extensions = {extension_of(first), extension_of(second)} & FILE_TYPES.keys()
    return len({FILE_TYPES[extension].signature for extension in extensions}) == 2
