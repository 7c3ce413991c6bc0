"""Cancels the PostgreSQL queries of a try that cannot succeed any more, so that they release their locks.

A request to stop is not enough: a thread that finishes after a stall, a cancellation or a shutdown has done its job.

Async jobs share a connection, so each query is tracked by itself. A thread polls them, because a timeout's signal
handler cannot run while psycopg2 waits for the server.
"""

import asyncio
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial, wraps
from math import inf
from typing import Any, Final

from django.db import Error, OperationalError
from django.db.backends.utils import CursorWrapper

from rota.io import patches
from rota.model.lease import Loss
from rota.steps.io.step_try import CURRENT_STEP, step_should_stop
from rota.steps.io.threads import abandonment
from rota.worker.io.execution.current import CURRENT

CHECK_S: Final = 0.1
"""How often this process checks its running queries, and the server checks that their process is alive."""
STOP_GRACE_S: Final = 2.0
"""How long a query may continue after its step has timed out or its coroutine was stopped."""
SHIELDED_GRACE_S: Final = 30.0
"""The same if no cancellation has reached its caller. A stuck query would block the thread that async jobs share."""
_ACTIVE: Final = 1
"""The status of a psycopg connection whose query is running."""


class QueryCancelled(asyncio.CancelledError, Exception):
    """A cancellation that `except Exception` catches. It is not a database error, which callers often retry."""


class _Run:
    """A handler's call. Its `host` is None after its end, because a child process uses the host for its next job."""

    def __init__(self, host: Any) -> None:
        self.host = host
        self.was_lost = self.was_stopped = False

    def is_lost(self) -> bool:
        """Returns whether the worker would discard its result."""
        if (host := self.host) is None:
            return self.was_lost
        timed_out = host.timeout is not None and host.timeout.expired
        return timed_out or getattr(host, "loss", None) in (Loss.CANCELLED, Loss.TAKEN)


class _Query:
    """A running query. Its lock keeps the connection from starting the next one while a cancellation is under way."""

    def __init__(self, run: _Run, host: Any) -> None:
        self.lock = threading.Lock()
        self.is_cancelled = self._outlives_handler = False
        self._abandoned = abandonment()
        self._run, self._step, self._asked_at = run, CURRENT_STEP.get(), inf
        self._is_cleanup = (
            host.stop_seen
            or (host.timeout is not None and host.timeout.exceeded)
            or (self._step is not None and self._step._stop_seen)
        )

    def is_awaited(self) -> bool:
        """Returns whether an asyncio task still waits for its thread, as under `asyncio.shield`."""
        # A plain step asks its thread to stop instead of cancelling the future.
        is_asked = self._step is not None and self._step._must_stop and not self._step._delegated
        return self._abandoned is not None and not self._abandoned.is_set() and not is_asked

    def handler_ended(self, run: _Run) -> None:
        """Notes a step that is shielded or is cleaning up, before the end of the run cancels all steps."""
        if run is self._run and self._step is not None:
            self._outlives_handler = self._is_cleanup or self.is_awaited()

    def is_overdue(self, now: float) -> bool:
        run, step = self._run, self._step
        if self._is_cleanup and run.host is not None:
            return False
        # The result of a plain step is stored even after its handler was stopped.
        if run.is_lost() or (step and step._timed_out) or (run.was_stopped and (step is None or step._delegated)):
            self._asked_at = min(self._asked_at, now)
        if self._outlives_handler or self.is_awaited():
            return now - self._asked_at >= SHIELDED_GRACE_S
        return run.is_lost() or now - self._asked_at >= STOP_GRACE_S


_RUNS: Final[dict[int, _Run]] = {}
"""By the identity of the job's context."""
_QUERIES: Final[dict[Any, _Query]] = {}
"""By the driver's connection."""


def can_be_stopped(context: Any) -> bool:
    """Returns False for a direct call, which has neither a worker nor a timeout."""
    return context._host.holder is not None or context._host.timeout is not None


@contextmanager
def watching() -> Iterator[None]:
    """Tracks the queries that the current job starts during this block. A step shares the run of its handler."""
    context = CURRENT.get()
    if context is None or id(context) in _RUNS or not can_be_stopped(context):
        yield
        return
    run = _RUNS[id(context)] = _Run(context._host)
    try:
        yield
    except TimeoutError:  # As from the handler's own `asyncio.timeout`.
        run.was_lost = True
        raise
    finally:
        for query in _QUERIES.copy().values():
            query.handler_ended(run)
        run.was_lost |= run.is_lost()
        run.was_stopped, run.host = run.host.must_stop(), None
        _RUNS.pop(id(context), None)


def follow(connection: Any) -> None:
    """Tracks the statements of a connection from its first use by a job."""
    wrappers = connection.execute_wrappers
    if _execute not in wrappers and id(CURRENT.get()) in _RUNS and connection.vendor == "postgresql":
        # Not last, because an open `with connection.execute_wrapper(…)` removes the last one.
        wrappers.insert(0, _execute)


def install(backend: type) -> None:
    """Tracks the queries that bypass an `execute_wrapper`. Only a server-side cursor waits for the server to fetch."""

    def track_fetches(create: Callable[[Any], Any]) -> Callable[[Any], Any]:
        @wraps(create)
        def chunked_cursor(connection: Any) -> Any:
            cursor = create(connection)
            patches.install(cursor, "fetchmany", lambda fetch: partial(_track, connection, fetch), reason=fetches)
            return cursor

        return chunked_cursor

    def track_calls(call: Callable[..., Any]) -> Callable[..., Any]:
        return wraps(call)(lambda cursor, *args, **kwargs: _track(cursor.db, call, cursor, *args, **kwargs))

    fetches = "cancel a stopped job's QuerySet.iterator()"
    patches.install(backend, "chunked_cursor", track_fetches, reason=fetches)
    patches.install(CursorWrapper, "callproc", track_calls, reason="cancel a stopped job's procedure call")
    if hasattr(os, "register_at_fork"):
        for forget in (_RUNS.clear, _QUERIES.clear, _watcher.cache_clear):
            os.register_at_fork(after_in_child=forget)


def end_with_process(connection: Any, **_signal: Any) -> None:
    """Makes the server end the query of a job's new connection if this process is killed."""
    in_worker = (context := CURRENT.get()) is not None and context._host.holder is not None
    if in_worker and connection.vendor == "postgresql" and connection.autocommit:
        # A server on Windows refuses the setting.
        with suppress(connection.Database.Error), connection.connection.cursor() as cursor:
            cursor.execute(
                "SELECT set_config(%(name)s, %(value)s, false) WHERE current_setting(%(name)s, true) = '0'",
                {"name": "client_connection_check_interval", "value": f"{CHECK_S}s"},
            )


def _execute(execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]) -> Any:
    return _track(context["connection"], execute, sql, params, many, context)


def _track(connection: Any, method: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    run = _RUNS.get(id(CURRENT.get()))
    driver = connection.connection if run is not None and connection.vendor == "postgresql" else None
    # An `execute_wrapper` may run a query inside another one.
    if run is None or (host := run.host) is None or driver is None or driver in _QUERIES:
        return method(*args, **kwargs)
    query = _Query(run, host)
    try:
        _QUERIES[driver] = query
        if not (wake_up := _watcher()).is_set():
            wake_up.set()
        return method(*args, **kwargs)
    except BaseException as error:
        if query.is_cancelled and isinstance(error, OperationalError):
            # These record that the caller knows, so what it returns afterwards is not a result.
            is_recorded = step_should_stop() | (run.host is not None and host.should_stop())
            # A step that nothing has stopped would store an incomplete result if it caught the error.
            cancelled = QueryCancelled if is_recorded or CURRENT_STEP.get() is None else asyncio.CancelledError
            raise cancelled("The query was cancelled, because its job or step must stop") from error
        is_active = hasattr(driver, "pgconn") and driver.pgconn.transaction_status == _ACTIVE
        if is_active and not isinstance(error, Error):
            # A timeout's signal has interrupted psycopg 3. The handler's cleanup needs the connection.
            _cancel(driver)
            while driver.pgconn.get_result() is not None:
                pass
        raise
    finally:
        with query.lock:
            _QUERIES.pop(driver, None)


@cache
def _watcher() -> threading.Event:
    """Starts the thread, and returns the event that wakes it."""
    wake_up = threading.Event()
    threading.Thread(target=_watch, args=(wake_up,), name="rota-orm-queries", daemon=True).start()
    return wake_up


def _watch(wake_up: threading.Event) -> None:
    while _QUERIES or wake_up.wait():
        time.sleep(CHECK_S)
        wake_up.clear()
        for driver, query in _QUERIES.copy().items():
            with query.lock:
                if _QUERIES.get(driver) is query and query.is_overdue(time.monotonic()):
                    query.is_cancelled = True
                    _cancel(driver)


def _cancel(driver: Any) -> None:
    with suppress(Exception):  # The connection is closed, or the server is unreachable.
        getattr(driver, "cancel_safe", driver.cancel)()
