"""Command lines, and the programs that a client starts. See `rota.io.posix.programs`."""

import contextlib
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import Final, NoReturn

assert sys.platform == "win32"

import psutil
import win32api

_PLAIN_WORD: Final = re.compile(r"[\w+=:./\\~-]+")


def split(command: str) -> list[str]:
    """Splits a command line into words. A backslash is part of a path, and escapes nothing."""
    lexer = shlex.shlex(command, posix=True)
    lexer.whitespace_split, lexer.commenters, lexer.escape = True, "", ""
    return list(lexer)


def join(words: Sequence[str]) -> str:
    """Returns a command line with double quotes, because cmd.exe knows no others."""
    return " ".join(word if _PLAIN_WORD.fullmatch(word) else '"' + word.replace('"', '""') + '"' for word in words)


def kill(pid: int) -> None:
    """Kills a program, with the descendants that can still be traced to it."""
    with contextlib.suppress(psutil.Error):
        program = psutil.Process(pid)
        for process in (*program.children(recursive=True), program):
            with contextlib.suppress(psutil.Error):
                process.kill()


def become(argv: Sequence[str], environ: Mapping[str, str]) -> NoReturn:
    """Runs a program, and exits with its status. The `exec` of Windows would exit at once, with 0."""
    for number in (signal.SIGINT, signal.SIGBREAK):
        signal.signal(number, lambda *_: None)  # The console sends these to the program too.
    sys.stdout.flush()
    sys.exit(subprocess.call(argv, env=environ, stdin=0, stdout=1, stderr=2))  # noqa: S603


def user_id() -> str:
    """Identifies this process's user."""
    return str(win32api.GetUserName())
