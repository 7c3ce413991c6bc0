"""Makes sure that the handler commits the steps with `conn=` that have joined one of its own transactions.

The record of such a step is part of the transaction, so the step is lost exactly if its record is. That is checked
before each later step, before `finish_with`, and when the run ends. A lost step fails the try, unless the handler calls
it again, the failure of a later step has caused the rollback, or the step has only read.
"""

import asyncio
import inspect
import sys
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from rota.errors import LeaseLost, RotaError, StepError
from rota.io.without_loop import without_loop
from rota.model.ids import JobId
from rota.queue.client.io import adapters
from rota.queue.client.io.transactions import is_in_transaction, unwrapped
from rota.queue.io.statements import queue_sql
from rota.queue.steps import POSTPONED, Failed, Step, Succeeded, Uncommitted
from rota.steps.gaps import rolled_back_error
from rota.steps.io.connections import is_explicit
from rota.steps.io.replayed_steps import ReplayedSteps
from rota.steps.io.services import StepServices
from rota.steps.rollbacks import Rollbacks

_ADVICE: Final = (
    "If the commit is missing, call commit() after the step, before the task waits or returns: with psycopg and "
    "SQLAlchemy, even a read opens a transaction. If the task rolls the step back on purpose, as to a savepoint, raise "
    "an exception inside the step's function instead, and name it in raises=. If another step's failure has caused the "
    "rollback, call a step in the except block."
)


class NotCommitted(RotaError):
    """Fails a try whose step was not committed. The next try runs the step again."""

    def __init__(self, name: str) -> None:
        super().__init__(f"{_not_stored(name)} {_ADVICE}")


def _not_stored(name: str) -> str:
    return f"Step {name!r} joined an open transaction, but the task did not commit its changes, so they are not stored."


@dataclass(slots=True)
class Joined:
    """A step that is recorded in a transaction of the handler.

    Attributes:
        has_written: Whether its function may have changed anything. Otherwise its record can be stored without it.
        position: How many steps had begun when it ended.
        is_lost: Whether it is known to be rolled back.
        blocks_steps: Whether its loss keeps other steps from running. Not while the handler repeats the transaction.
        may_be_undone: Whether a step has run after the rollback, while the handler was handling an exception.
    """

    write: Succeeded
    conn: Any
    has_written: bool
    position: int
    is_lost: bool = False
    blocks_steps: bool = True
    may_be_undone: bool = False

    def error(self) -> RotaError:
        """Returns the error for its loss. After a possible undo, no further try may commit the step."""
        if self.may_be_undone:
            return StepError(f"{_not_stored(self.write.name)} Steps have run since, so it is not retried. {_ADVICE}")
        return NotCommitted(self.write.name)


class Commits:
    """The steps of one run that are left for the handler to commit.

    Attributes:
        joined: Those that are not known to be committed, by name.
        repeated: The first records of those that the handler calls again.
        rollbacks: Those that the failure of a later step may roll back.
    """

    def __init__(self, services: StepServices) -> None:
        self.joined: dict[str, Joined] = {}
        self.repeated: dict[str, Succeeded | Step] = {}
        self.rollbacks = Rollbacks()
        self._services = services
        self._replayed = ReplayedSteps()
        self._begun: list[str] = []
        """The steps and spawns that have begun while a step was not known to be committed."""
        self._refused: Joined | None = None
        """The lost step for which a call has raised. The try fails even if the handler catches that."""

    def add(self, write: Succeeded, conn: Any, *, has_written: bool) -> None:
        """Records a step that has been written in the handler's transaction."""
        self.joined[write.name] = Joined(write, unwrapped(conn)[1], has_written, len(self._begun))
        # A test's suspension after each step would roll the transaction back.
        self._services.replays = False

    def claim_again(self, name: str) -> bool:
        """Returns whether a name that is in use may be that of a step which was rolled back. The call decides."""
        if name in self.repeated:
            return False
        if name in self.joined:
            self.repeated[name] = self.joined[name].write
        elif name in self._replayed.marked:
            self.repeated[name] = self._replayed.marked[name][0]
        return name in self.repeated

    def uncertain_numbers(self) -> int:
        """Returns a bit for each step that may rightly be missing: its transaction is open, or need not commit."""
        joined = list(self.joined.values())
        uncertain = [one for one in joined if not self._must_commit(one) or is_in_transaction(one.conn)]
        return sum({1 << one.write.number for one in uncertain})

    def holds_read(self, conn: Any) -> bool:
        """Returns whether the transaction of a connection has the record of a step that has only read."""
        return any(one.conn is conn and not (one.has_written or one.is_lost) for one in list(self.joined.values()))

    async def before_replay(self, step: Step, conn: Any, *, blocking: bool) -> None:
        """Raises `StepError` if a step of an earlier run is called again, unless that follows a rollback."""
        is_repeated = self.repeated.pop(step.name, None) is not None
        if is_repeated and (
            conn is None or not await self._replayed.is_rolled_back(step.name, conn, blocking=blocking)
        ):
            raise used_twice(step.name)
        if conn is not None:
            await self._replayed.mark(step, conn, blocking=blocking)

    async def held(self, *, is_alone: bool, blocking: bool) -> dict[str, bool]:
        """Returns the steps that are still in an open transaction, each with whether that is explicit."""
        conns = self._connections()
        still_open = await self._check(conns, busy=() if is_alone else conns, blocking=blocking)
        return {name: is_explicit(conns[name]) for name in still_open if is_in_transaction(conns[name])}

    async def before_step(self, name: str, *, is_alone: bool, blocking: bool) -> None:
        """Raises if a step or a spawn would build on a step that was rolled back. One that may be an undo can run.

        Without `is_alone`, another branch may be using the connections, so they are not queried.
        """
        handles_error = sys.exception() is not None
        conns = self._connections()
        busy = set() if is_alone else conns.keys() - {name}
        await self._check(conns, busy=busy, blocking=blocking)
        if self.repeated.pop(name, None) is not None:
            if (first := self.joined.get(name)) is None or not first.is_lost:
                raise used_twice(name)
            del self.joined[name]
            self.rollbacks.forget(name)
            for one in self._lost():
                one.blocks_steps = False
        for one in self._lost():
            if self._must_commit(one) and one.blocks_steps:
                if not (handles_error or one.write.name in self.rollbacks.pending):
                    self._refused = one
                    raise one.error()
                one.may_be_undone = True
        if not handles_error:
            await self._store_reads([one for one in self._lost() if one.blocks_steps], blocking=blocking)
        self._begun.append(name)

    async def before_finish(self, conn: Any, *, can_wait: bool, blocking: bool) -> None:
        """Raises unless each step is committed, or commits together with the success on `conn`.

        Without `can_wait`, the caller is blocking the event loop, so only that connection can be queried.
        """
        needed = {name: one for name, one in self.joined.copy().items() if self._must_commit(one)}
        conns = dict.fromkeys(needed, unwrapped(conn)[1])
        lost = []
        if conns and can_wait:
            lost = (await self._services.check_commits(conns, busy=(), blocking=blocking)).rolled_back
        elif conns and not self._services.runs_alone:
            ended = await _ended_on(conn, self._services.job.id, self._services.schema, blocking=True)
            lost = [name for name in conns if name not in ended]
        if (first := self._refused or next((needed[name] for name in lost), None)) is not None:
            raise first.error()

    async def error_at_end(self, *, goes_on: bool, blocking: bool) -> RotaError | None:
        """Ends the transactions that are left open. With `goes_on`, the run succeeds or waits unless this fails it."""
        has_finished = self._services.has_finished()
        if has_finished and not any(self._followers(one) for one in self.joined.values()):
            return None
        with suppress(LeaseLost):
            still_open = await self._check(self._connections(), busy=(), blocking=blocking)
            # A test may run inside a transaction of its own, as Django's TestCase does.
            if not (has_finished or self._services.runs_alone):
                for name in still_open:
                    # Its lock on the job's row would keep the run from ending.
                    await _roll_back(self.joined[name].conn, blocking=blocking)
                    self.joined[name].is_lost = True
                    self.rollbacks.forget(name)
            lost = {one.write.name: one for one in self._lost()}
            needed = [one for one in lost.values() if goes_on or not lost.keys() >= set(self._followers(one))]
            await self._store_reads(needed, blocking=blocking)
            for one in self._lost():
                if self._followers(one):
                    await self._services.write(_as_rolled_back(one.write), blocking=blocking)
        first = self._refused or next(filter(self._must_commit, self._lost()), None)
        return first.error() if goes_on and first is not None else None

    def _connections(self) -> dict[str, Any]:
        return {name: one.conn for name, one in self.joined.copy().items() if not one.is_lost}

    def _lost(self) -> list[Joined]:
        return [one for one in list(self.joined.values()) if one.is_lost]

    def _followers(self, one: Joined) -> list[str]:
        return self._begun[one.position :]

    def _must_commit(self, one: Joined) -> bool:
        return one.has_written and not self.rollbacks.is_caused(one.write.name)

    async def _store_reads(self, lost: list[Joined], *, blocking: bool) -> None:
        """Stores the lost steps that have only read. If changes are lost too, they must be repeated with those."""
        if any(map(self._must_commit, self._lost())):
            return
        for one in lost:
            if not one.has_written:
                await self._services.write(one.write, blocking=blocking)
                self.joined.pop(one.write.name, None)

    async def _check(self, conns: Mapping[str, Any], *, busy: Collection[str], blocking: bool) -> list[str]:
        """Forgets the steps that are committed, marks the lost ones, and returns the others."""
        if not conns:
            return []
        found = await self._services.check_commits(conns, busy=busy, blocking=blocking)
        for name in conns.keys() - {*found.still_open, *found.rolled_back}:
            self.joined.pop(name, None)
        for name in found.rolled_back:
            if (one := self.joined.get(name)) is not None:
                one.is_lost = True
        return found.still_open


def used_twice(name: str) -> StepError:
    """Returns the error for a name that the run has used before."""
    return StepError(
        f"The step name {name!r} is used twice in one run. Each step, sleep, wait, spawn and join needs a name "
        f"of its own: in a loop, use one such as f'{name}-{{index}}'."
    )


async def find_uncommitted(
    services: StepServices, conns: Mapping[str, Any], *, busy: Collection[str], blocking: bool
) -> Uncommitted:
    """Implements `StepServices.check_commits` for a store in PostgreSQL."""
    stored = await services.ended_steps(blocking=blocking) or frozenset()
    found = Uncommitted([], [])
    visible: dict[int, Collection[str]] = {}
    for name, conn in conns.items():
        if name in stored:
            continue
        is_open = name in busy or is_in_transaction(conn)
        if is_open and name not in busy and not (blocking and adapters.is_async(conn)):
            if id(conn) not in visible:
                visible[id(conn)] = await _ended_on(conn, services.job.id, services.schema, blocking=blocking)
            is_open = name in visible[id(conn)]
        (found.still_open if is_open else found.rolled_back).append(name)
    return found


async def _ended_on(conn: Any, job_id: JobId, schema: str, *, blocking: bool) -> Collection[str]:
    """Returns the ended steps that a connection sees, or none if its transaction has failed."""
    text, args = queue_sql("ended_steps.sql", schema), (str(job_id),)
    try:
        if adapters.is_async(conn):
            rows = await adapters.fetch_on(conn, text, args, schema=schema)
        elif blocking:
            rows = adapters.fetch_on_sync(conn, text, args, schema=schema)
        else:
            rows = await asyncio.to_thread(adapters.fetch_on_sync, conn, text, args, schema=schema)
    except LeaseLost:
        raise
    except Exception:
        return ()
    return frozenset(rows[0]["names"])


async def _roll_back(conn: Any, *, blocking: bool) -> None:
    async def roll_back() -> None:
        ended = conn.rollback() if hasattr(conn, "rollback") else conn.execute("ROLLBACK")
        if inspect.isawaitable(ended):
            await ended

    with suppress(Exception):  # The connection is broken, which ends its transaction too.
        if not is_in_transaction(conn) or (blocking and adapters.is_async(conn)):
            return
        if blocking or adapters.is_async(conn):
            await roll_back()
        else:
            await asyncio.to_thread(without_loop, roll_back())


def _as_rolled_back(write: Succeeded) -> Failed:
    """Returns the write with which a replay runs a lost step again, and compares its result."""
    return Failed(
        write.lease,
        write.name,
        write.number,
        error_class=POSTPONED,
        error=rolled_back_error(write.result),
        retry_in_s=0.0,
        tries=write.tries - 1,
        after_turn=write.after_turn,
        missed_turn=write.missed_turn,
    )
