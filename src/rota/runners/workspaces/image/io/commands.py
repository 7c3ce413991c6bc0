"""Runs the programs that a build needs, and turns their failures into errors."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final

from rota.errors import RunnerError

QUICK_S: Final = 120
"""The time limit of a command that only answers a question."""
SLOW_S: Final = 3600
"""The time limit of a command that downloads or unpacks."""
QUOTED_LINES: Final = 15
"""How much of each end of the output an error quotes. npm prints the cause first, and then its whole usage."""

Report = Callable[[str], object]
"""Is called with a description of each step of a build, before the step starts."""


def output_of(*argv: str | Path, failure: str, cwd: Path | None = None, timeout_s: int = QUICK_S) -> str:
    """Runs a command and returns its stdout.

    Raises:
        RunnerError: The command failed. The message is `failure`, followed by both ends of the command's output.
    """
    try:
        done = subprocess.run(  # noqa: S603 - no shell
            argv, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout_s, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise RunnerError(f"{failure}: {error}") from error
    if done.returncode != 0:
        lines = (done.stderr or done.stdout).decode(errors="replace").strip().splitlines()
        if len(lines) > 2 * QUOTED_LINES:
            lines[QUOTED_LINES:-QUOTED_LINES] = ["…"]
        raise RunnerError("\n".join([f"{failure} (exit status {done.returncode}):", *lines]))
    return done.stdout.decode(errors="replace").strip()
