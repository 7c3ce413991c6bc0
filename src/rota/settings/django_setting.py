"""The Django setting `ROTA`, a dictionary with the content of `rota.toml`.

This module never imports Django or the project's settings, because a program may have to prepare them first. A process
that has not loaded them uses the copy that its command has put into the environment.
"""

import json
import os
import sys
from collections.abc import Mapping, Set
from pathlib import Path
from typing import Any, Final

from rota.settings.fields import CHECKS, TABLE_CHECKS, in_unit_of

PLACE: Final = "the Django setting ROTA"
VARIABLE: Final = "_ROTA_DJANGO_SETTING"
"""Holds the result of `exported`."""
DJANGO_ONLY: Final = ("atomic_enqueue", "autodiscover", "task_modules", "use_test_database")
"""The options that exist only as Django settings of their own, such as `ROTA_ATOMIC_ENQUEUE`."""


def django_settings_module() -> str | None:
    """Returns the settings module of the Django project that this process belongs to, if there is one."""
    return os.environ.get("DJANGO_SETTINGS_MODULE", "").strip() or None


def is_loaded() -> bool:
    """Whether this process has loaded its Django settings."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    return settings is not None and bool(settings.configured)


def is_available() -> bool:
    """Whether `values` can answer for the project."""
    return is_loaded() or _inherited() is not None


def written() -> object:
    """Returns `ROTA` as the project has written it, or None."""
    if is_loaded():
        return getattr(sys.modules["django.conf"].settings, "ROTA", None)
    return (_inherited() or {}).get("values")


def values() -> dict[str, Any]:
    """Returns Rota's settings in `ROTA`, with the types that a TOML file has.

    Other keys are left out and not refused, because a project may keep values of its own under this name. None
    means unset, as from `os.environ.get`.
    """
    given = written()
    if not isinstance(given, Mapping):
        return {}
    named = {str(key).lower(): value for key, value in given.items()}
    return {name: plain(name, value) for name, value in named.items() if is_setting(name) and value is not None}


def time_zone() -> str | None:
    """Returns `TIME_ZONE`, if this process belongs to a project that sets it."""
    if not is_loaded():
        zone: str | None = (_inherited() or {}).get("time_zone")
        return zone
    settings = sys.modules["django.conf"].settings
    # Django's default is America/Chicago, which says nothing about the project.
    return settings.TIME_ZONE if settings.is_overridden("TIME_ZONE") else None


def is_setting(name: str) -> bool:
    """Whether `rota.toml` has this key."""
    return name in CHECKS or name in TABLE_CHECKS


def plain(name: str, value: Any) -> Any:
    """Converts the Python types that are usual in Django settings: paths, durations, sets and other mappings."""
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if isinstance(value, Set):
        return sorted(value, key=str)
    if isinstance(value, Mapping):
        return {str(key): plain(name, entry) for key, entry in value.items()}
    return in_unit_of(name, value)


def project_folder() -> Path | None:
    """Returns the folder of the project's `manage.py`, if this process belongs to a project that has one."""
    if not is_loaded() and (copy := _inherited()) is not None and (folder := copy.get("folder")):
        return Path(folder)
    if not (is_loaded() or django_settings_module()):
        return None
    module_file = getattr(sys.modules.get(django_settings_module() or ""), "__file__", None)
    # The settings may be in a folder below it, such as `src`, or be installed elsewhere.
    above_settings = Path(module_file).parents if module_file else ()
    for folder in (*map(str, above_settings), *sys.path):
        if os.path.isfile(os.path.join(folder, "manage.py")):
            return Path(os.path.realpath(folder))
    return None


def exported() -> str:
    """Returns the value of `VARIABLE` for this project."""
    copy = {"module": django_settings_module(), "values": values(), "time_zone": time_zone()}
    return json.dumps({**copy, "folder": project_folder()}, default=str)


def inherit(copy: str) -> None:
    """Gives this process and its children the result of `exported`."""
    os.environ[VARIABLE] = copy


def _inherited() -> dict[str, Any] | None:
    copy = json.loads(os.environ.get(VARIABLE) or "null")
    if copy is None or copy["module"] != django_settings_module():
        return None
    return dict(copy)
