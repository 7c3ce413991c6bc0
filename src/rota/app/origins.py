"""Finds the modules of an app and of its tasks, by which workers recognize another program."""

import sys
from collections import defaultdict
from pathlib import Path
from typing import Final

from rota.app.declarations import Declarations
from rota.queue.fleet.origins import Module, Origins
from rota.settings.django_setting import django_settings_module
from rota.tasks.definition import importable_name
from rota.worker.handlers.handler import PAYLOAD_TYPE
from rota.worker.handlers.task_arguments import Arguments
from rota.worker.io.children.pooling import variables_of

ADAPTERS: Final = "rota.contrib."
"""Every project has these modules, and Celery's tasks have their handlers there."""


def origins_of(app: Declarations) -> Origins:
    """Describes an app and all of its tasks, whichever of them this worker runs."""
    tasks = defaultdict[str, list[str]](list)
    for name, (handler, _options) in app._functions.items():
        arguments = getattr(handler, PAYLOAD_TYPE, None)
        function = arguments.function if isinstance(arguments, Arguments) else handler
        module = getattr(function, "__module__", None) or "__main__"
        if not module.startswith(ADAPTERS):
            tasks[module].append(name)
    holders = [module for module, _variable in variables_of(app) if not module.startswith(ADAPTERS)]
    # An app that a factory has returned, or Rota has created for a Django project, may be in no variable.
    holders = holders or [django_settings_module() or "__main__"]
    return Origins(
        app=tuple(_module(name, []) for name in holders),
        modules=tuple(_module(name, declared) for name, declared in tasks.items()),
    )


def _module(imported_as: str, tasks: list[str]) -> Module:
    name = importable_name(imported_as)
    if not (file := getattr(sys.modules.get(imported_as), "__file__", None)):
        return Module(name, tasks=tuple(tasks))
    path = Path(file).absolute()
    path = path.parent if path.stem == "__init__" else path.with_suffix("")
    if name == path.name:
        # The scripts billing/main.py and crm/main.py differ only in their packages.
        for folder in path.parents:
            if not (folder / "__init__.py").is_file():
                break
            name = f"{folder.name}.{name}"
    # A folder's name may have bytes that are not text.
    return Module(name, ".".join(path.parts[1:]).encode(errors="replace").decode(), tuple(tasks))
