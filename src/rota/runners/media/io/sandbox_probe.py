"""Detects which sandbox layers work on this machine, by running `ffmpeg -version` in each."""

import contextlib
import json
import os
import shutil
import struct
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import Final

from rota.errors import MediaError
from rota.io.logs.log import get_logger
from rota.runners.media.sandbox import Installation, Limits, Sandbox, SandboxLayer, installation_of
from rota.runners.media.tool_faults import last_line

LAUNCHER: Final = str(Path(__file__).with_name("sandbox_launcher.py"))
PROBE_TIMEOUT_S: Final = 20.0
_LIMITS: Final = Limits(cpu_s=10, file_bytes=1 << 20, memory_bytes=4 << 30)
_PT_INTERP: Final = 3
_PATH_BYTES_MAX: Final = 4096

log = get_logger("rota.sandbox")


def working_sandbox(program: Path | str, *others: Path | str) -> Sandbox:
    """Returns the strongest sandbox like `detect_sandbox`, and logs what it lacks. It blocks, so call it in a thread.

    Raises:
        MediaError: A program does not run even without any layer. Every layer would then seem to be unavailable, and
            the program would run unconfined once it is repaired.
    """
    for path in (program, *others):
        if (reason := _failure(_without_layers(), path)) is not None:
            raise MediaError(f"{path} cannot be started: {reason}. Repair it, or set ROTA_FFMPEG to a working ffmpeg.")
    sandbox = detect_sandbox(program, *others)
    if missing := sandbox.missing():
        log.warning("the sandbox for ffmpeg is incomplete on this system", lacks=", ".join(missing))
    return sandbox


def detect_sandbox(program: Path | str, *others: Path | str, bubblewrap: str | None = None) -> Sandbox:
    """Returns the strongest sandbox that works on this machine. It blocks, so call it in a thread.

    Args:
        program: The program to sandbox. It must accept `-version`.
        others: Other programs of the same build that will run in the sandbox.
        bubblewrap: The path of bubblewrap. By default it is searched on PATH.

    Returns:
        Bubblewrap, with seccomp if that works inside it. Otherwise every other layer that works, which may be none.
    """
    plain = replace(_without_layers(), lacks=_lacks())
    if sys.platform != "linux":
        return plain
    plain = replace(plain, installations={str(path): _installation(path) for path in (program, *others)})
    bwrap = bubblewrap if bubblewrap is not None else shutil.which("bwrap")
    if bwrap is not None:
        for layers in ((SandboxLayer.BUBBLEWRAP, SandboxLayer.SECCOMP), (SandboxLayer.BUBBLEWRAP,)):
            candidate = replace(plain, layers=layers, bubblewrap=os.path.abspath(bwrap))
            if _failure(candidate, program) is None:
                return candidate
    working = [
        layer
        for layer in (SandboxLayer.NETWORK_NAMESPACE, SandboxLayer.LANDLOCK, SandboxLayer.SECCOMP)
        if _failure(replace(plain, layers=(layer,)), program) is None
    ]
    return replace(plain, layers=tuple(working))


def _without_layers() -> Sandbox:
    # Resolve a virtual environment's symlink: the interpreter then finds its standard library faster.
    return Sandbox(os.path.realpath(sys.executable), LAUNCHER)


def _lacks() -> tuple[str, ...]:
    """Returns the protections that the launcher leaves out on this system."""
    try:
        output = subprocess.run(  # noqa: S603 - our own launcher
            [_without_layers().python, "-I", "-S", LAUNCHER, "--lacks"],
            env={},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=PROBE_TIMEOUT_S,
            check=True,
        ).stdout
        return tuple(json.loads(output))
    except OSError, ValueError, subprocess.SubprocessError:
        return ()  # A launcher that fails runs no command either.


def _installation(program: Path | str) -> Installation:
    """Has the program's loader list its libraries, as ldd(1) does. The loaders of glibc and musl both take `--list`."""
    path, listing = os.path.realpath(program), b""
    with contextlib.suppress(OSError, ValueError, struct.error, subprocess.SubprocessError):
        if loader := _loader_of(path):
            listing = subprocess.run(  # noqa: S603 - the loader of a program of the settings
                [loader, "--list", path],
                env={},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=PROBE_TIMEOUT_S,
                check=False,
            ).stdout
    return installation_of(path, os.fsdecode(listing))


def _loader_of(path: str) -> str | None:
    """Returns the dynamic loader that a program names (see elf(5)), or None for a static program or a script."""
    with open(path, "rb") as file:
        header = file.read(64)
        if not header.startswith(b"\x7fELF"):
            return None
        is_64_bit = header[4:5] == b"\x02"
        table, entry_bytes, count = struct.unpack_from("=32xQ14xHH" if is_64_bit else "=28xI10xHH", header)
        for index in range(count):
            file.seek(table + index * entry_bytes)
            kind, offset = struct.unpack_from("=I4xQ" if is_64_bit else "=II", file.read(entry_bytes))
            if kind == _PT_INTERP:
                file.seek(offset)
                return os.fsdecode(file.read(_PATH_BYTES_MAX).partition(b"\0")[0])
    return None


def _failure(sandbox: Sandbox, program: Path | str) -> str | None:
    """Returns why a program does not run in a sandbox, or None if it does."""
    try:
        with tempfile.TemporaryDirectory(prefix="rota-sandbox-") as folder:
            done = subprocess.run(  # noqa: S603 - our own launcher and a program of the settings
                sandbox.command(str(program), ["-version"], folder=folder, limits=_LIMITS),
                cwd=folder,
                env={},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=PROBE_TIMEOUT_S,
                check=False,
            )
    except subprocess.TimeoutExpired:
        return f"it does not print its version within {PROBE_TIMEOUT_S:g} s"
    except OSError as error:
        return str(error)
    return None if done.returncode == 0 else last_line(done.stderr) or f"exit code {done.returncode}"
