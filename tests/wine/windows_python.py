"""Runs a Windows Python under Wine, with this checkout's Rota. `install.sh` beside this file prepares that Python."""

import os
import shutil
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import psutil

from tests.integration.programs import WAIT_S, Done, Program, clean_environment
from tests.postgres_servers import unavailable
from tests.wine.translation import write_translation

ROTA = ("-P", "-m", "rota")
# Wine starts its desktop with the first program that needs one. It would inherit that program's pipes and job object.
KEEP_DESKTOP = (
    "import ctypes, time; ctypes.windll.user32.GetDesktopWindow(); print('ready', flush=True); time.sleep(1e6)"
)


def windows_path(path: Path) -> str:
    """Returns a path of this machine as a program under Wine sees it."""
    return "Z:" + str(path).replace("/", "\\")


@dataclass(frozen=True, slots=True)
class WindowsPython:
    """A Python, a Wine prefix of its own and Rota's translated source. The methods take arguments of `python.exe`."""

    program: Path
    prefix: Path
    source: Path

    def environment(self, more: Mapping[str, str] | None = None) -> dict[str, str]:
        own = {
            "WINEPREFIX": str(self.prefix),
            "WINEDEBUG": "-all",
            "WINEDLLOVERRIDES": "mscoree,mshtml,winemenubuilder.exe=",  # Wine would offer to download the first two.
            "LC_ALL": "C.UTF-8",
            "DISPLAY": "",
            "PYTHONPATH": windows_path(self.source),
            "PYTHONUTF8": "1",  # The default of Python 3.15.
        }
        environment = clean_environment(own | dict(more or {}))
        del environment["SSL_CERT_FILE"]
        return environment

    def run(
        self,
        args: Sequence[str],
        *,
        folder: Path,
        environ: Mapping[str, str] | None = None,
        stdin: str = "",
        timeout_s: float = WAIT_S,
    ) -> Done:
        """Runs Python to completion."""
        done = subprocess.run(
            ["wine", self.program, *args],
            cwd=folder,
            env=self.environment(environ),
            input=stdin.encode(),
            capture_output=True,
            timeout=timeout_s,
            check=False,
        )
        return Done(done.returncode, done.stdout.decode(errors="replace"), done.stderr.decode(errors="replace"))

    @contextmanager
    def running(
        self, args: Sequence[str], *, folder: Path, environ: Mapping[str, str] | None = None, name: str = "python"
    ) -> Iterator[Program]:
        """Runs Python in the background, and kills it at the end of the block. Its stdout and stderr are merged."""
        output = folder.with_name(f"{folder.name}-{name}.out")
        # Python under Wine does not start if its output is a file of this machine.
        with (
            output.open("wb", buffering=0) as file,
            subprocess.Popen(
                ["wine", self.program, *args],
                cwd=folder,
                env=self.environment(environ),
                bufsize=0,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            ) as popen,
        ):
            copying = threading.Thread(target=shutil.copyfileobj, args=(popen.stdout, file), daemon=True)
            copying.start()
            try:
                yield Program(popen, output, Path(os.devnull))
            finally:
                popen.kill()
                copying.join(WAIT_S)

    def ffmpegs(self) -> list[psutil.Process]:
        """Returns the ffmpeg processes of this prefix's runners. Wine does not make them children of their runner."""
        return [
            process
            for process in psutil.process_iter(["cmdline", "environ"])
            if "-progress" in (process.info["cmdline"] or ())
            and (process.info["environ"] or {}).get("WINEPREFIX") == str(self.prefix)
        ]


@contextmanager
def windows_python(folder: Path) -> Iterator[WindowsPython]:
    """Creates a Wine prefix in an empty folder, and ends all its processes at the end of the block."""
    installation = os.environ.get("ROTA_DEV_WINDOWS_PYTHON")
    if not installation or not shutil.which("wine"):
        unavailable("wine", "needs Wine, and ROTA_DEV_WINDOWS_PYTHON: see tests/wine/install.sh")
    python = WindowsPython(Path(installation).absolute() / "python.exe", folder / "prefix", folder / "src")
    write_translation(python.source)

    def call(*argv: str, check: bool = True) -> None:
        quiet = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
        subprocess.run(argv, env=python.environment(), timeout=WAIT_S, check=check, **quiet)

    with ExitStack() as stack:
        stack.callback(call, "wineserver", "--kill", check=False)
        call("wine", "wineboot", "--init")
        call("wine", "winecfg", "-v", "win10")
        call("wineserver", "--wait")
        # Wine's services inherit the pipes of the first program, so that one must not be waited for.
        desktop = subprocess.Popen(
            ["wine", python.program, "-c", KEEP_DESKTOP],
            cwd=folder,
            env=python.environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        stack.enter_context(desktop)
        stack.callback(desktop.kill)
        assert desktop.stdout.readline().strip() == b"ready", "Python does not start under Wine"
        yield python
