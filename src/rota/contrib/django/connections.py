"""Manages the ORM's connections in a worker: cleans up around each job, closes idle ones, and waits for a free one.

Django has one connection per thread and database. All async handlers share the one thread of `sync_to_async`.
"""

import contextlib
import functools
import os
import threading
import time
from collections.abc import Callable, Iterator
from math import inf
from typing import Any, Final

from asgiref.sync import SyncToAsync
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, reset_queries
from django.db.backends.signals import connection_created

from rota.contrib.django import queries
from rota.contrib.django.pool import let_jobs_wait
from rota.io import patches, sync_bridge
from rota.io.postgres import shortage
from rota.io.postgres.error_classes import is_at_limit
from rota.worker.io.execution import threads
from rota.worker.io.execution.current import CURRENT, start_connection_wait


def with_connection_cleanup(function: Callable[..., Any], *, is_async: bool) -> Callable[..., Any]:
    """Wraps a handler or a step, as Django's signals wrap a request."""

    async def call_async(*args: Any) -> Any:
        _manage_new_connections()
        if _runs_inline():
            SyncToAsync.single_thread_executor.submit(_close_broken_connections)
            with queries.watching():
                return await function(*args)
        _SHARED_THREAD.enter()
        try:
            with _recording_use(), queries.watching():
                return await function(*args)
        finally:
            _SHARED_THREAD.leave()

    def call(*args: Any) -> Any:
        _manage_new_connections()
        if _runs_inline():
            with _keeping_open_connections(), queries.watching():
                return function(*args)
        _close_old_connections()
        try:
            with _recording_use(), queries.watching():
                return function(*args)
        finally:
            if shortage.is_acute():
                _close_all_connections()
            _close_old_connections()
            _clear_query_log()

    return call_async if is_async else call


def _runs_inline() -> bool:
    """Returns whether the in-memory queue or a direct call runs the job, which then shares its caller's connections."""
    context = CURRENT.get()
    return context is not None and context._host.holder is None


@contextlib.contextmanager
def _keeping_open_connections() -> Iterator[None]:
    """Cleans up after a block, except for the usable connections of its caller, which may have cursors or locks."""
    _close_broken_connections()
    kept = _outside_transactions()
    try:
        yield
    finally:
        _close_broken_connections()
        for connection in _outside_transactions():
            if connection not in kept:
                connection.close_if_unusable_or_obsolete()


@contextlib.contextmanager
def _recording_use() -> Iterator[None]:
    job, used = id(CURRENT.get()), set[Any]()
    # A step shares the entry of its handler.
    is_outermost = _USED.setdefault(job, used) is used
    try:
        yield
    finally:
        if is_outermost:
            del _USED[job]


def _close_unused_connections() -> None:
    """Closes the connections that ended jobs have left in this thread. A running job may be waiting for them."""
    in_use = list(_USED.values())
    for connection in _outside_transactions():
        # Only the use of PostgreSQL is recorded.
        if not any(connection in used or connection.vendor != "postgresql" for used in in_use):
            connection.close()


def _while_blocked() -> None:
    if shortage.is_acute() and id(CURRENT.get()) in _USED:
        _close_unused_connections()


class _SharedThread:
    """Closes the connections of the thread of `sync_to_async`, which never ends, once no async handler needs them."""

    def __init__(self) -> None:
        # Reentrant, because the garbage collector may close a stopped handler at any point.
        self._lock = threading.RLock()
        self._running = 0
        self._left_at = -inf
        self._is_watched = False

    def enter(self) -> None:
        # The ORM runs the queries of all coroutines in order in this one thread, so there is no need to wait here.
        SyncToAsync.single_thread_executor.submit(_prepare_shared_thread)
        with self._lock:
            if not self._is_watched:
                # Not a timer of the event loop, which in a child process runs only during a job.
                threading.Thread(target=self._watch, name="rota-orm-idle", daemon=True).start()
                self._is_watched = True
            self._running += 1

    def leave(self) -> None:
        with self._lock:
            self._running -= 1
            self._left_at = time.monotonic()

    def _watch(self) -> None:
        while True:
            time.sleep(threads.CHECK_S)
            with self._lock:
                is_idle = not self._running and threads.has_idled_enough(since=self._left_at)
                self._is_watched = not is_idle
            if is_idle or shortage.is_acute():
                with contextlib.suppress(RuntimeError):  # The interpreter is exiting.
                    SyncToAsync.single_thread_executor.submit(_close_unused_connections)
            if is_idle:
                return


class _ThreadConnections:
    """Closes a thread's connections when it ends. Django leaves that to the garbage collector, which may never run."""

    def __init__(self) -> None:
        self.opened: set[Any] = set()
        self._owner = os.getpid(), threading.get_ident()

    def __del__(self) -> None:
        # A forked child also drops the data of its parent's threads, whose sockets it must not touch.
        if self._owner == (os.getpid(), threading.get_ident()):
            for connection in self.opened:
                with contextlib.suppress(Exception):
                    if not connection.allow_thread_sharing:
                        connection.close()


_SHARED_THREAD: Final = _SharedThread()
_BY_THREAD: Final = threading.local()
_USED: Final[dict[int, set[Any]]] = {}
"""The connections that each running job has used, by the identity of its context. They may have its session state."""


def _manage_new_connections() -> None:
    _connect_signals()
    if (context := CURRENT.get()) is None or queries.can_be_stopped(context):
        _patch_backend()


@functools.cache
def _connect_signals() -> None:
    connection_created.connect(_on_connected)
    connection_created.connect(queries.end_with_process)
    sync_bridge.WHILE_BLOCKED.append(_while_blocked)


@functools.cache
def _patch_backend() -> None:
    """Patches the class, because each thread of a job creates its own instance. Outside a job, nothing changes."""
    try:
        from django.db.backends.postgresql.base import DatabaseWrapper  # noqa: PLC0415 - it needs a driver
    except ImproperlyConfigured:
        return
    patches.install(DatabaseWrapper, "get_new_connection", _waiting, reason="let a job wait for a free connection")
    patches.install(DatabaseWrapper, "create_cursor", _recording, reason="find the connections that a job uses")
    queries.install(DatabaseWrapper)


def _recording(create: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(create)
    def create_cursor(connection: Any, name: str | None = None) -> Any:
        _record_use(connection)
        return create(connection, name)

    return create_cursor


def _waiting(connect: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(connect)
    def connect_when_free(connection: Any, conn_params: Any) -> Any:
        let_jobs_wait(connection, conn_params)
        job = start_connection_wait()
        while True:
            try:
                return connect(connection, conn_params)
            except connection.Database.OperationalError as error:
                if job is None or not is_at_limit(error):
                    raise
                _wait(job, error)

    return connect_when_free


def _wait(job: shortage.JobWait, refusal: Exception) -> None:
    retry_at = time.monotonic() + shortage.record_refusal()
    while (left_s := retry_at - time.monotonic()) > 0:
        job.check(refusal)
        time.sleep(min(left_s, shortage.CHECK_S))


def _record_use(connection: Any) -> None:
    if (used := _USED.get(id(CURRENT.get()))) is not None:
        used.add(connection)
    queries.follow(connection)


def _on_connected(connection: Any, **_: Any) -> None:
    if CURRENT.get() is None:
        return
    _record_use(connection)
    if threading.current_thread() is not threading.main_thread():
        vars(_BY_THREAD).setdefault("connections", _ThreadConnections()).opened.add(connection)


def _prepare_shared_thread() -> None:
    _clear_query_log()
    _close_broken_connections()


def _close_broken_connections() -> None:
    """Closes broken connections only. An old one stays open, because other jobs may be reading from it."""
    for connection in _outside_transactions():
        connection.health_check_done = False
        if connection.errors_occurred and not connection.is_usable():
            connection.close()
        connection.errors_occurred = False


def close_shared_connections() -> None:
    """Closes the connections that async handlers have opened in the thread of `sync_to_async`, and waits for that."""
    SyncToAsync.single_thread_executor.submit(_close_all_connections).result()


def _close_old_connections() -> None:
    for connection in _outside_transactions():
        connection.close_if_unusable_or_obsolete()


def _close_all_connections() -> None:
    for connection in _outside_transactions():
        connection.close()


def _outside_transactions() -> list[Any]:
    """Returns this thread's open connections. One inside a transaction belongs to a TestCase that runs jobs inline."""
    return [
        connection
        for connection in connections.all(initialized_only=True)
        if connection.connection is not None and not connection.in_atomic_block
    ]


def _clear_query_log() -> None:
    """With DEBUG, each connection keeps the text of its last 9,000 queries."""
    if settings.DEBUG:
        reset_queries()
