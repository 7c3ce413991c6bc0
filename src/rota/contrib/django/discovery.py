"""Imports the modules that define a project's tasks and handlers. Django does not import them by itself."""

import functools
from dataclasses import dataclass, field
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from django.apps import apps
from django.conf import settings
from django.utils.module_loading import module_has_submodule

from rota.contrib.django import conf
from rota.errors import SettingsError
from rota.io.importing import ProgramImportError, import_module
from rota.io.logs.log import get_logger

log = get_logger("rota.worker")

_OTHER_QUEUES: Final = ("celery", "django_rq", "dramatiq", "huey", "rq")


@dataclass(frozen=True, slots=True)
class Discovered:
    """The modules that were imported, and the `tasks` modules that were skipped.

    Attributes:
        modules: The imported modules.
        skipped: The error of each skipped module, by its name.
        errors: Those errors that the project itself can correct.
    """

    modules: list[ModuleType] = field(default_factory=list)
    skipped: dict[str, ProgramImportError] = field(default_factory=dict)
    errors: list[ProgramImportError] = field(default_factory=list)


@functools.cache
def discover() -> Discovered:
    """Imports the `tasks` module of each installed app, and the modules in ROTA_TASK_MODULES.

    With `RotaBackend`, it also imports the URLconf, because Django allows a task in any module. Without it, a `tasks`
    module that raises is skipped, so that the project can still enqueue. A worker calls `require_all`.

    Raises:
        SettingsError: A listed module does not exist.
        ProgramImportError: A module that cannot be skipped raised an exception.
    """
    found, has_backend = Discovered(), bool(conf.task_backends())
    for config in apps.get_app_configs() if conf.autodiscovers() else ():
        if not module_has_submodule(config.module, "tasks"):
            continue
        name = f"{config.name}.tasks"
        try:
            found.modules.append(import_module(name))
        except ProgramImportError as error:
            found.skipped[name] = error
            if not _is_for_another_queue(config, error):
                if has_backend:
                    raise
                found.errors.append(error)
    found.modules.extend(map(_listed_module, conf.task_modules()))
    if has_backend and (failure := import_urlconf()):
        import_urlconf.cache_clear()  # The next call tries again.
        raise failure
    return found


@functools.cache
def import_urlconf() -> SettingsError | None:
    """Imports the URLconf, as a Celery worker does, and returns the error if that fails.

    Many projects have tasks and signal receivers that only their views import. Without the receivers, saving a model
    would do less in a job than in a request.
    """
    if conf.autodiscovers() and isinstance(urls := getattr(settings, "ROOT_URLCONF", None), str):
        try:
            import_module(urls)
        except SettingsError as error:
            return error
    return None


def require_all() -> None:
    """Raises `SettingsError` if a worker would lack tasks, schedules or signal receivers because an import failed."""
    if failure := next(iter(discover().errors), None) or import_urlconf():
        raise failure


@functools.cache
def log_skipped() -> None:
    """Logs each module that is meant for another job queue, once."""
    for name, error in discover().skipped.items():
        log.info("a tasks module is skipped", module=name, error=str(error))


def _is_for_another_queue(config: Any, error: ProgramImportError) -> bool:
    """Whether a third-party app ships optional tasks for a queue that is not installed."""
    is_library = not {"site-packages", "dist-packages"}.isdisjoint(Path(config.path).parts)
    return is_library and isinstance(error.__cause__, ModuleNotFoundError) and error.__cause__.name in _OTHER_QUEUES


def _listed_module(name: str) -> ModuleType:
    try:
        return import_module(name)
    except ProgramImportError:
        raise
    except SettingsError as error:
        raise SettingsError(f"Invalid ROTA_TASK_MODULES in the Django settings. {error}") from None
