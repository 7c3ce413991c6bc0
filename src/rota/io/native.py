"""Selects this system's implementation of the effects that differ between POSIX and Windows.

The modules of `rota.io.posix` define the interface, and those of `rota.io.windows` have the same functions. Clients and
the media sessions of a runner use only these. See docs/adr/0035-windows.md.
"""

import sys
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING

if not TYPE_CHECKING:

    def __getattr__(name: str) -> ModuleType:
        """Imports a module on first use, so that a command loads only the effects that it needs."""
        if name not in __all__:
            raise AttributeError(name)
        return import_module(f"rota.io.{'windows' if sys.platform == 'win32' else 'posix'}.{name}")

elif sys.platform == "win32":
    from rota.io.windows import alarm, console, dir_fd, file_access, files, private_files, programs, signals, streams
else:
    from rota.io.posix import alarm, console, dir_fd, file_access, files, private_files, programs, signals, streams

__all__ = ["alarm", "console", "dir_fd", "file_access", "files", "private_files", "programs", "signals", "streams"]
