"""Finds the programs and fonts that a user adds to an assembled image, before the build starts."""

import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rota.errors import RunnerError
from rota.runners.workspaces.image.io.programs import is_program, programs_in
from rota.settings import path_of

_FONT_SUFFIXES: Final = (".ttf", ".ttc", ".otf", ".otc")


@dataclass(frozen=True, slots=True)
class Additions:
    """The files of this machine that an image gets besides the standard ones.

    Attributes:
        programs: Compiled programs, and folders that hold programs together with their data.
        fonts: Font files.
    """

    programs: tuple[Path, ...] = ()
    fonts: tuple[Path, ...] = ()


def find_program(given: str) -> Path:
    """Returns the program or the program folder with this name or path. Raises `RunnerError`."""
    path = path_of(shutil.which(given) or given).absolute()
    if not given or not path.exists():
        raise RunnerError(f"Cannot find the program {given!r}. Install it, or give its path.")
    if path.is_dir():
        if not programs_in(path):
            raise RunnerError(f"There is no compiled program in {path} or in its folder bin.")
        return path.resolve()
    if not is_program(path):
        # Distributions put a script on PATH that starts a browser from a folder of its own.
        real = next(filter(is_program, sorted(Path("/usr").glob(f"lib*/*/{path.name}"))), None)
        advice = f"Use --program {real.parent}" if real else "If it starts one, name that program's folder"
        raise RunnerError(f"{path} is not a compiled, executable program. {advice} instead.")
    return path


def find_fonts(given: str) -> list[Path]:
    """Returns the font file with this path, or those below this folder. Raises `RunnerError` if there are none."""
    path = path_of(given)
    fonts = [file for file in (path, *path.rglob("*")) if file.suffix.lower() in _FONT_SUFFIXES and file.is_file()]
    if not fonts:
        raise RunnerError(f"There is no font at {path}. Name a TrueType or OpenType file, or a folder that has some.")
    return fonts
