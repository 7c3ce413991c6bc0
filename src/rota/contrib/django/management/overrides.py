"""Adds Rota's part to Django's data commands, without hiding a project's own versions of them."""

import functools
from pathlib import Path
from typing import Any

from django.apps import apps
from django.core.management import find_commands, load_command_class
from django.core.management.commands import dumpdata, loaddata
from django.db import connections

from rota.contrib.django import dumps, fixtures


class Override:
    """A mixin for a command that replaces one of Django's. Django would ignore that of an app listed after Rota's."""

    def __new__(cls, *args: Any, **options: Any) -> Any:
        """Returns the command of such an app, if there is one. If it extends Django's, it gets Rota's part too."""
        if Override in cls.__bases__:
            name, configs = cls.__module__.rpartition(".")[2], list(apps.get_app_configs())
            for config in configs[configs.index(apps.get_app_config("rota")) + 1 :]:
                if name in find_commands(str(Path(config.path, "management"))):
                    other = type(load_command_class(config.name, name))
                    if issubclass(other, cls.__bases__[-1]) and not issubclass(other, cls):
                        other = type("Command", (cls, other), {"__module__": other.__module__})
                    return other(*args, **options)
        return super().__new__(cls)


@functools.cache
def keep_jobs_whole() -> None:
    """Wraps Django's own `dumpdata` and `loaddata`, so that no command that builds on them loses a part of a job."""
    dump, load = dumpdata.Command.handle, loaddata.Command.loaddata

    def dump_whole_jobs(command: Any, *labels: str, **options: Any) -> Any:
        token = dumps.DUMPING.set(True)
        try:
            return dump(command, *labels, **options)
        finally:
            dumps.DUMPING.reset(token)

    def load_jobs_together(command: Any, fixture_labels: Any) -> None:
        jobs: list[Any] = []
        token = fixtures.COLLECTED.set(jobs)
        try:
            load(command, fixture_labels)
        finally:
            fixtures.COLLECTED.reset(token)
        for message in fixtures.restore(jobs, connections[command.using]) if jobs else ():
            command.stderr.write(message)

    dumpdata.Command.handle, loaddata.Command.loaddata = dump_whole_jobs, load_jobs_together
