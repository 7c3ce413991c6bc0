"""Builds Rota's DSN from an entry of Django's DATABASES."""

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote, urlencode

from rota.contrib.django import conf, passwords
from rota.formats.dsn import PASSWORD_FUNCTION, VARIABLES
from rota.settings.django_setting import django_settings_module

_NOT_IN_QUERY: Final = ("host", "port", "user", "password", "dbname", "client_encoding")
OPTIONS: Final = (*(name for name in VARIABLES if name not in _NOT_IN_QUERY), "role")
"""The OPTIONS that carry over: libpq's parameters, and the role to assume. The others are for Django's driver."""


def project_databases() -> dict[str, Any]:
    """Returns the setting that names the project's databases: `databases` with ROTA_DATABASES, and otherwise `dsn`."""
    named = {alias: project_dsn(alias) for alias in sorted(conf.several())}
    return {"databases": named} if named else {"dsn": project_dsn()}


def project_dsn(alias: str | None = None, /, **overrides: str) -> str:
    """Returns the DSN of an alias, by default that in ROTA_DATABASE, with these libpq parameters replaced.

    Raises:
        SettingsError: That database is not PostgreSQL.
    """
    connection = conf.connection(alias)
    role = connection.settings_dict["OPTIONS"].get("assume_role")
    params = connection.get_connection_params() | {"role": role}
    if _may_renew_password(connection):
        params[PASSWORD_FUNCTION] = passwords.function_name(connection.alias)
        if django_settings_module() is not None:
            params.pop("password", None)
    return dsn_of(params | overrides)


def _may_renew_password(connection: Any) -> bool:
    """Whether the backend computes its own connection parameters, or PASSWORD is an object that `str` evaluates."""
    is_stock = getattr(connection.get_connection_params, "__module__", "").startswith("django.")
    return not (is_stock and isinstance(connection.settings_dict["PASSWORD"], str | None))


def dsn_of(params: Mapping[str, Any]) -> str:
    """Returns the URL for these libpq parameters; other keys are left out."""
    given = {name: str(value) for name, value in params.items() if value not in (None, "")}
    user, password, database = (quote(given.get(name, ""), safe="") for name in ("user", "password", "dbname"))
    if password:
        credentials = f"{user}:{password}@"
    elif user:
        credentials = f"{user}@"
    else:
        credentials = ""
    query: dict[str, str] = {name: given[name] for name in OPTIONS if name in given}
    address = given.get("host", "")
    if not address or address.startswith("/") or "," in address:
        address, query = "", {name: given[name] for name in ("host", "port") if name in given} | query
    else:
        address = (f"[{address}]" if ":" in address else address) + (f":{given['port']}" if "port" in given else "")
    # A bare slash would mean an empty database name, and override the name that a service file supplies.
    path = f"/{database}" if database else ""
    return f"postgresql://{credentials}{address}{path}" + (f"?{urlencode(query, quote_via=quote)}" if query else "")
