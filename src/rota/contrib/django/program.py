"""The rota.App of a Django project: it works on the project's own database, and its handlers mind Django's
connections."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from asgiref.sync import SyncToAsync
from django.db import connections

from rota.app import App
from rota.contrib.django import conf, isolation
from rota.contrib.django.dsn import OPTIONS, dsn_of, project_dsn
from rota.errors import SettingsError
from rota.settings import Settings
from rota.worker.handler import AROUND

__all__ = ["OPTIONS", "dsn_of", "make_app"]


def make_app(**options: Any) -> App:
    """Makes the project's rota.App, on the database that Django's settings name.

    Each plain handler begins and ends as a request does: connections that are broken or past CONN_MAX_AGE are closed,
    so that no thread or child process keeps one that the server has given up. Coroutines share one connection,
    which is replaced when it is broken.

    Args:
        options: as for `rota.App`; a `dsn` here, in ROTA_DSN or in rota.toml goes before Django's settings, except
            during tests. DATABASE_URL and the PG* variables do not.

    Raises: SettingsError if the database is no PostgreSQL.
    """
    isolation.install()
    return _DjangoApp(**options)


class _DjangoApp(App):
    """Reads Django's settings when it is first needed, because a module of handlers may be imported before them."""

    @property
    def settings(self) -> Settings:
        # Cached under this name, which `override` resets.
        found: Settings | None = self.__dict__.get("settings")
        if found is None:
            found = self.__dict__["settings"] = self._read_settings()
        databases = isolation.DATABASES
        if databases.is_redirected() and connections[conf.alias()].vendor == "postgresql":
            return replace(found, dsn=databases.address())
        return found

    @settings.setter
    def settings(self, settings: Settings) -> None:
        self.__dict__["settings"] = settings

    def _read_settings(self) -> Settings:
        found: Settings = App.settings.func(self)  # type: ignore[attr-defined]
        if found.schema not in (Settings().schema, conf.schema()):
            raise SettingsError(
                f"Rota's schema is set to {found.schema!r}, and Django's migrations and admin use {conf.schema()!r}. "
                f"Set ROTA_SCHEMA = {found.schema!r} in the Django settings."
            )
        return replace(found, dsn=found.dsn or project_dsn(), schema=conf.schema())

    def _declared(self, function: Callable[..., Any]) -> None:
        super()._declared(function)
        # A method shows the attributes of its function, and takes none.
        setattr(getattr(function, "__func__", function), AROUND, _minding_connections)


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
