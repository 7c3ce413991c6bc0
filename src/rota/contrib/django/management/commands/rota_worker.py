"""`manage.py rota_worker`: the worker of this project."""

import os
import sys
from pathlib import Path
from typing import Any, ClassVar

from django.core.management.base import BaseCommand, CommandError, CommandParser

from rota.contrib.django import conf
from rota.contrib.django.isolation import DATABASES
from rota.errors import RotaError


class Command(BaseCommand):
    """Becomes `rota worker` for the program that ROTA_APP names."""

    help = "Runs this project's jobs until a signal stops it."
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """The options that people change."""
        parser.add_argument("--processes", type=int, default=1, help="worker processes (1)")
        parser.add_argument("--role", action="append", default=[], help="take only the work of this role")

    def handle(self, *_args: Any, **options: Any) -> None:
        """Replaces this process, so that signals reach the worker itself.

        Raises: CommandError if ROTA_APP is not set.
        """
        try:
            conf.program()
            DATABASES.export()
        except RotaError as error:
            raise CommandError(str(error)) from error
        argv = [sys.executable, "-m", "rota.cli.main", "worker", "rota.contrib.django.worker:app"]
        argv += [f"--role={role}" for role in options["role"]]
        # The folder of manage.py, --pythonpath and what manage.py adds; what is Python's own is found again.
        libraries = [Path(root, lib) for root in (sys.prefix, sys.base_prefix) for lib in ("lib", sys.platlibdir)]
        own = [path for path in sys.path if not any(map(Path(path).is_relative_to, libraries))]
        os.putenv("PYTHONPATH", os.pathsep.join(own))
        os.execv(sys.executable, [*argv, "--processes", str(options["processes"])])  # noqa: S606 - no shell is wanted
