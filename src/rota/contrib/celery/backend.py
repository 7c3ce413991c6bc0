"""Celery's result backend on Rota's database.

Its chords work like those of the Redis backend: they need no polling, and no stored results. A part that returns twice
counts once, and the callback is sent once.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar
from math import inf
from typing import Any, Final

from celery import exceptions, maybe_signature, states
from celery.backends.base import KeyValueStoreBackend
from celery.result import GroupResult, ResultSet, allow_join_result
from celery.utils.log import get_logger
from kombu.utils.encoding import bytes_to_str, ensure_bytes

from rota.contrib.celery import address, passwords
from rota.contrib.celery.broker import SQL, Broker, broker_of_results, sent_once
from rota.errors import DatabaseAway, SettingsError
from rota.io import patches
from rota.io.postgres.database import statement
from rota.queue.client.io.adapters import fetch_on_sync
from rota.queue.client.io.joining import endless_wait
from rota.reflection.lazy_attribute import lazy_attribute

POLL_S_MIN: Final = 0.0005
POLL_S_MAX: Final = 0.5
"""Between these, a waiting caller polls after a tenth of the time that it has waited."""
CHORD_S: Final = 30 * 86_400
"""How long prune.sql keeps a chord of which no part returns."""
ON_RETURN: Final = ContextVar[Callable[[str], None] | None]("rota_celery_on_return", default=None)
"""In Celery's own worker: receives the ID of a task that has returned, before its result is stored."""

log = get_logger("celery.backends.rota")


class Backend(KeyValueStoreBackend):
    """Stores Celery's results in Rota's database. Celery selects it for a `result_backend` of `rota://…`."""

    supports_autoexpire = supports_native_join = supports_failure_expires = supports_result_compression = True

    def __init__(self, *args: Any, url: str | None = None, **options: Any) -> None:
        super().__init__(*args, url=url, **options)
        passwords.refuse_if_reported(self.app)
        chord_s = self.app.conf.get("result_chord_expires")
        if chord_s is not None and not 0 < self.prepare_expires(chord_s) <= CHORD_S:
            raise SettingsError(
                "Rota's result backend deletes a chord after 30 days without progress. Remove result_chord_expires."
            )
        # `get()` calls this before any method of the backend. Each Celery app has its own subclass.
        reason = "keep the timeout of get() during an outage"
        patches.install(
            self.app.AsyncResult, "_maybe_reraise_parent_error", lambda _: _raise_earlier_error, reason=reason
        )

    @lazy_attribute
    def _broker(self) -> Broker:
        return broker_of_results(self.url, self.app.connection_for_write())

    def __reduce__(self, args: Any = (), kwargs: Any = None) -> Any:
        return super().__reduce__(args, {"url": self.url, **(kwargs or {})})

    def as_uri(self, include_password: bool = False) -> str:
        """Returns the backend's URL for banners and logs."""
        return address.shown(self.url, with_password=include_password)

    def exception_safe_to_retry(self, exc: Exception) -> bool:
        """Returns whether `result_backend_always_retry` applies to an error."""
        return isinstance(exc, DatabaseAway)

    def get(self, key: bytes) -> bytes | None:
        """Returns a value, or None."""
        return self.mget([key])[0]

    def mget(self, keys: Iterable[bytes]) -> list[bytes | None]:
        """Returns the value of each key, or None."""
        names = list(map(bytes_to_str, keys))
        rows = self._broker.fetch("get_one.sql", names[0]) if len(names) == 1 else self._broker.fetch("get.sql", names)
        found = dict(rows)
        return list(map(found.get, names))

    def set(self, key: bytes, value: str | bytes) -> None:
        """Stores a value until `result_expires`."""
        self._set_with_state(key, value, None)

    def _set_with_state(self, key: bytes, value: str | bytes, state: str | None) -> None:
        self._broker.fetch("set.sql", [bytes_to_str(key)], ensure_bytes(value), self._expires_s(state))

    def _set_revoked(self, values: Mapping[bytes, str | bytes]) -> None:
        keys, encoded = list(map(bytes_to_str, values)), list(map(ensure_bytes, values.values()))
        self._broker.fetch("set_many.sql", keys, encoded, self._expires_s(states.REVOKED))

    def mark_as_done(
        self, task_id: str, result: Any, request: Any = None, store_result: bool = True, state: str = states.SUCCESS
    ) -> None:
        """Stores a task's result. During an outage, that may take longer than its lease."""
        if (on_return := ON_RETURN.get()) and (store_result or getattr(request, "chord", None)):
            on_return(task_id)
        super().mark_as_done(task_id, result, request, store_result, state)

    def _store_result(
        self, task_id: str, result: Any, state: str, traceback: Any = None, request: Any = None, **options: Any
    ) -> Any:
        """Celery reads before it writes, so as not to replace a success. A task's first state needs no such read."""
        if state == (states.STARTED if self.app.conf.task_track_started else states.SUCCESS):
            meta = self._get_result_meta(result, state, traceback, request) | {"task_id": bytes_to_str(task_id)}
            key, value = bytes_to_str(self.get_key_for_task(task_id)), ensure_bytes(self.encode(meta))
            if self._broker.fetch("add.sql", key, value, self._expires_s(state)):
                return result
        return super()._store_result(task_id, result, state, traceback, request=request, **options)

    def _expires_s(self, state: str | None) -> float | None:
        own = self.app.conf.get("result_failure_expires") if state == states.FAILURE else None
        expires_s = self.expires if own is None else self.prepare_expires(own)
        return float(expires_s or 0) or None

    def delete(self, key: bytes) -> None:
        """Deletes a value."""
        self._broker.fetch("delete.sql", bytes_to_str(key))

    def wait_for_pending(self, result: Any, *, callback: Any = None, propagate: bool = True, **options: Any) -> Any:
        """Waits for one result."""
        self._ensure_not_eager()
        # Only the first tasks of a workflow have jobs yet.
        self._refuse_uncommitted(task.id for task in _tasks_of(_ancestors(result)))
        for _, meta in self.get_many([result.id], **options):
            result._maybe_set_cache(meta)
        return result.maybe_throw(propagate=propagate, callback=callback)

    def _refuse_uncommitted(self, task_ids: Iterable[str]) -> None:
        if (conn := self._broker.transaction(is_write=False)) is None or not (ids := list(map(str, task_ids))):
            return
        schema = self._broker.app.settings.schema
        for row in fetch_on_sync(conn, statement(SQL, "awaits_own_commit.sql", schema), [ids], schema=schema):
            raise endless_wait(f"task {row['task_id']}")

    def get_many(
        self,
        task_ids: Iterable[str],
        timeout: float | None = None,
        *,
        interval: float | None = None,
        on_message: Callable[[Any], None] | None = None,
        on_interval: Callable[[], None] | None = None,
        max_iterations: float | None = None,
        **_: Any,
    ) -> Iterator[tuple[str, Any]]:
        """Yields each task's result when it is ready. `on_message` gets every state that a poll finds.

        `on_interval` is not called for each poll, because Celery's own callback reads every earlier task of a workflow.
        """
        seen: dict[str, bytes | None] = dict.fromkeys(task_ids)
        if max_iterations is None:
            self._refuse_uncommitted(seen)
        began, polls_left = time.monotonic(), max_iterations or inf
        callback_at = began
        while True:
            has_failure = False
            with suppress(DatabaseAway):
                for task_id, value in zip(list(seen), self.mget(map(self.get_key_for_task, seen)), strict=True):
                    if value in (None, seen[task_id]):
                        continue
                    seen[task_id], meta = value, self.decode_result(value)
                    if on_message is not None:
                        on_message(meta)
                    if meta["status"] in states.READY_STATES:
                        del seen[task_id]
                        has_failure |= meta["status"] != states.SUCCESS
                        yield task_id, meta
            waited_s = time.monotonic() - began
            is_late = timeout is not None and waited_s >= timeout
            # It raises the error of an earlier task, which comes before a `ChordError` or a timeout.
            if on_interval is not None and (has_failure or is_late or time.monotonic() >= callback_at):
                on_interval()
                callback_at = time.monotonic() + (POLL_S_MAX if interval is None else interval)
            if not seen or not (polls_left := polls_left - 1):
                return
            if is_late:
                raise exceptions.TimeoutError("The operation timed out.")
            time.sleep(min(max(waited_s / 10, POLL_S_MIN), POLL_S_MAX))

    def apply_chord(self, header_result_args: tuple[str, Any], body: Any, **_: Any) -> None:
        """Saves a header that has nested groups, whose shape the callback's argument must have."""
        results = header_result_args[1]
        # Celery wraps a generator in a subclass of list, and reading it here would delay the header's first tasks.
        if type(results) in (list, tuple) and any(isinstance(result, GroupResult) for result in results):
            self.app.GroupResult(*header_result_args).save(backend=self)

    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        """Stores the size of a header. Celery calls this before it sends the header's last task."""
        self._broker.fetch("size_chord.sql", str(group_id), chord_size, 0)

    def add_to_chord(self, chord_id: str, result: Any) -> None:
        """Makes a chord wait for one more task."""
        self._broker.fetch("size_chord.sql", str(chord_id), None, 1)

    def on_chord_part_return(self, request: Any, state: str, result: Any, **_: Any) -> None:
        """Stores a part's outcome. The last part sends the callback, or fails it."""
        if not (request.group and request.id):
            return
        chord_id, value = str(request.group), ensure_bytes(self.encode([state, self.encode_result(result, state)]))
        (chord,) = self._broker.fetch("return_part.sql", chord_id, str(request.id), request.group_index, value)
        # Without parts, a repeated run of another part has just ended the chord.
        if not (chord["is_complete"] and (parts := self._broker.fetch("chord_parts.sql", chord_id))):
            return
        callback = maybe_signature(request.chord, app=self.app)
        with sent_once(f"chord:{chord['run']}"):
            try:
                callback.delay(self._joined(chord_id, parts))
            except Exception as error:
                log.exception("Chord %r failed", chord_id)
                is_of_part = isinstance(error, exceptions.ChordError)
                self.chord_error_from_stack(callback, error if is_of_part else exceptions.ChordError(repr(error)))
        self._broker.fetch("delete_chord.sql", chord_id)

    def _joined(self, chord_id: str, parts: list[Any]) -> Any:
        values = []
        for task_id, stored in parts:
            state, value = self.decode(stored)
            if state in states.PROPAGATE_STATES:
                error = self.exception_to_python(value)
                raise exceptions.ChordError(f"Dependency {task_id} raised {error!r}") from error
            values.append(value)
        if (header := GroupResult.restore(chord_id, backend=self, app=self.app)) is None:
            return values
        with allow_join_result():
            return header.join_native(timeout=self.app.conf.result_chord_join_timeout)


def _raise_earlier_error(result: Any) -> None:
    """Raises the first error of the tasks that precede a result in its workflow.

    Celery's method reads them one by one, regardless of the caller's timeout, and fails during an outage.
    """
    backend, earlier = result.backend, list(_tasks_of(reversed(list(result._parents()))))
    ids = {task.id for task in earlier if task._cache is None and _share_database(task.backend, backend)}
    ready = dict(backend.get_many(ids, max_iterations=1)) if ids else {}
    for task in earlier:
        if task.id in ready:
            task._maybe_set_cache(dict(ready[task.id]))
        if task._cache is not None or task.id not in ids:
            task.maybe_throw()


def _ancestors(result: Any) -> Iterator[Any]:
    while (result := result.parent) is not None:
        yield result


def _tasks_of(results: Iterable[Any]) -> Iterator[Any]:
    for result in results:
        yield from _tasks_of(result.results) if isinstance(result, ResultSet) else [result]


def _share_database(one: Any, other: Any) -> bool:
    """A task can name another backend, and each thread has its own instance of the app's."""
    return isinstance(one, Backend) and type(one) is type(other) and (one.app, one.url) == (other.app, other.url)
