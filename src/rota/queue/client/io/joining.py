"""Decides whether a call without `conn` runs in a framework's open transaction.

A call that joins runs in the thread which owns the transaction, without an event loop. `DatabaseClient.pool` then
returns the transaction's connection instead of the pool, so the call's own code is the same in both cases.

Code on the event loop of `sync_bridge` never joins: its caller has decided, or is Rota itself.
"""

from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial, wraps
from typing import Any, Final, cast

from rota.errors import EnqueueError, RotaError
from rota.io.postgres import framework
lazy from rota.io import sync_bridge
lazy from rota.io.without_loop import without_loop

type Work[T] = Callable[[], Coroutine[Any, Any, T]]

WRITES: Final = "_rota_writes"
"""The attribute in which `reads` and `writes` mark a method."""
_IS_OUTSIDE: Final = ContextVar("rota_outside_transaction", default=False)
_JOINED: Final = ContextVar[Sequence[Any]]("rota_joined_transactions", default=())


class NotJoined(Exception):
    """The call needs a database in which its thread has no transaction."""


@contextmanager
def outside_transaction() -> Iterator[None]:
    """Keeps the calls in a `with` block out of Django's open transaction.

    Each call commits on its own, survives a rollback, and sees only committed jobs. A call with `conn` still uses that.

    ```python
    with rota.outside_transaction():
        report_fraud.enqueue(order.pk)
    ```
    """
    token = _IS_OUTSIDE.set(True)
    try:
        yield
    finally:
        _IS_OUTSIDE.reset(token)


def is_outside() -> bool:
    """Returns whether the caller is inside `outside_transaction`."""
    return _IS_OUTSIDE.get()


def transactions() -> framework.Transactions | None:
    """Returns the framework's transactions, or None if the caller cannot be in one."""
    found = framework.current.transactions
    if found is None or _IS_OUTSIDE.get() or not found.may_be_open() or sync_bridge.runs_here():
        return None
    return found


def is_joining() -> bool:
    """Returns whether the caller is part of a call that runs in the thread of a transaction."""
    return bool(_JOINED.get()) and not sync_bridge.runs_here()


def connection_to(backend: Any) -> Any:
    """Returns the connection of the joined transaction in a `DatabaseBackend`'s database, or raises `NotJoined`."""
    found = framework.current.transactions
    assert found is not None, "only a framework's transaction is joined"
    for connection in _JOINED.get():
        if found.is_same_database(connection, backend):
            return connection
    raise NotJoined


def attempt_sync[T](work: Work[T], *, is_write: bool) -> tuple[T] | None:
    """Runs a coroutine in this thread's transaction. Returns its result in a tuple, or None if it has not run.

    Raises:
        EnqueueError: It is a write, and only other databases have a transaction.
    """
    if (found := transactions()) is None or not (opened := found.open(is_write=is_write)):
        return None
    token = _JOINED.set(opened)
    try:
        return (without_loop(work()),)
    except NotJoined:
        if is_write:
            raise cannot_join(opened[0]) from None
        return None
    finally:
        _JOINED.reset(token)


async def attempt[T](work: Work[T], *, is_write: bool) -> tuple[T] | None:
    """The asynchronous version of `attempt_sync`."""
    if is_joining() or (found := transactions()) is None:
        return None
    return await found.in_thread(partial(attempt_sync, work, is_write=is_write), is_write=is_write)


async def apart[T](work: Work[T]) -> T:
    """Runs a part of a call on Rota's own connections, even if the rest joins a transaction."""
    return sync_bridge.wait_for(work()) if is_joining() else await work()


def cannot_join(connection: Any) -> EnqueueError:
    """Returns the error for a write that would survive the rollback of this connection's transaction."""
    return EnqueueError(
        f"This call writes to another database than the open transaction on {connection.alias!r}, so a rollback would "
        f"not undo it. Make it in transaction.on_commit(…, using={connection.alias!r}), or inside "
        "`with rota.outside_transaction():` to commit it at once."
    )


def endless_wait(what: str) -> RotaError:
    """Returns the error for a wait that only the caller's own commit could end."""
    return RotaError(
        f"Cannot wait for {what}: the open transaction has added or changed it, or has sent it something, or has done "
        "so to a job that it runs after. No worker sees that before the commit. Wait after the transaction, or make "
        "the earlier call inside `with rota.outside_transaction():`. In a test, use a TransactionTestCase or "
        "rota.testing.in_memory(app)."
    )


def _joining[Method: Callable[..., Coroutine[Any, Any, Any]]](method: Method, *, is_write: bool) -> Method:
    @wraps(method)
    async def call(owner: Any, /, *args: Any, **options: Any) -> Any:
        work = partial(method, owner, *args, **options)
        if options.get("conn") is None and not owner._is_in_memory and (done := await attempt(work, is_write=is_write)):
            return done[0]
        return await work()

    setattr(call, WRITES, is_write)
    return cast("Method", call)


def reads[Method: Callable[..., Coroutine[Any, Any, Any]]](method: Method) -> Method:
    """Makes a method see the open transaction, if that is in the database which it reads."""
    return _joining(method, is_write=False)


def writes[Method: Callable[..., Coroutine[Any, Any, Any]]](method: Method) -> Method:
    """Makes a method commit or roll back with the open transaction."""
    return _joining(method, is_write=True)


def block_on[T](
    wait_for: Callable[[Work[T]], T], method: Callable[..., Coroutine[Any, Any, T]], /, *args: Any, **options: Any
) -> T:
    """Runs a method that has `reads` or `writes` for a synchronous caller: in its transaction, or with `wait_for`."""
    work = partial(method, *args, **options)
    if not args[0]._is_in_memory and (done := attempt_sync(work, is_write=getattr(method, WRITES))):
        return done[0]
    return wait_for(work)
