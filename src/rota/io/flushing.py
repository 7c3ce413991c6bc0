"""For processes that end without the hooks of `atexit`, or are killed: what these would have written out."""

import contextlib
import io
import sys

from rota.io import tracing


def by_lines() -> None:
    """Has each printed line written at once, also to a file or a pipe: a process that is killed cannot `flush`."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)


def flush() -> None:
    """Writes out what was printed, and the spans that wait for their batch."""
    for stream in (sys.stdout, sys.stderr):
        # The disk may be full, and a handler may have closed them or taken them away.
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()
    tracing.export()
