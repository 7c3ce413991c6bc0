"""Makes sure that the handler commits the steps with `conn=` that have joined one of its own transactions.

The record of such a step is part of the transaction, so the step is lost exactly if its record is. That is checked
before each later step, before `finish_with`, and when the run ends. A lost step fails the try, unless the handler calls
it again or has rolled it back in answer to an error.
"""

import asyncio
import inspect
import sys
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from rota.errors import LeaseLost, RotaError, StepError
from rota.io.without_loop import without_loop
from rota.model.ids import JobId
from rota.queue.client.io import adapters
from rota.queue.client.io.transactions import is_in_transaction, unwrapped
from rota.queue.io.statements import queue_sql
from rota.queue.steps import POSTPONED, Failed, Succeeded, Uncommitted
from rota.steps.gaps import rolled_back_error
from rota.steps.io.services import StepServices


class NotCommitted(RotaError):
    """Fails a try whose step was not committed. The next try runs the step again."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"Step {name!r} joined an open transaction, which the task did not commit, so its changes are not stored. "
            "With psycopg and SQLAlchemy, even a read opens one. Call commit() after the step, before the task waits "
            "or returns."
        )


@dataclass(slots=True)
class Joined:
    """A step that is recorded in a transaction of the handler.

    Attributes:
        is_lost: Whether it is known to be rolled back.
        is_followed: Whether a later step has begun since.
        saw_failure: Whether the handler has received the failure of a step inside the transaction.
        saw_error: Whether it has called a step after the rollback, while it was handling an exception.
        blocks_steps: Whether its loss keeps other steps from running. Not while the handler repeats the transaction.
    """

    write: Succeeded
    conn: Any
    is_lost: bool = False
    is_followed: bool = False
    saw_failure: bool = False
    saw_error: bool = False
    blocks_steps: bool = True

    @property
    def must_commit(self) -> bool:
        """Whether the job must not succeed without it."""
        return not (self.saw_failure or self.saw_error)


class Commits:
    """The steps of one run that are left for the handler to commit.

    Attributes:
        joined: Those that are not known to be committed, by name.
        repeated: The first records of those that the handler calls again.
    """

    def __init__(self, services: StepServices) -> None:
        self.joined: dict[str, Joined] = {}
        self.repeated: dict[str, Succeeded] = {}
        self._services = services
        self._refused: str | None = None
        """The lost step for which a call has raised. The try fails even if the handler catches that."""

    def add(self, write: Succeeded, conn: Any) -> None:
        """Records a step that has been written in the handler's transaction."""
        self.joined[write.name] = Joined(write, unwrapped(conn)[1])
        # A test's suspension after each step would roll the transaction back.
        self._services.replays = False

    def claim_again(self, name: str) -> bool:
        """Returns whether a name that is in use may be that of a step which was rolled back. `before_step` decides."""
        if name not in self.joined or name in self.repeated:
            return False
        self.repeated[name] = self.joined[name].write
        return True

    def uncertain_numbers(self) -> int:
        """Returns a bit for each step that may rightly be missing: its transaction is open, or need not commit."""
        joined = list(self.joined.values())
        return sum({1 << one.write.number for one in joined if not one.must_commit or is_in_transaction(one.conn)})

    def note_failure(self) -> None:
        """Records that the handler receives the failure of a step, which it may answer with a rollback."""
        for one in list(self.joined.values()):
            one.saw_failure |= not one.is_lost and is_in_transaction(one.conn)

    async def before_step(self, name: str, *, is_alone: bool, blocking: bool) -> None:
        """Raises `NotCommitted` if a step or a spawn would build on a step that was rolled back.

        Without `is_alone`, another branch may be using the connections, so they are not queried.
        """
        handles_error = sys.exception() is not None
        conns = {step: one.conn for step, one in self.joined.copy().items() if not one.is_lost}
        busy = set() if is_alone else conns.keys() - {name}
        await self._check(conns, busy=busy, blocking=blocking)
        lost = [one for one in list(self.joined.values()) if one.is_lost]
        if self.repeated.pop(name, None) is not None:
            if (first := self.joined.get(name)) is None or not first.is_lost:
                raise used_twice(name)
            del self.joined[name]
            for one in lost:
                one.blocks_steps = False
        for one in lost:
            if one.must_commit and one.blocks_steps:
                one.saw_error = handles_error
                if not handles_error:
                    self._refused = one.write.name
                    raise NotCommitted(one.write.name)
        for one in list(self.joined.values()):
            one.is_followed = True

    async def before_finish(self, conn: Any, *, can_wait: bool, blocking: bool) -> None:
        """Raises `NotCommitted` unless each step is committed, or commits together with the success on `conn`.

        Without `can_wait`, the caller is blocking the event loop, so only that connection can be queried.
        """
        conns = {name: unwrapped(conn)[1] for name, one in self.joined.copy().items() if one.must_commit}
        lost = []
        if conns and can_wait:
            lost = (await self._services.check_commits(conns, busy=(), blocking=blocking)).rolled_back
        elif conns and not self._services.runs_alone:
            ended = await _ended_on(conn, self._services.job.id, self._services.schema, blocking=True)
            lost = [name for name in conns if name not in ended]
        if (name := self._refused or next(iter(lost), None)) is not None:
            raise NotCommitted(name)

    async def error_at_end(self, *, blocking: bool) -> NotCommitted | None:
        """Ends the transactions that are left open, and returns the error for a run that would succeed or wait."""
        has_finished = self._services.has_finished()
        if has_finished and not any(one.is_followed for one in self.joined.values()):
            return None
        with suppress(LeaseLost):
            conns = {name: one.conn for name, one in self.joined.items() if not one.is_lost}
            still_open = await self._check(conns, busy=(), blocking=blocking)
            # A test may run inside a transaction of its own, as Django's TestCase does.
            if not (has_finished or self._services.runs_alone):
                for name in still_open:
                    # Its lock on the job's row would keep the run from ending.
                    await _roll_back(self.joined[name].conn, blocking=blocking)
                    self.joined[name].is_lost = True
            for one in self.joined.values():
                if one.is_lost and one.is_followed and not one.saw_error:
                    await self._services.write(_as_rolled_back(one.write), blocking=blocking)
        lost = (name for name, one in self.joined.items() if one.is_lost and one.must_commit)
        first = self._refused or next(lost, None)
        return None if first is None else NotCommitted(first)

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
