"""Detects which sandbox layers work on this machine, by running `ffmpeg -version` in each."""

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
PROBE_TIMEOUT_S: Final = 20.0
_LIMITS: Final = Limits(cpu_s=10, file_bytes=1 << 20, memory_bytes=4 << 30)


def detect_sandbox(program: Path | str, *others: Path | str, bubblewrap: str | None = None) -> Sandbox:
    """Returns the strongest sandbox that works on this machine. It blocks, so call it in a thread.

    Args:
        program: The program to sandbox. It must accept `-version`.
        others: Other programs of the same build that will run in the sandbox.
        bubblewrap: The path of bubblewrap. By default it is searched on PATH.

    Returns:
        Bubblewrap, with seccomp if that works inside it. Otherwise every other layer that works, which may be none.
    """
    # Resolve a virtual environment's symlink: the interpreter then finds its standard library faster.
    python = os.path.realpath(sys.executable)
    plain = Sandbox(python, LAUNCHER)
    if sys.platform != "linux":
        return plain
    plain = replace(plain, installations={str(path): _installation(path) for path in (program, *others)})
    bwrap = bubblewrap if bubblewrap is not None else shutil.which("bwrap")
    if bwrap is not None:
        for layers in ((SandboxLayer.BUBBLEWRAP, SandboxLayer.SECCOMP), (SandboxLayer.BUBBLEWRAP,)):
            candidate = replace(plain, layers=layers, bubblewrap=os.path.abspath(bwrap))
            if _works(candidate, program):
                return candidate
    working = [
        layer
        for layer in (SandboxLayer.NETWORK_NAMESPACE, SandboxLayer.LANDLOCK, SandboxLayer.SECCOMP)
        if _works(replace(plain, layers=(layer,)), program)
    ]
    return replace(plain, layers=tuple(working))


def _installation(program: Path | str) -> Installation:
    """Has the program's loader list its libraries, as ldd(1) does. A static program prints its version instead."""
    try:
        listing = subprocess.run(  # noqa: S603 - a program of the settings
            [program, "-version"], env={"LD_TRACE_LOADED_OBJECTS": "1"}, stdin=subprocess.DEVNULL, capture_output=True,
            timeout=PROBE_TIMEOUT_S, check=False,
        ).stdout  # fmt: skip
    except (OSError, subprocess.SubprocessError):
        listing = b""
    return installation_of(os.path.realpath(program), os.fsdecode(listing))


def _works(sandbox: Sandbox, program: Path | str) -> bool:
    with tempfile.TemporaryDirectory(prefix="rota-sandbox-") as folder:
        command = sandbox.command(str(program), ["-version"], folder=folder, limits=_LIMITS)
        try:
            done = subprocess.run(  # noqa: S603 - our own launcher and a program of the settings
                command,
                cwd=folder,
                env={},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=PROBE_TIMEOUT_S,
                check=False,
            )
        except (OSError, subprocess.SubprocessError):
            return False
    return done.returncode == 0
