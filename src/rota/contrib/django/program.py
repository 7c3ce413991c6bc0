"""The rota.App of a Django project: it works on the project's own database, and its handlers mind Django's
connections."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any, Final
from urllib.parse import quote, urlencode

from django.db import connections

from rota.app import App
from rota.contrib.django import conf
from rota.queue.handler import AROUND

OPTIONS: Final = (
    "service", "passfile", "target_session_attrs", "sslmode", "sslrootcert", "sslcert", "sslkey", "sslpassword",
    "sslcrl", "sslnegotiation", "ssl_min_protocol_version", "ssl_max_protocol_version", "krbsrvname", "gsslib",
)  # fmt: skip
"""Those of a database's OPTIONS that asyncpg reads too; it would take any other for a setting of the server."""


def make_app(**options: Any) -> App:
    """Makes the project's rota.App, on the database that Django's settings name.

    Each plain handler begins and ends as a request does: connections that are broken or past CONN_MAX_AGE are closed,
    so that no thread or child process keeps one that the server has given up.

    Args:
        options: as for `rota.App`; a `dsn` here, in ROTA_DSN or in rota.toml goes before Django's settings.

    Raises: SettingsError if the database is no PostgreSQL.
    """
    return _DjangoApp(**options)


class _DjangoApp(App):
    """Reads Django's settings when it is first needed, because a module of handlers may be imported before them."""

    @cached_property
    def settings(self) -> Any:
        found = App.settings.func(self)  # type: ignore[attr-defined]
        if found.dsn is None:
            found = replace(found, dsn=dsn_of(conf.connection().get_connection_params()), schema=conf.schema())
        return found

    def _declared(self, function: Callable[..., Any]) -> None:
        super()._declared(function)
        # A method shows the attributes of its function, and takes none.
        setattr(getattr(function, "__func__", function), AROUND, _as_a_request)


def _as_a_request(function: Callable[..., Any]) -> Callable[..., Any]:
    def call(*args: Any) -> Any:
        _close_old_connections()
        try:
            return function(*args)
        finally:
            _close_old_connections()

    return call


def _close_old_connections() -> None:
    for connection in connections.all(initialized_only=True):
        # One that is in a transaction is that of a TestCase which runs the handler in line.
        if not connection.in_atomic_block:
            connection.close_if_unusable_or_obsolete()


def dsn_of(params: Mapping[str, Any]) -> str:
    """The address that libpq's words for these parameters make; what says nothing of where and how is left out."""
    said = {name: str(value) for name, value in params.items() if value}
    user, password, database = (quote(said.get(name, ""), safe="") for name in ("user", "password", "dbname"))
    who = f"{user}:{password}@" if password else f"{user}@" if user else ""
    query: dict[str, str] = {name: said[name] for name in OPTIONS if name in said}
    place = said.get("host", "")
    if not place or place.startswith("/") or "," in place:
        place, query = "", {name: said[name] for name in ("host", "port") if name in said} | query
    else:
        place = (f"[{place}]" if ":" in place else place) + (f":{said['port']}" if "port" in said else "")
    return f"postgresql://{who}{place}/{database}" + (f"?{urlencode(query, quote_via=quote)}" if query else "")
