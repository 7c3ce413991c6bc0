"""Reads the `ROTA_*` values of the Django settings."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from django.conf import settings
from django.db import connections
from django.utils.module_loading import import_string

from rota.errors import SettingsError
from rota.settings import django_setting
from rota.settings.databases import NAME, NAME_RULE

NAMES: Final = frozenset(
    f"ROTA_{name.upper()}" for name in ("app", "database", "databases", "schema", *django_setting.DJANGO_ONLY)
)
"""The Django settings that Rota reads besides `ROTA`."""
CONSOLE_URL_NAME: Final = "rota-console"
"""The name of a mounted console's first page. The admin links to it without importing the console."""


def schema() -> str:
    """Returns the PostgreSQL schema of Rota's tables."""
    in_rota = str(django_setting.values().get("schema", "")).strip()
    if in_rota and not hasattr(settings, "ROTA_SCHEMA"):
        return in_rota
    return str(getattr(settings, "ROTA_SCHEMA", "rota"))


def alias() -> str:
    """Returns the alias of the database that holds Rota's tables. Of several, it is the one for the admin and tasks."""
    return str(getattr(settings, "ROTA_DATABASE", next(iter(several()), "default")))


def several() -> list[str]:
    """Returns the aliases in ROTA_DATABASES, which are also Rota's names of these databases.

    Raises:
        SettingsError: ROTA_DATABASES is invalid.
    """
    names = getattr(settings, "ROTA_DATABASES", ())
    if not isinstance(names, list | tuple) or not all(isinstance(name, str) and NAME.fullmatch(name) for name in names):
        raise SettingsError(f'Invalid ROTA_DATABASES: use a list such as ["default", "eu"], of aliases of {NAME_RULE}.')
    for name in names:
        if name not in settings.DATABASES:
            raise SettingsError(f"ROTA_DATABASES has the alias {name!r}, which is not in DATABASES.")
    if names and getattr(settings, "ROTA_DATABASE", names[0]) not in names:
        raise SettingsError("The alias in ROTA_DATABASE must be one of those in ROTA_DATABASES.")
    return list(names)


def aliases() -> list[str]:
    """Returns the aliases of all databases that hold Rota's tables."""
    return several() or [alias()]


def program() -> str | None:
    """Returns the location of the project's `rota.App`, if it is set: a module or a file, and optionally `:attribute`.

    Raises:
        SettingsError: ROTA_APP is invalid.
    """
    named = getattr(settings, "ROTA_APP", None)
    if named is not None and not (isinstance(named, str) and named.strip()):
        raise SettingsError('Set ROTA_APP in the Django settings to where your rota.App is, such as "shop.jobs:app".')
    return named


def autodiscovers() -> bool:
    """Whether the `tasks` module of each installed app is imported."""
    return bool(getattr(settings, "ROTA_AUTODISCOVER", True))


def check_atomic_enqueue() -> None:
    """Raises `SettingsError` if the project asks for enqueues that survive a rollback."""
    if not getattr(settings, "ROTA_ATOMIC_ENQUEUE", True):
        raise SettingsError(
            "ROTA_ATOMIC_ENQUEUE cannot be turned off: every call joins Django's open transaction. Remove the setting, "
            "and put each call that must survive a rollback inside `with rota.outside_transaction():`."
        )


def task_modules() -> list[str]:
    """Returns the further modules that define tasks or handlers.

    Raises:
        SettingsError: ROTA_TASK_MODULES is invalid.
    """
    names = getattr(settings, "ROTA_TASK_MODULES", ())
    if not isinstance(names, list | tuple) or not all(isinstance(name, str) and name for name in names):
        raise SettingsError(f'Invalid ROTA_TASK_MODULES {names!r}: use a list of modules, such as ["shop.reports"].')
    return list(names)


def task_backends() -> dict[str, Any]:
    """Returns the class of each backend in TASKS that is a `RotaBackend`, by its alias."""
    configured, found = getattr(settings, "TASKS", None), {}
    for name, params in configured.items() if isinstance(configured, Mapping) else ():
        # Django reports a backend that cannot be imported, in its checks and when a task is defined.
        with suppress(ImportError, KeyError, TypeError):
            if hasattr(backend := import_string(params["BACKEND"]), "declare_tasks"):
                found[name] = backend
    return found


def is_installed() -> bool:
    """Whether Rota's app is in INSTALLED_APPS. It does not need Django to be set up."""
    return any(name.startswith(__package__) for name in settings.INSTALLED_APPS if isinstance(name, str))


def connection(name: str | None = None) -> Any:
    """Returns this thread's Django connection to the database that holds Rota's tables, or to one of several.

    Raises:
        SettingsError: That database is not PostgreSQL.
    """
    found = connections[name or alias()]
    if found.vendor != "postgresql":
        raise SettingsError(
            f"The database {found.alias!r} is {found.vendor}, but Rota's jobs need PostgreSQL: "
            "set ROTA_DATABASE to the alias of a PostgreSQL database. Tests can use rota.testing.in_memory(app)."
        )
    return found
