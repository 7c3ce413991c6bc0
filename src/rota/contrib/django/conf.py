"""Reads the `ROTA_*` values of the Django settings."""

from typing import Any

from django.conf import settings
from django.db import connections

from rota.errors import SettingsError


def schema() -> str:
    """Returns the PostgreSQL schema of Rota's tables."""
    return str(getattr(settings, "ROTA_SCHEMA", "rota"))


def alias() -> str:
    """Returns the alias of the database that holds Rota's tables."""
    return str(getattr(settings, "ROTA_DATABASE", "default"))


def program() -> str:
    """Returns the location of the project's `rota.App`: a module or a file, optionally followed by `:attribute`.

    Raises:
        SettingsError: ROTA_APP is not set.
    """
    named = getattr(settings, "ROTA_APP", None)
    if not isinstance(named, str) or not named.strip():
        raise SettingsError('Set ROTA_APP in the Django settings to where your rota.App is, such as "shop.jobs:app".')
    return named


def connection() -> Any:
    """Returns this thread's Django connection to the database that holds Rota's tables.

    Raises:
        SettingsError: That database is not PostgreSQL.
    """
    found = connections[alias()]
    if found.vendor != "postgresql":
        raise SettingsError(
            f"The database {alias()!r} is {found.vendor}, but Rota's jobs need PostgreSQL: "
            "set ROTA_DATABASE to the alias of a PostgreSQL database."
        )
    return found
