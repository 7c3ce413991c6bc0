"""Selects this system's way to start ffmpeg and ffprobe. Both modules have the same names."""

import sys

if sys.platform == "win32":
    from rota.runners.media.io import windows_launcher as launcher
else:
    from rota.runners.media.io import posix_launcher as launcher

__all__ = ["launcher"]
