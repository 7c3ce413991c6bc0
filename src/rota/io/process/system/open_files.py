"""The limit on open files, which also limits the number of connections.

Many systems start a program with a soft limit of 1,024 for compatibility, so a server has to raise it. Do that only in
a process that starts no other programs, because they would inherit the raised limit.
"""

import contextlib
import sys

if sys.platform != "win32":
    import resource


def limit() -> int | None:
    """Returns the current soft limit, or None if there is none."""
    if sys.platform == "win32":
        return None
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return None if soft == resource.RLIM_INFINITY else soft


def raise_limit() -> None:
    """Raises the soft limit to the hard limit if the system allows it."""
    if sys.platform == "win32":
        return
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != hard:
        with contextlib.suppress(OSError, ValueError):  # macOS reports a hard limit that it does not grant.
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
