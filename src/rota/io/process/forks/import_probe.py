"""Observes the modules that were imported before `import_watch` could begin, such as Django's settings.

A second interpreter imports them again, while this one imports the rest of the program.
"""

import contextlib
import gc
import importlib
import json
import os
import subprocess
import sys
from collections.abc import Callable, Sequence
from types import ModuleType
from typing import Final

from rota.io.process.cleanup import own_files
from rota.io.process.forks.import_watch import watch
lazy from rota.io.process import exit_hooks

WAIT_S: Final = 60.0
UNOBSERVED: Final = "began before it could be observed"
_PROGRAM: Final = f"import sys; sys.path[:] = sys.argv[2:]; import {__name__} as probe; probe.main(sys.argv[1])"


def start(first: str, *, trusted: Sequence[str]) -> Callable[[], str | None]:
    """Starts the probe, and returns a function that waits for its doubt.

    Args:
        first: The module to import first.
        trusted: The packages that need no probe.
    """
    skipped = {*sys.stdlib_module_names, *trusted, "rota", "__main__"}
    names = sorted(
        name
        for name, module in list(sys.modules.items())
        if name.partition(".")[0] not in skipped and type(module) is ModuleType and "__file__" in vars(module)
    )
    request = json.dumps({"modules": [first, *names], "argv": sys.argv})
    try:
        process = subprocess.Popen(  # noqa: S603 - this interpreter
            [sys.executable, "-c", _PROGRAM, request, *map(str, sys.path)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
    except OSError:
        return lambda: UNOBSERVED

    def doubt() -> str | None:
        with process:
            try:
                return str(json.loads(process.communicate(timeout=WAIT_S)[0])) or None
            except subprocess.TimeoutExpired, ValueError:
                process.kill()
                return UNOBSERVED

    return doubt


def main(request: str) -> None:
    """Imports the modules, and prints the doubt as JSON."""
    gc.disable()
    given = json.loads(request)
    sys.argv[:] = given["argv"]
    with open(os.dup(1), "w", encoding="utf-8") as answer:
        os.dup2(2, 1)
        observed = watch()
        for name in given["modules"]:
            # If a module works only in the original process, a fresh worker could not import it either.
            with contextlib.suppress(Exception):
                importlib.import_module(name)
        # The original process has not recorded the seeds, so its forks would lose them.
        json.dump(observed.end() or ("seeded a random generator" if observed.generators.seeded else ""), answer)
    if own_files.owns_any():
        exit_hooks.exit_after_import()
    os._exit(0)
