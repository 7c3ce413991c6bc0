"""Creates the folders of a command's outputs, also where a muxer fills in a part of a folder's name.

The HLS muxer creates its own folders for `%v`. The DASH muxer creates none, and only ffmpeg knows how many streams it
will number, so a folder is made for each likely number. The folders that no stream has used are removed afterwards.
"""

import contextlib
import posixpath
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rota.io.native import dir_fd
from rota.runners.agent.io.sessions.files import make_folders, parent_of

REPRESENTATIONS_MAX: Final = 64
"""The streams of a DASH output that get a folder. A ladder with many languages has about 30."""
NUMBERED_MAX: Final = 8
"""The most folder names of one command that are numbered. A DASH output has two: for its headers and its segments."""
_REPRESENTATION: Final = re.compile(r"\$RepresentationID(%0?\d{0,2}d)?\$")


def make_output_folders(root: Path, paths: Sequence[str]) -> list[str]:
    """Creates the folders of these outputs, and returns the new ones that may stay unused. This blocks."""
    provisional, numbered = [], set[str]()
    for path in paths:
        folder = posixpath.dirname(path)
        made = make_folders(root, path)
        provisional += [name for name in made if "%v" in name or _REPRESENTATION.search(name)]
        if _REPRESENTATION.search(folder) and folder not in numbered and len(numbered) < NUMBERED_MAX:
            numbered.add(folder)
            for number in range(REPRESENTATIONS_MAX):
                provisional += make_folders(root, f"./{_with_number(folder, number)}/segment")
    return provisional


def remove_unused(root: Path, folders: Sequence[str]) -> None:
    """Removes those results of `make_output_folders` that are empty. This blocks."""
    for name in reversed(folders):
        with contextlib.suppress(OSError), parent_of(root, name) as (parent, last):
            dir_fd.remove_folder(last, parent)


def _with_number(folder: str, number: int) -> str:
    return _REPRESENTATION.sub(lambda field: (field[1] or "%d") % number, folder)
