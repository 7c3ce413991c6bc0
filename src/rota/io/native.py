"""Selects this system's implementation of the effects that differ between POSIX and Windows.

The modules of `rota.io.posix` define the interface, and those of `rota.io.windows` have the same functions. Clients and
the media sessions of a runner use only these. See docs/adr/0035-windows.md.
"""

import sys

if sys.platform == "win32":
    from rota.io.windows import dir_fd, files, private_files, signals
else:
    from rota.io.posix import dir_fd, files, private_files, signals

__all__ = ["dir_fd", "files", "private_files", "signals"]
