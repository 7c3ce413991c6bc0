"""Learns from SQLAlchemy's events which connections and sessions a step uses, such as a global `scoped_session`.

A step gets those on which its own code runs a statement, and the sessions of its own task or thread. The listeners are
added only if the program has imported SQLAlchemy.
"""

import asyncio
import importlib
import sys
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakSet

from rota.io.without_loop import without_loop
from rota.steps.io.connections import TransactionState, is_supported, state_of, unflushed_in

ENGINE: Final = "sqlalchemy.engine"
"""The module without which nothing here is needed."""
ORM: Final = "sqlalchemy.orm"
"""Its listeners are added before a task starts, because a session may begin before the first step."""
LISTENING: Final[set[str]] = set()
"""Those of the two modules that have their listeners."""

_USES: Final[ContextVar[Uses | None]] = ContextVar("rota_sqlalchemy_uses", default=None)
_lock = threading.Lock()
_sessions: WeakKeyDictionary[object, WeakSet[Any]] = WeakKeyDictionary()
"""The sessions whose transactions each task or thread has begun, and which have not ended."""


class Uses:
    """What the function of one try has used inside the `with` block of this object.

    Attributes:
        written: The transactions in which it has written, and that were still open when it returned.
    """

    def __init__(self) -> None:
        self.written: list[str] = []
        self._connections: WeakKeyDictionary[Any, TransactionState | None] = WeakKeyDictionary()
        """Each with its state before the first statement of the step, or None if it cannot be queried."""
        self._sessions: WeakKeyDictionary[Any, frozenset[int]] = WeakKeyDictionary()
        """Each with the objects that it had yet to write."""

    def __enter__(self) -> None:
        self._add_own_sessions()
        self._token = _USES.set(self)

    def __exit__(self, *_: object) -> None:
        # The garbage collector closes a stopped handler in another context.
        with suppress(ValueError):
            _USES.reset(self._token)

    def in_its_thread(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Wraps a plain function. Once it has returned, its thread and that thread's session may serve another job."""

        def call(*args: Any) -> Any:
            self._add_own_sessions()
            value = function(*args)
            self._find_writes(is_async=False)
            return value

        return call

    async def find_writes(self, *, blocking: bool) -> None:
        """Adds to `written` the transactions of all that the function has used."""
        self._find_writes(is_async=False)
        if not blocking and any(one.in_transaction() for one in [*self._connections, *self._sessions]):
            await _in_greenlet(lambda: self._find_writes(is_async=True))

    def _add_own_sessions(self) -> None:
        with _lock:
            own = list(_sessions.get(_owner(), ()))
        for session in own:
            self._add_session(session)

    def _add_session(self, session: Any) -> None:
        if session not in self._sessions:
            self._sessions[session] = unflushed_in(session)

    def _find_writes(self, *, is_async: bool) -> None:
        """Queries and forgets the connections and sessions of one kind of driver."""
        outer = _USES.set(None)
        try:
            for conn, before in list(self._connections.items()):
                if conn.dialect.is_async == is_async:
                    del self._connections[conn]
                    self._compare(conn, before)
            for session, unflushed in list(self._sessions.items()):
                if _is_async_session(session) == is_async:
                    del self._sessions[session]
                    if unflushed_in(session) - unflushed:
                        self._compare(session, TransactionState(unflushed=unflushed))
        finally:
            _USES.reset(outer)

    def _compare(self, conn: Any, before: TransactionState | None) -> None:
        after = None if before is None else _state(conn)
        if before is not None and after is not None and after.xact is not None and after.has_written_since(before):
            self.written.append(after.xact)


def listen(module: str) -> None:
    """Adds the listeners for `ENGINE` or `ORM`, if the program has imported it and they do not exist."""
    if module in LISTENING or module not in sys.modules:
        return
    # This waits if another thread is still importing it.
    library, add = importlib.import_module(module), importlib.import_module("sqlalchemy.event").listen
    with _lock:
        if module in LISTENING:
            return
        if module == ENGINE:
            add(library.Engine, "begin", _on_begin)
            add(library.Engine, "before_cursor_execute", _on_statement)
        else:
            add(library.Session, "after_transaction_create", _on_session_begin)
            add(library.Session, "after_transaction_end", _on_session_end)
            add(library.Session, "before_attach", _on_attach)
        LISTENING.add(module)


def _on_begin(conn: Any) -> None:
    if (uses := _USES.get()) is not None and conn.dialect.name == "postgresql":
        uses._connections[conn] = TransactionState()


def _on_statement(conn: Any, *_: Any) -> None:
    if (uses := _USES.get()) is not None and conn not in uses._connections and conn.dialect.name == "postgresql":
        # The query below causes this event too.
        uses._connections[conn] = None
        uses._connections[conn] = _state(conn)


def _on_session_begin(session: Any, transaction: Any) -> None:
    if transaction.parent is not None:
        return
    with _lock:
        _sessions.setdefault(_owner(), WeakSet()).add(session)
    if (uses := _USES.get()) is not None:
        uses._sessions[session] = frozenset()


def _on_session_end(session: Any, transaction: Any) -> None:
    if transaction.parent is None:
        with _lock:
            _sessions.get(_owner(), WeakSet()).discard(session)


def _on_attach(session: Any, _instance: Any) -> None:
    if (uses := _USES.get()) is not None:
        uses._add_session(session)


def _owner() -> object:
    task = None if asyncio._get_running_loop() is None else asyncio.current_task()
    return task or threading.current_thread()


def _state(conn: Any) -> TransactionState | None:
    """Returns the state of a connection or session, or None if it has no transaction or cannot be queried."""
    try:
        if conn.in_transaction() and without_loop(is_supported(conn)):
            return without_loop(state_of(conn))
    except Exception:
        # It is broken, its transaction has failed, or it belongs to another kind of database.
        return None
    return None


def _is_async_session(session: Any) -> bool:
    library = sys.modules.get("sqlalchemy.ext.asyncio")
    return library is not None and library.async_session(session) is not None


def _in_greenlet(function: Callable[[], None]) -> Awaitable[None]:
    """Calls a function that uses SQLAlchemy's synchronous interface on asynchronous drivers."""
    session = importlib.import_module("sqlalchemy.ext.asyncio").AsyncSession()
    call: Awaitable[None] = session.run_sync(lambda _: function())
    return call
