"""`manage.py rota_worker`: runs the project's jobs."""

import os
import sys
from pathlib import Path
from typing import Any, ClassVar

from django.core.management.base import BaseCommand, CommandError, CommandParser

from rota.contrib.django import conf
from rota.contrib.django.isolation import DATABASES
from rota.errors import RotaError


class Command(BaseCommand):
    """Executes `rota worker` for the app that ROTA_APP names."""

    help = "Runs this project's jobs until a signal stops it."
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Adds the most commonly needed options of `rota worker`."""
        parser.add_argument("--processes", type=int, default=1, help="The number of worker processes. Default: 1.")
        parser.add_argument("--role", action="append", default=[], help="Run only this role's kinds. May be repeated.")

    def handle(self, *_args: Any, **options: Any) -> None:
        """Replaces this process, so that signals reach the worker itself.

        Raises:
            CommandError: ROTA_APP is not set.
        """
        try:
            conf.program()
            DATABASES.export()
        except RotaError as error:
            raise CommandError(str(error)) from error
        argv = [sys.executable, "-m", "rota.cli.main", "worker", "rota.contrib.django.worker:app"]
        argv += [f"--role={role}" for role in options["role"]]
        # Pass on the folder of manage.py, --pythonpath and whatever manage.py added. Python finds its own libraries.
        libraries = [Path(root, lib) for root in (sys.prefix, sys.base_prefix) for lib in ("lib", sys.platlibdir)]
        project_paths = [path for path in sys.path if not any(map(Path(path).is_relative_to, libraries))]
        os.putenv("PYTHONPATH", os.pathsep.join(project_paths))
        os.execv(sys.executable, [*argv, "--processes", str(options["processes"])])  # noqa: S606 - no shell is wanted
