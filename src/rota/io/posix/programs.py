"""Command lines, and the programs that a client starts."""

import os
import shlex
import signal
from collections.abc import Mapping, Sequence
from typing import NoReturn


def split(command: str) -> list[str]:
    """Splits a command line into words, as this system's users write it. Raises `ValueError` for an unclosed quote."""
    return shlex.split(command)


def join(words: Sequence[str]) -> str:
    """Returns a command line that a user can paste into this system's shell."""
    return shlex.join(words)


def kill(pid: int) -> None:
    """Kills a program that was started in a new session, with its children. May raise `ProcessLookupError`."""
    os.killpg(pid, signal.SIGKILL)


def become(argv: Sequence[str], environ: Mapping[str, str]) -> NoReturn:
    """Turns this process into another program, whose path is the first argument."""
    os.execve(argv[0], list(argv), environ)  # noqa: S606 - no shell is wanted


def user_id() -> str:
    """Identifies this process's user, who may have no name."""
    return str(os.getuid())
