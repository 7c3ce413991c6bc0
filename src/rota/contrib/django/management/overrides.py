"""Adds Rota's part to Django's data commands, without hiding a project's own versions of them."""

from pathlib import Path
from typing import Any

from django.apps import apps
from django.core.management import find_commands, load_command_class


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
