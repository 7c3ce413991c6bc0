"""Moves an app's plain functions to child processes, for `--pool process`.

A child finds them through the app instead of by their names, so closures and methods run there too.
"""

import sys
from collections.abc import Iterator, Mapping
from dataclasses import replace
from types import ModuleType

from rota.errors import SettingsError
from rota.worker.handlers.handler import Handler


def in_children(handlers: Mapping[str, Handler], *, app: object) -> dict[str, Handler]:
    """Returns the handlers, with each plain function in a child process unless it asks for a thread."""
    variable = variable_of(app)
    return {
        name: one if one.is_async or one.kind.isolation == "thread" else replace(one, in_child=True, app_at=variable)
        for name, one in handlers.items()
    }


def variables_of(app: object) -> Iterator[tuple[str, str]]:
    """Yields the module and the name of each variable that holds the app, starting with the outermost import."""
    for module_name, module in reversed(list(sys.modules.items())):
        # multiprocessing lists the main module under a second name.
        if type(module) is ModuleType and module.__name__ == module_name:
            for name, value in list(vars(module).items()):
                if value is app:
                    yield module_name, name


def variable_of(app: object) -> tuple[str, str]:
    """Returns the first of `variables_of`."""
    if (variable := next(variables_of(app), None)) is not None:
        return variable
    raise SettingsError(
        "With --pool process (the setting pool), child processes import the app. "
        "Assign it to a variable at the top level of a module."
    )
