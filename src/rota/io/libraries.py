"""Tells the files of Python and of installed packages from those of the application."""

import os
import sys
from typing import Final

LIBRARIES: Final = tuple(
    os.path.normcase(os.path.join(root, lib, ""))
    for root in (sys.prefix, sys.base_prefix)
    for lib in ("lib", sys.platlibdir)
)


def is_library(path: str) -> bool:
    """Returns whether a file or folder belongs to Python or to an installed package."""
    return os.path.normcase(path + os.sep).startswith(LIBRARIES)
