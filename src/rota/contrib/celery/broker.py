"""Finds the database of a Celery application from its broker settings, and sends statements and jobs to it."""

import functools
import itertools
import sys
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final, Literal, TypeVar

import msgspec

from rota.app import App
from rota.errors import DatabaseAway, SettingsError
from rota.io.importing import import_app
from rota.io.postgres.database import statement
from rota.io.postgres.statements import Statements
from rota.queue.job import NewJob, throttle_key
from rota.reflection.lazy_attribute import lazy_attribute
from rota.settings.loading import django_settings_module
from rota.worker.io.execution.current import CURRENT

T = TypeVar("T")

OUTAGE_S: Final = 300.0
"""How long a task or a schedule waits for an unavailable database: the default lease."""
ONCE_S: Final = 86_400.0
"""How long `sent_once` remembers a key."""
IN_TASK: Final = ContextVar("rota_celery_in_task", default=False)
"""Whether this is a task in Celery's own worker."""
SQL: Final = f"{__package__}.sql"
_KEYS: Final = ContextVar[Iterator[str] | None]("rota_celery_keys", default=None)
_ORDERS: Final = {
    **dict.fromkeys(("redis", "rediss", "sentinel", "valkey", "valkeys"), "lowest_first"),
    **dict.fromkeys(("amqp", "amqps", "pyamqp", "librabbitmq"), "highest_first"),
}


class Options(msgspec.Struct, frozen=True):
    """Rota's entries of `broker_transport_options`. docs/reference/celery.md describes them."""

    app: str | None = None
    transactional: bool = False
    priority_order: Literal["lowest_first", "highest_first"] | None = None


class Broker:
    """One database, as all Celery connections of a process with the same settings use it."""

    def __init__(self, options: Options, dsn: str | None) -> None:
        self.options = options
        self._dsn = dsn
        self.in_sidecar: Callable[[str, tuple[Any, ...]], list[Any] | None] | None = None
        """In Celery's worker: runs a statement on the sidecar's connection, or returns None."""

    @lazy_attribute
    def app(self) -> App:
        """The app that enqueues the jobs."""
        if self.options.app is not None:
            return import_app(self.options.app, App)
        if not uses_django():
            return App(dsn=self._dsn)
        from rota.contrib.django import isolation, project  # noqa: PLC0415 - needs Django

        isolation.install()
        return project.DjangoApp(dsn=self._dsn)

    def transaction(self) -> Any:
        """Returns the Django connection whose transaction a message joins, or None."""
        if not self.options.transactional:
            return None
        from rota.contrib.django import conf  # noqa: PLC0415 - needs Django

        return conn if (conn := conf.connection()).in_atomic_block else None

    def check_available(self) -> None:
        """Raises `DatabaseAway` during an outage, unless a send may not need this database's pool."""
        app = self.app
        if app._replacement is not None or self.transaction() is not None:
            return
        if not app.settings.databases or app._router.default():
            _through_outage(lambda: app._client.backend.fetch_sync("SELECT 1", ()))

    def run(self, work: Callable[[Statements], Coroutine[Any, Any, T]]) -> T:
        """Runs a coroutine function that uses this package's statements, and returns its result."""

        async def with_statements() -> T:
            return await work(Statements(await self.app.database(), SQL))

        return _through_outage(lambda: self.app._backend.wait_for(with_statements))

    def fetch(self, name: str, *args: Any) -> list[Any]:
        """Runs a file in `sql/`, and returns its rows."""
        if (in_sidecar := self.in_sidecar) and (rows := in_sidecar(name, args)) is not None:
            return rows
        text = statement(SQL, name, self.app.settings.schema)
        return _through_outage(lambda: self.app._client.backend.fetch_sync(text, args))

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
                self.app.sync.enqueue(job, conn=conn)

        return _through_outage(add) if conn is None else add()

    def enqueue_many(self, jobs: list[NewJob]) -> None:
        """Adds jobs in one commit. Repeating the call adds nothing."""
        _through_outage(lambda: self.app.sync.enqueue_many(jobs))


_shared: Final = functools.cache(Broker)


def broker_of(connection: Any) -> Broker:
    """Returns the broker for the URL and the transport options of a kombu connection."""
    url = connection.hostname or ""
    scheme = url.partition("://")[0].lower()
    try:
        options = msgspec.convert({"priority_order": _ORDERS.get(scheme), **connection.transport_options}, Options)
    except msgspec.ValidationError as error:
        raise SettingsError(
            f"Invalid broker_transport_options: {error}. Rota takes app (module:attribute), transactional "
            "(True or False) and priority_order (lowest_first or highest_first)."
        ) from None
    if options.transactional and not uses_django():
        raise SettingsError("The broker transport option transactional needs Django: set DJANGO_SETTINGS_MODULE.")
    return _shared(options, url if scheme in ("postgres", "postgresql") else None)


def uses_rota(celery: Any) -> bool:
    """Returns whether a Celery app sends its tasks to Rota."""
    transport = celery.connection_for_write().transport_cls
    return str(getattr(transport, "__module__", transport)).startswith(__package__)


def uses_django() -> bool:
    """Returns whether this process belongs to a Django project."""
    conf = sys.modules.get("django.conf")
    return conf is not None and (conf.settings.configured or django_settings_module() is not None)


@contextmanager
def sent_once(key: str) -> Iterator[None]:
    """Drops the messages of the block that another block with this key has sent, as before a crash."""
    token = _KEYS.set(f"celery:{key}:{number}" for number in itertools.count())
    try:
        yield
    finally:
        _KEYS.reset(token)


def _through_outage(call: Callable[[], T]) -> T:
    """Repeats a call of a task or a schedule while the database is unavailable. Other callers get the error at once."""
    deadline = time.monotonic() + OUTAGE_S
    while True:
        try:
            return call()
        except DatabaseAway:
            if (CURRENT.get() is None and _KEYS.get() is None and not IN_TASK.get()) or time.monotonic() > deadline:
                raise
            time.sleep(0.5)
