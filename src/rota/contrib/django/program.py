"""The rota.App of a Django project: it works on the project's own database, and its handlers mind Django's
connections."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any, Final
from urllib.parse import quote, urlencode

from asgiref.sync import SyncToAsync
from django.db import connections

from rota.app import App
from rota.contrib.django import conf
from rota.errors import SettingsError
from rota.queue.handler import AROUND
from rota.settings import Settings

OPTIONS: Final = (
    "service", "passfile", "target_session_attrs", "sslmode", "sslrootcert", "sslcert", "sslkey", "sslpassword",
    "sslcrl", "sslnegotiation", "ssl_min_protocol_version", "ssl_max_protocol_version", "krbsrvname", "gsslib", "role",
)  # fmt: skip
"""Those of a database's OPTIONS that asyncpg reads too, and `role`: it takes any other for a setting of the server."""


def make_app(**options: Any) -> App:
    """Makes the project's rota.App, on the database that Django's settings name.

    Each plain handler begins and ends as a request does: connections that are broken or past CONN_MAX_AGE are closed,
    so that no thread or child process keeps one that the server has given up. Coroutines share one connection,
    which is replaced when it is broken.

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
        if found.schema not in (Settings().schema, conf.schema()):
            raise SettingsError(
                f"Rota's schema is set to {found.schema!r}, and Django's migrations and admin use {conf.schema()!r}. "
                f"Set ROTA_SCHEMA = {found.schema!r} in the Django settings."
            )
        return replace(found, dsn=found.dsn or _projects_dsn(), schema=conf.schema())

    def _declared(self, function: Callable[..., Any]) -> None:
        super()._declared(function)
        # A method shows the attributes of its function, and takes none.
        setattr(getattr(function, "__func__", function), AROUND, _minding_connections)


def _projects_dsn() -> str:
    connection = conf.connection()
    role = connection.settings_dict["OPTIONS"].get("assume_role")
    return dsn_of(connection.get_connection_params() | {"role": role})


def _minding_connections(function: Callable[..., Any], *, is_async: bool) -> Callable[..., Any]:
    def begin(*args: Any) -> Any:
        # The ORM serves all coroutines in this one thread, in order: nobody has to wait here for another's query.
        SyncToAsync.single_thread_executor.submit(_close_broken_connections)
        return function(*args)

    def call(*args: Any) -> Any:
        _close_old_connections()
        try:
            return function(*args)
        finally:
            _close_old_connections()

    return begin if is_async else call


def _close_broken_connections() -> None:
    """Age closes none of these: other jobs may be reading from them."""
    for connection in connections.all(initialized_only=True):
        if connection.connection is None or connection.in_atomic_block:
            continue
        connection.health_check_done = False
        if connection.errors_occurred and not connection.is_usable():
            connection.close()
        connection.errors_occurred = False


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
    # A bare slash would be a database without a name, before the one that a service names.
    path = f"/{database}" if database else ""
    return f"postgresql://{who}{place}{path}" + (f"?{urlencode(query, quote_via=quote)}" if query else "")
