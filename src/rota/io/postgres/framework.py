"""What a framework changes for every app of this process, and the one place where it registers that.

Once Django is set up, a plain `rota.App()` follows its test database and its transactions, wherever it was created.
"""

import os
from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple, Protocol

from rota.formats.hints import ROTA

VARIABLE: Final = "_ROTA_TEST_DSN"
"""Passes the test database to child processes that do not load the framework, such as `rota worker`."""
ADVICE_VARIABLE: Final = "_ROTA_MIGRATION_ADVICE"
"""Passes `migration_advice` to a command that does not load the framework, whose migrations may have to come first."""


class Redirect(Protocol):
    """A framework that creates test databases."""

    def dsn(self, name: str | None) -> str | None:
        """Returns the DSN that replaces that of the database with this name, or None to keep that."""
        ...

    def before_use(self) -> bool:
        """Runs before each use of an app's pool, so it must be fast outside of tests.

        Returns:
            Whether tests are running. If they are, an open pool may belong to the wrong database.

        Raises:
            SettingsError: Tests are running without a test database.
        """
        ...


class Transactions(Protocol):
    """A framework that keeps the open transactions of each thread."""

    def may_be_open(self) -> bool:
        """Returns False only if no thread has a transaction. Each call of an app runs this, so it must be fast."""
        ...

    def open(self, *, is_write: bool) -> list[Any]:
        """Returns this thread's connections that are in a transaction. It refuses a write that cannot reach one."""
        ...

    def in_thread[T](self, function: Callable[[], T], *, is_write: bool) -> Awaitable[T]:
        """Calls a function in the thread that has the transactions of the calling coroutine."""
        ...

    def around_loop(self) -> list[Any]:
        """Returns the connections whose transactions surround the event loop of this thread."""
        ...

    def is_same_database(self, connection: Any, backend: Any) -> bool:
        """Returns whether one of these connections leads to the database of a `DatabaseBackend`."""
        ...


class Framework(NamedTuple):
    """The defaults apply without a framework.

    Attributes:
        redirect: Sends apps to the test database while tests run.
        transactions: Supplies the open transaction, which a call without `conn` joins.
        describe_task: Returns a `ForeignTask` for one of the framework's own tasks, and None for anything else.
        migration_advice: Replaces the sentence that `migration_advice` returns.
        log_ignored: Replaces `rota.app.ignored.log_ignored`, with the places that the framework adds.
    """

    redirect: Redirect | None = None
    transactions: Transactions | None = None
    describe_task: Callable[[object], Any] | None = None
    migration_advice: str | None = None
    log_ignored: Callable[..., None] | None = None


current = Framework()


def register(**parts: Any) -> None:
    """Replaces these attributes of `current` for the rest of the process."""
    global current  # noqa: PLW0603
    current = current._replace(**parts)


def migration_advice() -> str:
    """Returns the sentence of a `SchemaError` that says how to create or upgrade the schema."""
    return current.migration_advice or os.environ.get(ADVICE_VARIABLE) or f"Run: {ROTA} migrate up"


def test_variable(name: str | None) -> str:
    """Returns `VARIABLE` for one of several named databases."""
    return VARIABLE if name is None else f"{VARIABLE}_{name.upper()}"


def test_dsn(name: str | None = None) -> str | None:
    """Returns the DSN of the test database while tests run, and None otherwise."""
    if current.redirect is None:
        return os.environ.get(test_variable(name), os.environ.get(VARIABLE))
    return current.redirect.dsn(name)


def before_use() -> bool:
    """See `Redirect.before_use`."""
    return current.redirect is not None and current.redirect.before_use()
