"""Virtual environments for peers (other systems to compare with), installed once in the user's cache directory."""

import asyncio
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from bench.queue.peers import NotInstalled
from bench.report import NotMeasured


async def run_program(venv: Path, program: Path, *args: str, name: str, timeout_s: float) -> Any:
    """Runs a Python script in a peer's environment and returns its last line of output, parsed as JSON.

    Args:
        venv: The directory of the virtual environment.
        program: The script to run.
        args: The script's arguments.
        name: The peer's name, for error messages.
        timeout_s: How long the script may run.

    Raises:
        NotMeasured: The script failed or timed out.
    """
    # Some peers do not remove their temporary files, so they get a TMPDIR that is deleted afterwards.
    with tempfile.TemporaryDirectory(prefix="rota-peer-") as folder:
        process = await asyncio.create_subprocess_exec(
            venv / "bin" / "python",
            program,
            *args,
            env={**os.environ, "TMPDIR": folder},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            out, err = await asyncio.wait_for(process.communicate(), timeout_s)
        except TimeoutError:
            raise NotMeasured(f"{name} took longer than {timeout_s:g} s") from None
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
    if process.returncode:
        raise NotMeasured(f"{name}: {err.decode(errors='replace').strip()[-300:]}")
    return json.loads(out.splitlines()[-1])


def install(venv: Path, requirements_file: Path, name: str) -> None:
    """Creates a virtual environment from a requirements file, or rebuilds it if the file has changed.

    Args:
        venv: The directory of the virtual environment.
        requirements_file: The pip requirements file.
        name: The names of the peers, for error messages.

    Raises:
        NotInstalled: The installation failed.
    """
    requirements = requirements_file.read_text()
    stamp = venv / "peers.txt"
    if stamp.exists() and stamp.read_text() == requirements:
        return
    try:
        subprocess.run([sys.executable, "-m", "venv", "--clear", venv], check=True)
        pip = [venv / "bin" / "python", "-m", "pip", "install", "-q", "-r", requirements_file]
        subprocess.run(pip, check=True, stdout=sys.stderr)
    except (OSError, subprocess.CalledProcessError) as error:
        raise NotInstalled(f"{name} could not be installed: {error}") from error
    stamp.write_text(requirements)
