"""Identifies the person who cancels, retries or pauses jobs. The name is recorded but never used for authorization."""

import socket

lazy import psutil

from rota.io import native


def current_actor() -> str:
    """Returns `user@host` for this process. A user without a name appears as a numeric id."""
    try:
        user = psutil.Process().username()
    except psutil.Error, OSError:  # /proc is not mounted.
        user = native.programs.user_id()
    return f"{user}@{socket.gethostname()}"
