"""Finds the tasks and schedules of a Django project that a worker does not run."""

import pkgutil
import sys
from collections.abc import Iterable, Iterator
from typing import Final

from django.apps import apps

from rota.app.blueprint import Blueprint
from rota.app.declarations import DECLARERS, Declarations, TaskDecorators
from rota.contrib.django import conf, discovery
from rota.io.libraries import is_library
from rota.settings.django_setting import django_settings_module

USUAL_MODULES: Final = ("tasks", "jobs", "schedules", "cron", "periodic", "periodic_tasks")
"""The modules of a Django app in which people expect tasks to be found."""
NAMES_MAX: Final = 5
"""How many names one warning lists."""


def ignored_tasks(app: Declarations) -> Iterator[str]:
    """Reports the tasks and schedules of other apps and of blueprints, unless this app has them too."""
    for other in list(DECLARERS.values()):
        names = [name for name in other._functions if not _has(app, other, name)]
        if not names:
            continue
        modules = sorted({getattr(other._functions[name][0], "__module__", None) or "?" for name in names})
        described = [f"{name} (scheduled)" if name in other._passes else name for name in names]
        missing = f"The worker does not run {_listed(described)}, in {_listed(modules)}"
        if isinstance(other, Blueprint):
            yield f"{missing}: its app does not include their blueprint. Call app.include(blueprint)."
        else:
            yield (
                f"{missing}: they are declared on another app. Call make_app() once, and import that app in every "
                'tasks module. If the worker should use the other app, set ROTA_APP, such as "shop.tasks:app".'
            )


def _has(app: Declarations, other: TaskDecorators, name: str) -> bool:
    if name not in app._functions or (name in other._passes and name not in app._passes):
        return False
    return app._definitions[name].name == other._definitions[name].name


def unimported_modules() -> Iterator[str]:
    """Reports the project's usual modules that nothing has imported. Their content is unknown."""
    if not (conf.autodiscovers() and discovery.discover.cache_info().currsize):
        return
    packages = [config.name for config in apps.get_app_configs() if not is_library(config.path)]
    packages.append((django_settings_module() or "").partition(".")[0])
    candidates = [name for package in dict.fromkeys(packages) for name in _usual_modules(package)]
    skipped = discovery.discover().skipped
    if names := [name for name in candidates if name not in sys.modules and name not in skipped]:
        yield (
            f"Nothing imports {_listed(names)}, so the worker lacks any tasks and schedules there. "
            "If there are some, list the module in ROTA_TASK_MODULES, or name its app in ROTA_APP. "
            "Otherwise add rota.W005 to SILENCED_SYSTEM_CHECKS."
        )


def _usual_modules(package: str) -> Iterator[str]:
    for name in USUAL_MODULES:
        # An installed app may have such a name too. A folder without `__init__.py` is not listed.
        exists = name in _submodules(package) or f"{package}.{name}" in sys.modules
        if exists and not apps.is_installed(f"{package}.{name}"):
            yield f"{package}.{name}"
            parts = _submodules(f"{package}.{name}")
            yield from (f"{package}.{name}.{part}" for part in parts if not part.startswith(("_", "test")))


def _submodules(package: str) -> list[str]:
    """Lists the modules in an imported package, without importing them."""
    return [module.name for module in pkgutil.iter_modules(getattr(sys.modules.get(package), "__path__", []))]


def _listed(names: Iterable[str]) -> str:
    every = list(names)
    more = f" and {len(every) - NAMES_MAX} more" if len(every) > NAMES_MAX else ""
    return ", ".join(every[:NAMES_MAX]) + more
