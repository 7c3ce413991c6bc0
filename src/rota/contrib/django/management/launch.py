"""Starts the `rota` command for this project from a management command."""

import argparse
import os
import runpy
import shutil
import sys
import threading
from collections.abc import Sequence

from django.core.management.base import CommandError
from django.db import connections

from rota.contrib.django import observing
from rota.contrib.django.isolation import DATABASES
from rota.contrib.django.project import STARTUP_MODULE
from rota.errors import RotaError
from rota.formats.hints import ROTA
from rota.io import command_name, preload
from rota.io.libraries import is_library
from rota.io.native import programs
from rota.io.posix_only import is_posix
from rota.io.postgres import framework
from rota.settings import django_setting
lazy from rota.io.process.forks.fork_safety import has_threads


def split_argv(argv: Sequence[str]) -> tuple[str, list[str]]:
    """Returns the command that runs `rota` as this command line runs Django, and the arguments that are left."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--settings")
    parser.add_argument("--pythonpath")
    known, args = parser.parse_known_args(argv[2:])
    options = [f"--{name}={value}" for name, value in vars(known).items() if value is not None]
    return programs.join([*_django_command(argv[0]), "rota", *options]), args


def _django_command(script: str) -> list[str]:
    if script.endswith(os.path.join("django", "__main__.py")):
        return [_python(), "-m", "django"]
    if script.endswith(".py"):
        return [_python(), os.path.normpath(script)]
    return [os.path.basename(script) if shutil.which(os.path.basename(script)) == script else script]


def _python() -> str:
    """Returns `python` if that runs this interpreter, as in an activated environment, and otherwise its path."""
    found = shutil.which("python")
    return "python" if found and os.path.dirname(found) == os.path.dirname(sys.executable) else sys.executable


def rota_command(args: Sequence[str]) -> tuple[list[str], dict[str, str]]:
    """Returns the command line and the environment that run `rota` with this process's settings and import path.

    Raises:
        CommandError: The database settings are invalid.
    """
    try:
        DATABASES.export()
    except RotaError as error:
        raise CommandError(str(error)) from error
    environ = {
        **os.environ,
        preload.VARIABLE: STARTUP_MODULE,
        command_name.VARIABLE: str(ROTA),
        framework.ADVICE_VARIABLE: framework.migration_advice(),
        django_setting.VARIABLE: django_setting.exported(),
    }
    # Pass on the folder of manage.py, --pythonpath and whatever manage.py added. Python finds its own libraries, but
    # agents such as opentelemetry-instrument add a folder inside them to PYTHONPATH.
    given = [os.path.abspath(path) for path in environ.get("PYTHONPATH", "").split(os.pathsep) if path]
    paths = [path for path in sys.path if path in given or not is_library(path)]
    environ["PYTHONPATH"] = os.pathsep.join(dict.fromkeys([*paths, *filter(is_library, given)]))
    return [sys.executable, "-m", "rota.cli.main", *args], environ


def exec_rota(args: Sequence[str]) -> None:
    """Turns this process into `rota`, so that signals reach the command itself."""
    argv, environ = rota_command(args)
    if not _keeps_imports(args):
        observing.end()
        programs.become(argv, environ)
    connections.close_all()
    os.environ.update(environ)
    observing.begin(STARTUP_MODULE)
    sys.argv[:] = ["rota", *args]
    runpy.run_module("rota", run_name="__main__")


def _keeps_imports(args: Sequence[str]) -> bool:
    """Returns whether the command runs in this interpreter, which saves a worker the second import of the project."""
    if "worker" not in args[:1] or not is_posix():
        return False
    return (
        # These options change the environment, which the project may have read already.
        not any(arg.startswith(("--env-file", "--dsn", "--schema", "--database")) for arg in args)
        and threading.current_thread() is threading.main_thread()
        # Process 1 forks, which would lose the project's threads.
        and (os.getpid() != 1 or not has_threads())
    )
