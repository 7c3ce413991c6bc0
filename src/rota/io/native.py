"""Selects this system's implementation of the effects that differ between POSIX and Windows.

The modules of `rota.io.posix` define the interface, and those of `rota.io.windows` have the same functions. Clients and
the media sessions of a runner use only these. See docs/adr/0035-windows.md.
"""

import sys

if sys.platform == "win32":
    lazy from rota.io.windows import (
        alarm,
        console,
        dir_fd,
        file_access,
        files,
        private_files,
        programs,
        signals,
        streams,
    )
else:
    lazy from rota.io.posix import alarm, console, dir_fd, file_access, files, private_files, programs, signals, streams

__all__ = ["alarm", "console", "dir_fd", "file_access", "files", "private_files", "programs", "signals", "streams"]
