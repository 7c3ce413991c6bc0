"""Carries out bulk actions, one chunk of jobs at a time. It needs no worker.

A chunk changes its jobs and records their outcomes in one transaction. If the process dies, the chunk is rolled back,
and another runner repeats it.
"""

import asyncio
import os
from dataclasses import astuple, replace
from typing import Final

import msgspec

from rota.errors import DatabaseAway, RotaError
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Database
from rota.queue.admin.bulk import BulkAction, BulkState, selection, tally
from rota.queue.admin.io.actions import CHUNK_MAX, JobActions
from rota.queue.admin.io.bulk import bulk_from_row
from rota.queue.admin.io.masked_errors import masked_errors
from rota.queue.admin.io.matching import MatchingJobs
from rota.queue.admin.io.statements import admin_statements
from rota.queue.monitor.io.search import EXAMINED_MAX, JobSearch
from rota.queue.monitor.overview import Viewer
from rota.queue.monitor.search import HIGHEST_ID
from rota.queue.payloads.codec import cut_text

log = get_logger("rota.console")

CLAIM_S: Final = 10.0
"""How long a runner may go without starting a chunk before another runner takes the action over."""
POLL_S: Final = 1.0
"""How often an idle runner checks for new and abandoned actions."""


class BulkRunner:
    """Runs the bulk actions of one schema, taking turns among them. Any number of runners may share a database."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._sql = admin_statements(database)
        self._actions = JobActions(database)
        self._name = os.urandom(8).hex()
        self._chunk = CHUNK_MAX

    async def run(self) -> None:
        """Runs actions until it is cancelled. It outlasts an unavailable database, and logs each outage once."""
        failing = False
        while True:
            try:
                busy, failing = await self.step(), False
            except Exception as error:
                if not failing:
                    log.warning("bulk actions delayed", error=str(error), exc_info=not isinstance(error, RotaError))
                busy, failing = False, True
            await asyncio.sleep(0 if busy else POLL_S)

    async def step(self) -> bool:
        """Handles the next chunk of one action. Returns False if no action is waiting for this runner.

        Raises:
            DatabaseAway: The database is unavailable, or the chunk timed out. A later step repeats it.
        """
        rows = await self._sql.fetch("claim_bulk.sql", self._name, CLAIM_S)
        if not rows:
            return False
        try:
            await self._handle_chunk(bulk_from_row(rows[0]))
        except DatabaseAway:
            # Smaller chunks get past jobs with very large payloads, and lock fewer keys while they wait for one.
            self._chunk = max(1, self._chunk // 4)
            raise
        except Exception as error:
            expected = isinstance(error, RotaError)
            log.error("bulk action failed", bulk_id=str(rows[0]["id"]), error=str(error), exc_info=not expected)
            reason = cut_text(str(error)) if expected else "An unexpected error occurred. See the console's log."
            await self._sql.fetch("end_bulk.sql", rows[0]["id"], None, BulkState.FAILED.value, None, reason)
        else:
            self._chunk = min(CHUNK_MAX, self._chunk * 2)
        return True

    async def _handle_chunk(self, bulk: BulkAction) -> None:
        selected = selection(bulk.action, bulk.filter, actor=bulk.actor, as_of=bulk.as_of)
        if selected is None:
            await self._sql.fetch("end_bulk.sql", bulk.id, None, BulkState.DONE.value, None, None)
            return
        if bulk.unchecked_below is not None:
            # A job in which a condition cannot be checked makes the search raise.
            search = JobSearch(self._database, Viewer(bulk.tenant), mask=masked_errors)
            checked = await search.ids(selected, limit=EXAMINED_MAX, below=bulk.unchecked_below)
            await self._sql.fetch("check_bulk.sql", bulk.id, bulk.unchecked_below, checked.next)
            return
        jobs = MatchingJobs(self._database, bulk.action, selected, actor=bulk.actor)
        async for chunk in jobs.next_chunks(size=self._chunk, below=bulk.position or HIGHEST_ID):
            async with self._actions.transaction() as transaction:
                conn = transaction.conn
                if not await self._sql.fetch("hold_bulk.sql", bulk.id, bulk.position, _json(bulk.outcomes), conn=conn):
                    return
                results = await jobs.apply_in(transaction, chunk, to_queue=bulk.to_queue)
                outcomes, skipped = tally(bulk, results)
                effects = bulk.effects.plus(results)
                await self._sql.fetch(
                    "advance_bulk.sql",
                    bulk.id,
                    chunk.next,
                    _json(outcomes),
                    _json(skipped),
                    *astuple(effects),
                    conn=conn,
                )
            bulk = replace(bulk, position=chunk.next, outcomes=outcomes, skipped=skipped, effects=effects)


def _json(value: object) -> str:
    return msgspec.json.encode(value).decode()
