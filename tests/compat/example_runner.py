"""Runs example programs on this checkout, each in a fork, so that Rota is imported only once.

Each line of the input is a JSON list of a program's path and a DSN. The answer is a line with the exit status. The
program's output goes to files beside it, followed by the tasks that it has declared.
"""

import atexit
import gc
import importlib
import json
import os
import runpy
import signal
import sys
import threading
from pathlib import Path

from rota import App

TIMEOUT_S = 120
PRELOADED = ("rota.testing", "aiohttp.web", "fastapi", "flask", "psycopg", "sqlalchemy.ext.asyncio", "sqlalchemy.orm")
"""What several examples import, and what takes longer than running them."""


def run(program, dsn):
    signal.alarm(TIMEOUT_S)
    os.chdir(program.parent)
    os.environ["ROTA_DSN"] = dsn
    sys.path.insert(0, str(program.parent))
    sys.argv = [program.name]
    for number, suffix in ((1, ".out"), (2, ".err")):
        os.dup2(os.open(program.with_suffix(suffix), os.O_WRONLY | os.O_CREAT | os.O_TRUNC), number)
    if program.name.startswith("test_"):
        import pytest

        os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
        sys.exit(pytest.main(["-qq", program.name]))
    for value in runpy.run_path(str(program), run_name="__main__").values():
        if isinstance(value, App):
            print("tasks:", sorted(value._handlers))


def exit_quickly():
    """Exits as the interpreter does, but without freeing the modules, for which a fork would copy all its memory."""
    threading._shutdown()
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(0)


if __name__ == "__main__":
    gc.disable()
    for module in PRELOADED:
        importlib.import_module(module)
    importlib.import_module("rota.app.worker_setup")
    gc.freeze()
    gc.enable()
    for line in sys.stdin:
        path, dsn = json.loads(line)
        if os.fork() == 0:
            run(Path(path), dsn)
            exit_quickly()
        print(os.waitstatus_to_exitcode(os.wait()[1]), flush=True)
