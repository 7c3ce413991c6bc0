"""Runs the short commands of a container runtime, such as `info` and `rm`."""

import asyncio
import os
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

TIMEOUT_S: Final = 30.0
"""An engine that takes longer to answer is treated as broken."""


@dataclass(frozen=True, slots=True)
class Output:
    """The result of a command.

    Attributes:
        stdout: What it printed.
        error: Why it failed, or `None` if it succeeded.
    """

    stdout: str
    error: str | None


def find_program(name: str) -> str | None:
    """Returns the absolute path of a program on PATH."""
    found = shutil.which(name)
    return None if found is None else os.path.abspath(found)


async def run_program(argv: Sequence[str]) -> Output:
    """Runs a command to its end. A cancellation does not interrupt it, which could leave an engine's state broken."""
    try:
        done = await asyncio.to_thread(
            subprocess.run,
            argv,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            cwd="/",
            timeout=TIMEOUT_S,
            start_new_session=True,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return Output("", f"it does not answer within {TIMEOUT_S:g} s")
    except OSError as error:
        return Output("", str(error))
    reason = done.stderr.strip().rpartition("\n")[2].rstrip(".") or f"exit code {done.returncode}"
    return Output(done.stdout, reason if done.returncode else None)
