"""Creates or finds the project's `rota.App`, and completes it with the tasks and handlers of the installed apps."""

import functools
import sys
import threading
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final
from weakref import WeakSet

import django
from django.apps import apps
from django.db import connections

from rota import settings as settings_module
from rota.app import App
from rota.app.declarations import DECLARERS
from rota.contrib import celery_app
from rota.contrib.django import conf, discovery, isolation
from rota.contrib.django.atomic import TRANSACTIONS
from rota.contrib.django.connections import with_connection_cleanup
from rota.contrib.django.dsn import project_databases
from rota.errors import SettingsError
from rota.io import preload
from rota.io.importing import import_app
from rota.io.postgres import framework
from rota.queue.declarations.queues import WEBHOOK_QUEUE, roles_of
from rota.settings import Settings
from rota.settings.django_setting import django_settings_module
from rota.worker.handlers.handler import AROUND, Handler
lazy from rota.contrib.django.checks import report
lazy from rota.worker.io.worker import Worker

STARTUP_MODULE: Final = "rota.contrib.django.startup"
"""The module that sets up the project in another process."""

APPS: Final[WeakSet[App]] = WeakSet()
"""The apps that `make_app` has created."""
_lock: Final = threading.Lock()


def make_app(**options: Any) -> App:
    """Creates the project's `rota.App`, which uses the database of the Django settings.

    Before and after each plain (non-async) task, Django connections that are broken or older than `CONN_MAX_AGE` are
    closed, as they are around a request. No thread or child process therefore keeps a connection that the server has
    dropped. Async tasks share one connection, which is replaced when it is broken. Idle connections are closed.

    The first use of the app raises `SettingsError` if the database is not PostgreSQL.

    Args:
        **options: The arguments of `rota.App`. Except during tests, a `dsn` given here or in Rota's settings
            overrides `DATABASES`. `DATABASE_URL` and the `PG*` variables do not.
    """
    isolation.install()
    app = DjangoApp(**options)
    APPS.add(app)
    return app


def _log_ignored(app: App, *, runs_tasks: bool) -> None:
    report.log_ignored(app, runs_tasks=runs_tasks)


framework.register(transactions=TRANSACTIONS, log_ignored=_log_ignored)


class DjangoApp(App):
    """Reads the Django settings on first use, because a module of handlers may be imported before they are ready."""

    @property
    def settings(self) -> Settings:
        """The app's settings, with the database and the schema of the Django project."""
        # Cached under this name, which `override` resets.
        found: Settings | None = self.__dict__.get("settings")
        if found is None:
            found = self.__dict__["settings"] = self._read_settings()
        databases = isolation.DATABASES
        if not found.databases and databases.is_redirected() and connections[conf.alias()].vendor == "postgresql":
            return replace(found, dsn=databases.address())
        return found

    @settings.setter
    def settings(self, settings: Settings) -> None:
        self.__dict__["settings"] = settings

    @functools.cached_property
    def _handlers(self) -> dict[str, Handler]:
        """The handlers by kind, including those in the `tasks` modules of the installed apps."""
        load(self)
        return super()._handlers

    def worker(self, **options: Any) -> Worker:
        """Creates a worker whose child processes set up Django. See `App.worker`."""
        worker = super().worker(**options)
        prepare_worker()
        return worker

    def _read_settings(self) -> Settings:
        schema = conf.schema()  # This loads the Django settings, from which the next line takes ROTA.
        found: Settings = App.settings.func(self)  # type: ignore[attr-defined]
        if found.schema not in (Settings().schema, schema):
            raise SettingsError(
                f"Rota's schema is set to {found.schema!r}, but Django's migrations and admin use {schema!r}. "
                f"Set ROTA_SCHEMA = {found.schema!r} in the Django settings."
            )
        is_overridden = found.databases or (found.dsn and not conf.several())
        in_memory = isolation.DATABASES.lacks_postgres()
        return replace(found, schema=schema, **({} if is_overridden or in_memory else project_databases()))

    def _declared(self, function: Callable[..., Any]) -> None:
        super()._declared(function)
        manage_connections(function)


def manage_connections(handler: Callable[..., Any]) -> None:
    """Makes Rota close Django's broken and old connections around each call of a handler."""
    # A bound method exposes the attributes of its function, but they cannot be set on the method.
    setattr(getattr(handler, "__func__", handler), AROUND, with_connection_cleanup)


class _ImplicitApp(DjangoApp):
    """The app of a project that creates none, because it only uses Django's tasks."""

    def _taken(self) -> dict[str, Handler]:
        if not self._handlers and WEBHOOK_QUEUE not in roles_of(self.settings):
            raise SettingsError(
                "This Django project has no tasks for Rota. Define them in the tasks.py of an installed app, and set "
                'TASKS = {"default": {"BACKEND": "rota.contrib.django.RotaBackend"}} in the Django settings. '
                'For a rota.App of your own, set ROTA_APP, such as "shop.jobs:app".'
            )
        return super()._taken()


@functools.cache
def project_app() -> App:
    """Returns the app that has the project's tasks. Django must be set up.

    The first call imports the `tasks` module of each installed app. The app is the one that ROTA_APP names, or else the
    one that the project has created with `make_app`, or else a new one.

    Raises:
        SettingsError: A module cannot be imported, an option is invalid, or there are several apps and no ROTA_APP.
    """
    location = _location()
    app = None if location is None else import_app(location, App)
    errors = discovery.discover().errors
    if errors and conf.program() is None:
        # Only the Django setting ROTA_APP shows that the project's app can be found without these modules.
        raise errors[0]
    if app is None:
        if len(made := list(APPS)) > 1:
            raise SettingsError(
                f"This Django project calls make_app() {len(made)} times. Call it in one module and import the app "
                'from there, or set ROTA_APP in the Django settings to the app to use, such as "shop.jobs:app".'
            )
        # Threads that arrive here together must get the same app.
        with _lock:
            app = made[0] if made else _implicit_app()
    _declare_tasks(app)
    return app


def load(app: App | None = None) -> None:
    """Sets up Django if necessary, and imports all tasks and handlers. It does nothing while Django is starting.

    Args:
        app: The app that gets the Django tasks, unless a setting names another one.
    """
    if not apps.loading and django_settings_module() is not None:
        django.setup()
    if not apps.ready:
        return
    discovery.discover()
    discovery.import_urlconf()
    if conf.task_backends():
        _declare_tasks(project_app() if app is None or _location() else app)


def check(**_options: Any) -> list[Any]:
    """The system check for what a worker would ignore.

    It imports the project's tasks, which other commands and test runs must not do as a side effect of their checks.
    """
    if "django.core.management.commands.check" not in sys.modules or isolation.DATABASES.is_testing():
        return []
    return report.warnings(project_app)


def on_setting_changed(*, setting: str, **_details: Any) -> None:
    """Makes the apps follow `override_settings(ROTA=…)`."""
    if setting == "ROTA":
        for app in list(DECLARERS.values()):
            if isinstance(app, App):
                app.override()


def prepare_worker() -> None:
    """Refuses an incomplete project, and makes child processes set up the project before they import a handler."""
    if not apps.ready:
        return
    discovery.require_all()
    discovery.log_skipped()
    if django_settings_module() is not None:
        preload.request(STARTUP_MODULE)


def _location() -> str | None:
    """Returns the location of the app from the Django settings, or else from Rota's setting `app`."""
    location = conf.program() or settings_module.load().app
    # That module would only lead back here.
    if location is None or location.startswith(f"{__package__}.worker"):
        return None
    # The worker of a Celery app runs the project's tasks too.
    return None if conf.program() is None and celery_app.is_named_by(location) else location


@functools.cache
def _implicit_app() -> App:
    isolation.install()
    return _ImplicitApp()


def _declare_tasks(app: App) -> None:
    if backends := list(conf.task_backends().values()):
        backends[0].declare_tasks(app)
