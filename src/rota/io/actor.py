"""Identifies the person who cancels, retries or pauses jobs. The name is recorded but never used for authorization."""

import socket

import psutil


def current_actor() -> str:
    """Returns `user@host` for this process. A user without a name appears as a numeric id."""
    return f"{psutil.Process().username()}@{socket.gethostname()}"
