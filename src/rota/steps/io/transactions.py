"""Detects a step that is recorded although its changes were rolled back with a transaction of the handler.

A step without `conn=` is recorded on a connection of the worker. If its function has written in a transaction that is
still open, the record names that transaction. When the run ends, the store marks the steps of
aborted transactions, and the job fails. If the run is lost instead, the next one does the same check.
A marked step may have had other effects, so it is not repeated. It fails every replay until an operator clears it.
"""

import asyncio
import time
import weakref
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec import structs

from rota.errors import LeaseLost, StepError
from rota.formats.hints import ROTA
from rota.queue.client.io.adapters import is_async
from rota.queue.client.io.transactions import is_in_transaction
from rota.queue.outcomes import Again, Cancelled, Fail, HandlerOutcome
from rota.queue.steps import Succeeded, Uncommitted
from rota.steps.final_errors import final_error
from rota.steps.io.connections import TransactionState, is_django, is_explicit, is_supported, state_of
from rota.steps.io.services import StepServices
from rota.steps.rollbacks import Rollbacks

CLOSING_S: Final = 1.0
"""How long the server may take to abort the transaction of a connection that the handler has closed."""
LOST_RUN_S: Final = 10.0
"""The same for the connection of a run that was lost."""
PAUSE_S: Final = 0.05

SAFE_FORM: Final = (
    "Pass the connection as ctx.step(…, conn=conn), so that the step is recorded in the same transaction, or open the "
    "transaction inside the step's function."
)


def lost_write(name: str, when: str = "in an earlier run") -> StepError:
    """Returns the error for a step that is recorded without its changes."""
    return StepError(
        f"Step {name!r} wrote in a transaction that was rolled back {when}, so it is recorded without its changes. "
        f"If it is safe to repeat it and the later steps, run `{ROTA} jobs retry ID --from-step NAME`. {SAFE_FORM}"
    )


def unknown_write(name: str) -> StepError:
    """Returns the error for a step whose changes a restored dump may or may not have."""
    return StepError(
        f"Step {name!r} wrote in a transaction whose outcome the restored dump does not show. Look for its changes in "
        f"your tables. If they are there, run `{ROTA} jobs retry ID --keep-steps`, and otherwise "
        f"`{ROTA} jobs retry ID --from-step NAME`."
    )


def _left_open(name: str, by: str) -> StepError:
    return StepError(
        f"Step {name!r} wrote in a transaction that {by} has left open, so its changes may be lost. "
        f"End that transaction and retry the job. {SAFE_FORM}"
    )


@dataclass(slots=True)
class _Watch:
    """A connection that steps use. Only the first and the last of concurrent steps query it, because it may be busy."""

    conn: Any
    users: int = 0
    is_supported: bool | None = None
    before: TransactionState | None = None
    finished: list[str] = field(default_factory=list)


class _DjangoCommit:
    """Follows a change in an `atomic` block, including its savepoints. A rollback discards `on_commit` callbacks."""

    def __init__(self, conn: Any) -> None:
        def committed() -> None:
            self._committed = True

        self._committed = False
        self._callback = weakref.ref(committed)
        conn.on_commit(committed)

    @property
    def is_rolled_back(self) -> bool:
        """Whether the change is gone."""
        return not self._committed and self._callback() is None


class Transactions:
    """The transactions of the handler in which the steps of one run have written.

    Attributes:
        written: Each step that has a transaction in its record, with the steps that ran concurrently in it.
        rollbacks: Those that the failure of a later step may roll back.
    """

    def __init__(self, services: StepServices) -> None:
        self.written: dict[str, list[str]] = {}
        self.rollbacks = Rollbacks()
        self._services = services
        self._watches: dict[int, _Watch] = {}
        self._in_django: dict[str, _DjangoCommit] = {}
        self._explicit: set[str] = set()
        """The steps whose transactions are explicit."""
        self._marked: list[str] = []
        """The rolled-back steps that the store has reported before the end of the run."""

    async def watch(
        self, connections: Sequence[Any], call: Callable[[], Awaitable[Succeeded]], *, lock: asyncio.Lock | None
    ) -> Succeeded:
        """Calls a step's function, and adds to its write the open transaction in which it has written, if any.

        Args:
            connections: The result of `connections_of`.
            call: Calls the function.
            lock: Keeps the function from using a connection during another step's query. None if the call blocks.
        """
        watches = [self._watches.setdefault(id(conn), _Watch(conn)) for conn in connections]
        entered = []
        try:
            async with lock or nullcontext():
                for watch in watches:
                    watch.users += 1
                    entered.append(watch)
                    if watch.users == 1:
                        watch.before, watch.finished = await self._state(watch, blocking=lock is None), []
            write = await call()
        finally:
            for watch in entered:
                watch.users -= 1
        async with lock or nullcontext():
            for watch in watches:
                watch.finished.append(write.name)
                after = None if watch.users else await self._state(watch, blocking=lock is None)
                if after is not None and after.has_written_since(watch.before or TransactionState()):
                    self._note(write.name, watch)
                    write = structs.replace(write, xact=write.xact or after.xact)
        return write

    def note(self, name: str, concurrent: Sequence[str]) -> None:
        """Records that a step has written in an open transaction, or that one of the `concurrent` steps has."""
        self.written.setdefault(name, []).extend(concurrent)
        # A test's suspension after each step would roll the transaction back.
        self._services.replays = False

    def _note(self, name: str, watch: _Watch) -> None:
        self.note(name, watch.finished)
        if is_explicit(watch.conn):
            self._explicit.add(name)
        if is_django(watch.conn) and watch.conn.in_atomic_block:
            self._in_django[name] = _DjangoCommit(watch.conn)

    async def held(self, *, blocking: bool) -> dict[str, bool]:
        """Returns the steps whose changes are still in an open transaction, each with whether that is explicit."""
        if not self.written:
            return {}
        found = await self._check(self._rolled_back_in_django(), wait_s=0.0, blocking=blocking)
        self._marked += found.rolled_back
        return {name: name in self._explicit for name in found.still_open if name not in self._marked}

    async def before_finish(self, *, blocking: bool) -> None:
        """Raises `StepError` if a step was rolled back. An open transaction may still commit with the success."""
        await self.held(blocking=blocking)
        for name in self._marked:
            if not self.rollbacks.is_caused(name):
                raise lost_write(name, "before ctx.finish_with")

    def _rolled_back_in_django(self) -> list[str]:
        return [name for name, commit in self._in_django.items() if commit.is_rolled_back]

    async def _state(self, watch: _Watch, *, blocking: bool) -> TransactionState | None:
        """Returns the state of a connection, or None if it has no transaction or cannot be queried."""

        async def read() -> TransactionState | None:
            try:
                if watch.is_supported is None:
                    watch.is_supported = await is_supported(watch.conn)
                return await state_of(watch.conn) if watch.is_supported else None
            except LeaseLost:
                raise
            except Exception:
                # It is busy or broken, its transaction has failed, or it belongs to another kind of database.
                return None

        if not is_in_transaction(watch.conn):
            return None
        if blocking or is_async(watch.conn):
            return await read()
        return await asyncio.to_thread(lambda: asyncio.run(read()))

    async def check_lost_run(self, *, blocking: bool) -> None:
        """Marks the steps whose changes were lost with an earlier run.

        Raises:
            StepError: The transaction of such a step is still open.
        """
        for name in (await self._check([], wait_s=LOST_RUN_S, blocking=blocking)).still_open:
            raise _left_open(name, "an earlier run")

    async def error_at_end(self, ending: Any, *, suspended: bool, blocking: bool) -> StepError | None:
        """Marks the steps whose changes this run has rolled back, and returns the error that then fails the job.

        Args:
            ending: What the handler has raised, or else returned.
            suspended: Whether the run ends with a suspension, whatever `ending` is.
            blocking: Whether to block the thread.
        """
        is_success = isinstance(ending, Again) or not isinstance(ending, BaseException | HandlerOutcome)
        succeeds = is_success and not suspended
        # A task that returns can end as done, even if it was asked to stop.
        if (self._services.must_stop() and not succeeds) or self._services.has_finished():
            return None
        wait_s = CLOSING_S if self.written.keys() - self._in_django.keys() else 0.0
        if succeeds and self._services.runs_alone:
            wait_s = min(wait_s, PAUSE_S)
        found = await self._check(self._rolled_back_in_django(), wait_s=wait_s, blocking=blocking)
        names = self._marked + found.rolled_back
        if succeeds:
            names = [name for name in names if not self.rollbacks.is_caused(name)]
        # A test may run inside a transaction of its own, as Django's TestCase does.
        if succeeds and found.still_open and not self._services.runs_alone:
            return _left_open(found.still_open[0], "the task")
        names = list(dict.fromkeys(one for name in names for one in self.written.get(name, [name])))
        if not names:
            return None
        await self._services.check_transactions(names, blocking=blocking)
        is_final = isinstance(ending, Fail | Cancelled) or (isinstance(ending, Exception) and final_error(ending))
        if is_final and not suspended:
            return None
        cause = "the job's suspension" if suspended else type(ending).__name__
        error = lost_write(names[0], "before the task returned" if succeeds else f"before the run ended with {cause}")
        error.__cause__ = ending if isinstance(ending, Exception) and not suspended else None
        return error

    async def _check(self, known: list[str], *, wait_s: float, blocking: bool) -> Uncommitted:
        """Asks the store until no transaction is open, for about `wait_s` seconds."""
        found = await self._services.check_transactions(known, blocking=blocking)
        rolled_back = list(found.rolled_back)
        for _ in range(round(wait_s / PAUSE_S)):
            if not found.still_open:
                break
            if blocking:
                time.sleep(PAUSE_S)  # noqa: ASYNC251 - a blocking call has no event loop
            else:
                await asyncio.sleep(PAUSE_S)
            found = await self._services.check_transactions([], blocking=blocking)
            rolled_back += found.rolled_back
        return Uncommitted(rolled_back, found.still_open)
