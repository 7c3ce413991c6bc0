"""Prepares a release: `./dev release VERSION` and `./dev build`."""

import shlex
import subprocess
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[2]


class ReleaseError(Exception):
    """A step cannot be done. The message says why."""


def run(*argv: str | Path, folder: Path = ROOT, environ: dict[str, str] | None = None) -> str:
    """Runs a program and returns its output. Raises `ReleaseError` with that output if it fails."""
    done = subprocess.run(argv, cwd=folder, env=environ, capture_output=True, text=True, check=False)  # noqa: S603
    if done.returncode != 0:
        raise ReleaseError(f"{done.stdout}{done.stderr}This command failed: {shlex.join(map(str, argv))}")
    return done.stdout
