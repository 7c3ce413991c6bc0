"""Finds the database of a Celery application from its broker settings, and sends statements and jobs to it."""

import functools
import itertools
import sys
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

import msgspec
from celery import _state

from rota.app import App
from rota.contrib.celery.address import Address, Options, place_of, read
from rota.errors import DatabaseAway, SettingsError
from rota.formats.dsn import is_broker_url
from rota.io.importing import import_app
from rota.io.postgres import framework
from rota.io.postgres.database import statement
from rota.io.postgres.statements import Statements
from rota.queue.client.io import joining
from rota.queue.job import NewJob, throttle_key
from rota.reflection.lazy_attribute import lazy_attribute
from rota.settings.django_setting import django_settings_module
from rota.settings.loading import broker_address, load
from rota.worker.io.execution.current import CURRENT
lazy from rota.queue.key_sharing import KeyInUse

OUTAGE_S: Final = 300.0
"""How long a task or a schedule waits for an unavailable database: the default lease."""
ONCE_S: Final = 86_400.0
"""How long `sent_once` remembers a key."""
IN_TASK: Final = ContextVar("rota_celery_in_task", default=False)
"""Whether this is a task in Celery's own worker."""
SQL: Final = f"{__package__}.sql"
_KEYS: Final = ContextVar[Iterator[str] | None]("rota_celery_keys", default=None)


class Broker:
    """One database, as all Celery connections of a process with the same settings use it."""

    def __init__(self, address: Address, options: Options) -> None:
        self.address, self.options = address, options
        self.in_sidecar: Callable[[str, tuple[Any, ...]], list[Any] | None] | None = None
        """In Celery's worker: runs a statement on the sidecar's connection, or returns None."""

    @lazy_attribute
    def app(self) -> App:
        """The app that enqueues the jobs."""
        address, options = self.address, self.options
        if address.schema is None:
            return self._configured_app(address.dsn)
        if _uses_test_database():
            return self._configured_app(None)
        named = App(settings=address.applied_to(load() if address.dsn else self._configured_app(None).settings))
        if options.app is None and not options.transactional:
            return named
        own = self._configured_app(None)
        if place_of(own.target) != place_of(named.target):
            raise SettingsError(
                f"The broker transport option {'app' if options.app else 'transactional'} sends tasks to the schema "
                f"{own.target.schema!r} in {own.target.shown}, but the broker's URL names {named.target.schema!r} in "
                f"{named.target.shown}. Remove the option, or use the bare URL rota://."
            )
        return own

    def _configured_app(self, dsn: str | None) -> App:
        if self.options.app is not None:
            return import_app(self.options.app, App)
        if not uses_django():
            return App(dsn=dsn)
        from rota.contrib.django import conf, isolation, project  # noqa: PLC0415 - needs Django

        isolation.install()
        if isolation.DATABASES.is_redirected() and not conf.is_installed():
            advice = 'Add "rota.contrib.django" to INSTALLED_APPS, so that a test database has the tables.'
            framework.register(migration_advice=advice)
        return project.DjangoApp(dsn=dsn)

    def transaction(self, *, is_write: bool = True) -> Any:
        """Returns the Django connection whose transaction a message joins, or None.

        A broker in another database is like any other broker, unless the option `transactional` demands a join.
        """
        if self.options.transactional is False or not uses_django() or self.app._is_in_memory:
            return None
        app, is_required = self.app, is_write and bool(self.options.transactional)

        async def connection() -> Any:
            return joining.connection_to(app._client.backend)

        if not is_required and app.settings.databases and not app._router.default():
            return None
        found = joining.attempt_sync(connection, is_write=is_required)
        # Without autocommit, nothing would commit the messages that a worker sends after a task.
        return found[0] if found and found[0].in_atomic_block else None

    @property
    def has_database(self) -> bool:
        """Whether statements have a default database. A test may replace it, or each tenant may have its own."""
        app = self.app
        return app._replacement is None and bool(not app.settings.databases or app._router.default())

    def check_available(self) -> None:
        """Raises `DatabaseAway` during an outage, unless a send may not need this database's pool."""
        if self.has_database and self.transaction() is None:
            self._call(lambda: self.app._client.backend.fetch_sync("SELECT 1", ()))

    def run[T](self, work: Callable[[Statements], Coroutine[Any, Any, T]]) -> T:
        """Runs a coroutine function that uses this package's statements, and returns its result."""

        async def with_statements() -> T:
            return await work(Statements(await self.app._database(), SQL))

        return _through_outage(lambda: self.app._backend.wait_for(with_statements))

    def fetch(self, name: str, *args: Any) -> list[Any]:
        """Runs a file in `sql/`, and returns its rows."""
        if (in_sidecar := self.in_sidecar) and (rows := in_sidecar(name, args)) is not None:
            return rows
        text = statement(SQL, name, self.app.settings.schema)
        return self._call(lambda: self.app._client.backend.fetch_sync(text, args))

    def enqueue(
        self, job: NewJob, *, conn: Any = None, repeated: bool = False, buffer: list[NewJob] | None = None
    ) -> None:
        """Adds a job, unless the call is repeated and the first one has lost only its reply.

        A job that only needs a commit goes to the `buffer` instead, if there is one.
        """
        if (keys := _KEYS.get()) is not None:
            job = msgspec.structs.replace(job, dedupe=throttle_key(next(keys), window_s=ONCE_S))
        elif buffer is not None and conn is None and not repeated:
            return buffer.append(job)
        calls, queue = itertools.count(repeated), job.conditions and job.conditions.queue

        def add() -> None:
            if not (next(calls) and self.fetch("was_sent.sql", job._execution_id, queue, job.payload)):
                try:
                    self.app.sync.enqueue(job, conn=conn)
                except KeyInUse:
                    # The parts of a chord can have different tenants, and one of them has sent this message.
                    if keys is None or conn is not None:
                        raise

        return self._call(add) if conn is None else add()

    def enqueue_many(self, jobs: list[NewJob]) -> None:
        """Adds jobs in one commit. Repeating the call adds nothing."""
        self._call(lambda: self.app.sync.enqueue_many(jobs))

    def _call[T](self, call: Callable[[], T]) -> T:
        """Runs a call whose statements fit a direct connection, which in a task is the first to be opened.

        Other callers begin with the pool. They would fail if they needed it later and the server were at its limit.
        """
        app = self.app

        def connect_and_call() -> T:
            if _is_in_task() and app._backend is app._database_backend:
                app._client.connect_directly()
            return call()

        return _through_outage(connect_and_call)


_shared: Final = functools.cache(Broker)


def broker_of(connection: Any) -> Broker:
    """Returns the broker for the URL and the transport options of a kombu connection."""
    address, options = read(connection.hostname or "", connection.transport_options)
    if options.transactional and not uses_django():
        raise SettingsError("The broker transport option transactional needs Django: set DJANGO_SETTINGS_MODULE.")
    return _shared(address, options)


def broker_of_results(url: str | None, connection: Any) -> Broker:
    """Returns the database of a result backend: the one that a `rota://` URL names, or else that of the connection."""
    broker = broker_of(connection)
    if not (url and is_broker_url(url)) or (address := Address(*broker_address(url))).matches(broker.address):
        return broker
    return _shared(address, Options())


def is_rota(connection: Any) -> bool:
    """Returns whether a kombu connection leads to Rota."""
    name = str(getattr(connection.transport_cls, "__module__", connection.transport_cls))
    return name == "rota" or name.startswith(__package__)


def uses_rota(celery: Any) -> bool:
    """Returns whether a Celery app sends its tasks to Rota."""
    return is_rota(celery.connection_for_write())


def active_apps() -> list[Any]:
    """Returns the Celery apps of this process that have read their settings."""
    return [app for app in list(_state._get_active_apps()) if app.configured]


def uses_django() -> bool:
    """Returns whether this process belongs to a Django project."""
    conf = sys.modules.get("django.conf")
    return conf is not None and (conf.settings.configured or django_settings_module() is not None)


def _uses_test_database() -> bool:
    """Only a project that has installed Rota's app has the tables in its test database."""
    if not uses_django():
        return False
    from rota.contrib.django import conf, isolation  # noqa: PLC0415 - needs Django

    return conf.is_installed() and isolation.DATABASES.is_redirected()


@contextmanager
def sent_once(key: str) -> Iterator[None]:
    """Drops the messages of the block that another block with this key has sent, as before a crash."""
    token = _KEYS.set(f"celery:{key}:{number}" for number in itertools.count())
    try:
        yield
    finally:
        _KEYS.reset(token)


def _is_in_task() -> bool:
    return CURRENT.get() is not None or IN_TASK.get()


def _through_outage[T](call: Callable[[], T]) -> T:
    """Repeats a call of a task or a schedule while the database is unavailable. Other callers get the error at once."""
    deadline = time.monotonic() + OUTAGE_S
    while True:
        try:
            return call()
        except DatabaseAway:
            if not (_is_in_task() or _KEYS.get() is not None) or time.monotonic() > deadline:
                raise
            time.sleep(0.5)
