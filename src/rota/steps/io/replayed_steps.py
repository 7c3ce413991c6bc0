"""Lets a replay repeat a transaction whose steps with `conn=` an earlier run has committed.

A name may be used again only after a rollback. A replayed step writes no record that a rollback would remove, so it
leaves a mark in the transaction instead: the transaction's ID, and a local setting for a rollback to a savepoint.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

from rota.queue.client.io import adapters
from rota.queue.client.io.transactions import atomic, atomic_sync, is_in_transaction, unwrapped
from rota.queue.steps import Step

_MARK: Final = """
    SELECT CAST(pg_current_xact_id() AS text) AS xact,
           set_config('rota.replayed', concat(current_setting('rota.replayed', true), $1::text), true) IS NULL"""
_IS_ROLLED_BACK: Final = """
    SELECT CASE WHEN id = pg_current_xact_id_if_assigned()
                THEN strpos(concat(current_setting('rota.replayed', true)), $2::text) = 0
                ELSE pg_xact_status(id) = 'aborted' END AS is_rolled_back
    FROM CAST($1::text AS xid8) AS id"""


class ReplayedSteps:
    """The steps of earlier runs that this run has called inside a transaction.

    Attributes:
        marked: Each of them by name, with the ID of that transaction.
    """

    def __init__(self) -> None:
        self.marked: dict[str, tuple[Step, str]] = {}

    async def mark(self, step: Step, conn: Any, *, blocking: bool) -> None:
        """Marks the open transaction of a connection, if it has one."""
        self.marked.pop(step.name, None)
        if is_in_transaction(unwrapped(conn)[1]):
            with suppress(Exception):  # The transaction has failed, or a test uses another kind of database.
                self.marked[step.name] = step, (await _fetch(conn, _MARK, [_token(step)], blocking=blocking))["xact"]

    async def is_rolled_back(self, name: str, conn: Any, *, blocking: bool) -> bool:
        """Returns whether the mark of a step has been rolled back."""
        step, xact = self.marked[name]
        return bool((await _fetch(conn, _IS_ROLLED_BACK, [xact, _token(step)], blocking=blocking))["is_rolled_back"])


def _token(step: Step) -> str:
    return f"[{step.number}]"


async def _fetch(conn: Any, text: str, args: Sequence[str], *, blocking: bool) -> adapters.Row:
    """Runs a query as a step would, so that it leaves no new transaction open."""
    if adapters.is_async(conn) and not blocking:
        async with atomic(conn, block=not is_in_transaction(unwrapped(conn)[1])):
            rows = await adapters.fetch_on(conn, text, args, schema="rota")
        return rows[0]

    def fetch() -> adapters.Row:
        with atomic_sync(conn, block=not is_in_transaction(unwrapped(conn)[1])):
            return adapters.fetch_on_sync(conn, text, args, schema="rota")[0]

    return fetch() if blocking else await asyncio.to_thread(fetch)
