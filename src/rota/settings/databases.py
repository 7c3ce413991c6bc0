"""The rules for several named databases: valid names, which one is selected, and that no two are the same."""

import re
from collections.abc import Hashable, Mapping
from typing import Final

from rota.errors import SettingsError
from rota.formats import dsn as dsns
from rota.settings.checks import Check, text

EMBEDDED: Final = "embedded:"
NAME: Final = re.compile(r"[a-z0-9][a-z0-9_]{0,39}")
"""A name is also the end of an environment variable, so it has no hyphen and only one letter case."""
NAME_RULE: Final = "up to 40 lower-case letters, digits and underscores"

database_name: Final = Check(lambda value: name if NAME.fullmatch(name := text(value).lower()) else None, NAME_RULE)
address: Final = Check(
    lambda value: dsn if dsns.is_for_postgres(dsn := text(value)) or dsn.startswith(EMBEDDED) else None,
    "text",
    "a PostgreSQL URL such as postgresql://user@host/database",
)


def check_name(name: object, databases: Mapping[str, str], *, source: str = "") -> str:
    """Returns the name of a configured database.

    Args:
        name: The name to check.
        databases: The setting `databases`.
        source: Where the name came from, as words that follow it in the message.

    Raises:
        SettingsError: No database has this name.
    """
    if isinstance(name, str) and name in databases:
        return name
    # A DSN that was given by mistake may contain a password.
    shown = f" {name!r}" if name is None or re.fullmatch(r"[\w -]{0,60}", str(name)) else ""
    advice = (
        f"The databases are: {', '.join(databases)}."
        if databases
        else "No database has a name: list them under [databases] in rota.toml, or set ROTA_DSN_<NAME> for each."
    )
    raise SettingsError(f"Unknown database{shown}{source}. {advice}")


def selected(name: str | None, databases: Mapping[str, str]) -> str | None:
    """Returns the database that the setting `database` names, or else the only one, or else None."""
    if name is not None:
        return check_name(name, databases)
    return next(iter(databases)) if len(databases) == 1 else None


def not_selected(databases: Mapping[str, str]) -> SettingsError:
    """Returns the error for a process that needs one of several databases."""
    return SettingsError(
        f"There are several databases ({', '.join(databases)}). Select one with --database NAME or ROTA_DATABASE."
    )


def check_distinct(databases: Mapping[str, str]) -> None:
    """Raises `SettingsError` if two names have the same server and database, whatever their users and options."""
    seen: dict[Hashable, str] = {}
    for name, dsn in databases.items():
        if (first := seen.setdefault(_location(dsn), name)) != name:
            raise SettingsError(
                f"The databases {first} and {name} have the same address. Give each name its own PostgreSQL database."
            )


def _location(dsn: str) -> Hashable:
    try:
        parameters = dsns.parse(dsn)
        hosts = frozenset((host.address.lower(), host.port) for host in dsns.hosts_of(parameters))
    except dsns.DsnError:
        return dsn
    # Some hosted poolers select the database by the part of the user name after a dot or an @, or by `options`.
    project = re.sub(r"^[^.@]*", "", parameters.get("user", ""))
    dbname = parameters.get("dbname") or parameters.get("user")
    return hosts, dbname, project, parameters.get("service"), parameters.get("options")
