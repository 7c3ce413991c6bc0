"""For processes that end without the hooks of `atexit`, or are killed: what these would have written out."""

import contextlib
import io
import logging
import sys
from typing import Final

from rota.io import tracing

AT_EXIT_S: Final = 2.0
"""How long a process that ends waits for Sentry, which is that SDK's own default."""


def by_lines() -> None:
    """Has each printed line written at once, also to a file or a pipe: a process that is killed cannot `flush`."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)


def flush(*, wait_s: float = tracing.EXPORT_S) -> None:
    """Writes out what was printed or logged, and the spans and Sentry events that wait to be sent.

    Args:
        wait_s: how long to wait for Sentry.
    """
    # The list that `logging.shutdown` uses. A child process goes on afterwards, so nothing is closed.
    for reference in list(getattr(logging, "_handlerList", ())):
        with contextlib.suppress(Exception):
            reference().flush()
    for stream in (sys.stdout, sys.stderr):
        # The disk may be full, and a handler may have closed them or taken them away.
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()
    tracing.export()
    sentry = sys.modules.get("sentry_sdk")
    if sentry is not None:
        with contextlib.suppress(Exception):
            sentry.flush(timeout=wait_s)
