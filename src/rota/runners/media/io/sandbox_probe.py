"""Finds out which walls this machine can put around ffmpeg, by putting each around a small program and looking."""

import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import Final

from rota.runners.media.sandbox import Installation, Limits, Sandbox, SandboxLayer, installation_of

LAUNCHER: Final = str(Path(__file__).with_name("sandbox_launcher.py"))
TRY_S: Final = 20.0
_LIMITS: Final = Limits(cpu_s=10, file_bytes=1 << 20, memory_bytes=4 << 30)


def find_walls(program: Path | str, *others: Path | str, bubblewrap: str | None = None) -> Sandbox:
    """The walls that stand on this machine; it runs programs: call it in a thread.

    Args:
        program: what is run behind them: it has to start with `-version`.
        others: programs of the same build that run behind them, too.
        bubblewrap: the program; None: the one on PATH.

    Returns: bubblewrap, with seccomp if that stands inside of it, or each smaller wall that stands; none at all is
        possible.
    """
    # Without the symbolic link of a virtual environment the interpreter finds its library by itself, and faster.
    python = os.path.realpath(sys.executable)
    plain = Sandbox(python, LAUNCHER)
    if sys.platform != "linux":
        return plain
    plain = replace(plain, installations={str(each): _installation(each) for each in (program, *others)})
    wrapped = bubblewrap if bubblewrap is not None else shutil.which("bwrap")
    if wrapped is not None:
        for walls in ((SandboxLayer.BUBBLEWRAP, SandboxLayer.SECCOMP), (SandboxLayer.BUBBLEWRAP,)):
            whole = replace(plain, walls=walls, bubblewrap=os.path.abspath(wrapped))
            if _stands(whole, program):
                return whole
    standing = [
        wall
        for wall in (SandboxLayer.NETWORK_NAMESPACE, SandboxLayer.LANDLOCK, SandboxLayer.SECCOMP)
        if _stands(replace(plain, walls=(wall,)), program)
    ]
    return replace(plain, walls=tuple(standing))


def _installation(program: Path | str) -> Installation:
    """Asks the program's own loader, as ldd(1) does; a static program says its version instead."""
    try:
        listing = subprocess.run(  # noqa: S603 - a program of the settings
            [program, "-version"], env={"LD_TRACE_LOADED_OBJECTS": "1"}, stdin=subprocess.DEVNULL, capture_output=True,
            timeout=TRY_S, check=False,
        ).stdout  # fmt: skip
    except (OSError, subprocess.SubprocessError):
        listing = b""
    return installation_of(os.path.realpath(program), os.fsdecode(listing))


def _stands(isolation: Sandbox, program: Path | str) -> bool:
    with tempfile.TemporaryDirectory(prefix="rota-wall-") as folder:
        command = isolation.command(str(program), ["-version"], folder=folder, limits=_LIMITS)
        try:
            done = subprocess.run(  # noqa: S603 - our own launcher and a program of the settings
                command, cwd=folder, env={}, stdin=subprocess.DEVNULL, capture_output=True, timeout=TRY_S, check=False
            )
        except (OSError, subprocess.SubprocessError):
            return False
    return done.returncode == 0
