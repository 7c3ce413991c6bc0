"""Finds the settings of a Django project that take no effect. No advice quotes a value, which may be a secret."""

import difflib
import os
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from django.conf import settings

from rota.app.declarations import Declarations
from rota.contrib.django import conf
from rota.contrib.django.isolation import DATABASES
from rota.settings import CHECKS, LIMIT_TABLES, Settings, django_setting, loading
from rota.settings.fields import TABLE_CHECKS
from rota.settings.loading import FILE_NAME, FILE_VARIABLE, PREFIX, TABLE_PREFIXES, shortened
from rota.settings.unread import unread_settings
from rota.worker.handlers.job_options import FOR_ENQUEUE, KindOptions

NO_SUCH_SETTING: Final = (
    "Rota has no such setting. Those for the dictionary ROTA are listed in docs/reference/settings.md."
)


@dataclass(frozen=True, slots=True)
class Ignored:
    """A setting that takes no effect.

    Attributes:
        advice: What to write instead.
        is_lost: Whether it stops a worker. It does not if it may be the project's own, or another source overrides it.
    """

    advice: str
    is_lost: bool = True


def ignored_settings(app: Declarations) -> list[Ignored]:
    """Returns advice for each setting that this app does not get.

    Raises:
        SettingsError: A setting is invalid.
    """
    return [
        *_unknown_keys(),
        *_overridden_keys(app),
        *_unread_names(app.settings),
        *map(Ignored, _misplaced_options()),
        *map(Ignored, _unread_files(app)),
    ]


def _unknown_keys() -> Iterator[Ignored]:
    written = django_setting.written()
    if written is None:
        return
    if not isinstance(written, Mapping):
        yield Ignored('The Django setting ROTA is ignored. Write a dictionary, such as ROTA = {"keep_days": 30}.')
        return
    for key in map(str, written):
        name = key.lower()
        if not django_setting.is_setting(name):
            yield _misspelled(f"ROTA[{shortened(key)!r}]", name.removeprefix(PREFIX.lower()))
    if "database" in django_setting.values() and not conf.several() and not loading.load().databases:
        yield Ignored(
            "ROTA['database'] selects one of several databases. For an alias in DATABASES, set ROTA_DATABASE."
        )


def _overridden_keys(app: Declarations) -> Iterator[Ignored]:
    """Variables and options are meant to override `ROTA`. Anything else that does is reported."""
    sources = loading.sources(app._flags)
    for name, value in django_setting.values().items():
        if _has_value(app.settings, name, value) or (name == "dsn" and DATABASES.is_testing()):
            continue
        keys = [f"{name}.{key}" for key in value] if isinstance(value, dict) else [name]
        found = {sources[key] for key in keys if key in sources} - {loading.ENVIRONMENT, loading.OPTIONS}
        if files := found - {django_setting.PLACE}:
            advice = f"ROTA[{name!r}] is ignored, because {min(files)} has another value. Remove one of them."
            yield Ignored(advice, is_lost=False)
        elif found and getattr(app.settings, name) != getattr(loading.load(flags=app._flags), name):
            yield Ignored(
                f"ROTA[{name!r}] is ignored, because the app has a Settings object of its own, or was used before "
                "Django had loaded its settings. Create the app without settings=, and do not use it in settings.py."
            )


def _unread_names(applied: Settings) -> Iterator[Ignored]:
    """Reports the other `ROTA_*` Django settings, unless the project has passed their values on."""
    for variable in dir(settings):
        if not variable.startswith(PREFIX) or variable in conf.NAMES:
            continue
        name, value = variable.removeprefix(PREFIX).lower(), getattr(settings, variable)
        if value is not None and not _has_value(applied, name, value) and not _is_variable(variable, value):
            yield _misspelled(f"The Django setting {shortened(variable)}", name)


def _misspelled(written: str, name: str) -> Ignored:
    advice = _advice(name)
    return Ignored(f"{written} is ignored. {advice or NO_SUCH_SETTING}", is_lost=advice is not None)


def _misplaced_options() -> Iterator[str]:
    """Reports the options of tasks that stand beside the OPTIONS of a backend in TASKS."""
    for alias in conf.task_backends():
        for key in map(str, settings.TASKS[alias]):
            if key.lower() in KindOptions.__annotations__ and key.lower() not in FOR_ENQUEUE:
                yield f'TASKS[{alias!r}][{key!r}] is ignored. Write "OPTIONS": {{"{key.lower()}": …}} in its place.'


def _is_variable(variable: str, value: object) -> bool:
    """Whether the environment has this variable with the same value, as after `ROTA_X = env("ROTA_X")`."""
    return loading.rota_variables().get(variable) == str(value)


def _has_value(applied: Settings, name: str, written: Any) -> bool:
    """Whether the settings have this value, in whichever form it is written."""
    value = django_setting.plain(name, written)
    try:
        if name in CHECKS:
            return bool(getattr(Settings(**{name: CHECKS[name](value)}), name) == getattr(applied, name))
        if name in TABLE_CHECKS and isinstance(value, dict):
            return all(getattr(applied, name).get(key) == TABLE_CHECKS[name](entry) for key, entry in value.items())
    except ValueError:
        return False
    return False


def _advice(name: str) -> str | None:
    """Returns where to write the setting that has this name, in lower case and without the prefix."""
    variable = PREFIX + name.upper()
    if variable == FILE_VARIABLE:
        return f"Set the environment variable {FILE_VARIABLE}, or move the file's settings to ROTA."
    if django_setting.is_setting(name) or variable in conf.NAMES:
        return f"Write {_spelling(name)} in the Django settings."
    for table, prefix in TABLE_PREFIXES.items():
        if variable.startswith(prefix):
            key = "task" if table in LIMIT_TABLES else "database"
            return f'Write ROTA = {{"{table}": {{"{key}": …}}}} in the Django settings, with the name of the {key}.'
    known = [*CHECKS, *TABLE_CHECKS, *django_setting.DJANGO_ONLY]
    for closest in difflib.get_close_matches(name, known, n=1, cutoff=0.7):
        return f"Did you mean {_spelling(closest)}?"
    return None


def _spelling(name: str) -> str:
    variable = PREFIX + name.upper()
    return f"{variable} = …" if variable in conf.NAMES else f'ROTA = {{"{name}": …}}'


def _unread_files(app: Declarations) -> Iterator[str]:
    folders, read = _project_folders(), loading.settings_files()
    for folder in folders:
        path = folder / FILE_NAME
        if not loading.is_file_named() and os.path.isfile(path) and not any(map(path.samefile, read)):
            yield (
                f"{path} is ignored, because it is neither beside manage.py nor in the working folder. Move it beside "
                f"manage.py, or set the environment variable {FILE_VARIABLE}={path}."
            )
    # Packages such as python-decouple read `.env` without changing the environment.
    passed_on = {*dir(settings), *(PREFIX + name.upper() for name in django_setting.values())}

    # The project's database is only the default of these two.
    given = loading.sources(app._flags)
    applied = replace(
        app.settings, **{name: getattr(Settings(), name) for name in ("dsn", "schema") if name not in given}
    )

    def is_lost(variable: str, text: str) -> bool:
        return variable not in passed_on and (
            variable in conf.NAMES or loading.is_lost(variable, text, applied=applied)
        )

    yield from unread_settings(is_lost)
    for folder in folders:
        if str(folder) != os.path.realpath(os.curdir):
            yield from unread_settings(is_lost, folder=folder)


def _project_folders() -> list[Path]:
    """Returns the folder of manage.py, BASE_DIR, and the folders that lead to the settings module."""
    folders = [str(folder)] if (folder := django_setting.project_folder()) else []
    if isinstance(base := getattr(settings, "BASE_DIR", None), str | os.PathLike):
        folders.append(os.fspath(base))
    module = sys.modules.get(django_setting.django_settings_module() or "")
    if module is not None and (file := getattr(module, "__file__", None)):
        depth = len(module.__package__.split(".")) if module.__package__ else 0
        folders += map(str, Path(file).parents[: depth + 1])
    return list(dict.fromkeys(Path(os.path.realpath(folder)) for folder in folders))
