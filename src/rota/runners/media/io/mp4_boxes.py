"""Recognizes a truncated MP4 or QuickTime file, and a piece of a fragmented one, from its top-level boxes.

ffprobe logs no error if a file ends between two packets or inside its last one, and it cannot read a piece at all.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

BOXES_MAX: Final = 100_000
"""How many boxes are read. A fragmented file has two for each fragment, and other files have a handful."""
HEADER_BYTES_MAX: Final = 1024 * 1024
"""An initialization segment lists no packets, so it has a few kilobytes."""

_NEEDED: Final = frozenset({b"moov", b"moof", b"mdat"})
"""The boxes that hold the index and the packets. Some cameras append data that only looks like another box."""


def ends_inside_a_box(path: Path, start: int = 0, end: int | None = None) -> bool:
    """Returns whether a file, or a range of it, ends before the stated end of its index or its packets."""
    with path.open("rb") as file:
        return any(name in _NEEDED and not is_whole for name, is_whole in _boxes(file, start, end))


def is_fragment(path: Path) -> bool:
    """Returns whether the file is a complete media segment or initialization segment of HLS or DASH."""
    with path.open("rb") as file:
        boxes = dict(_boxes(file))
        file.seek(0)
        if not all(boxes.values()):
            return False
        if b"moov" in boxes:
            return b"mdat" not in boxes and b"mvex" in file.read(HEADER_BYTES_MAX)
        return b"moof" in boxes and b"mdat" in boxes


def _boxes(file: BinaryIO, start: int = 0, end: int | None = None) -> Iterator[tuple[bytes, bool]]:
    """Yields the name of each box, and whether the file holds all of it."""
    end = os.fstat(file.fileno()).st_size if end is None else end
    for _ in range(BOXES_MAX):
        file.seek(start)
        header = file.read(16)
        size = int.from_bytes(header[:4])
        if size == 1:
            size = int.from_bytes(header[8:])
        start += size
        if len(header) >= 8:
            yield header[4:8], start <= end
        # This is the end of the file, or a box of size 0, which extends to the end.
        if size < 8 or start >= end:
            return
