"""Writes the delivery log in batches. Tries that end during one statement go into the next."""

import asyncio
from contextvars import Context
from datetime import datetime
from random import Random
from typing import Final, NamedTuple
from uuid import UUID

import msgspec

from rota.errors import DatabaseAway
from rota.io.backoff import Backoff
from rota.io.cancellation import cancel_and_wait
from rota.io.logs.log import get_logger
from rota.io.postgres.statements import Statements
from rota.settings import Settings
from rota.webhooks.io.lane_task import Outcome
from rota.webhooks.records import DeliveryState
from rota.webhooks.responses import Response
from rota.webhooks.standing import Rules, Standing, Tried, after_try

GATHER_S: Final = 0.05
"""The shortest interval between two statements. It makes batches under load, and delays nothing when idle."""
TARGET_WAIT_MS: Final = 500
"""Another worker locks a target for milliseconds. A longer lock belongs to a transaction that changes it."""
CLOSE_S: Final = 2.0
"""How long a stopping worker waits for the last rows to be written."""

log = get_logger("rota.webhooks")


class Entry(NamedTuple):
    """One try, and the state in which it leaves its delivery. `duration_s` is None if it was interrupted."""

    delivery_id: UUID
    job_id: UUID
    target_id: str
    started_at: datetime
    state: DeliveryState
    duration_s: float | None
    response: Response


class TryLog:
    """The writer of one worker's tries. It also stores what they mean for their targets."""

    def __init__(self, sql: Statements, settings: Settings, *, random: Random) -> None:
        self._sql = sql
        self._rules = Rules(
            settings.webhook_retry_base_s, settings.webhook_disable_after, settings.webhook_disable_after_s
        )
        self._notify_kind = settings.webhook_notify_kind
        self._random = random
        self._waiting: list[tuple[Entry, Outcome | None]] = []
        self._task: asyncio.Task[None] | None = None

    def add(self, entry: Entry, outcome: Outcome | None = None) -> None:
        """Queues a try. `outcome` receives its response once it is written; cancelling that does not withdraw it."""
        self._waiting.append((entry, outcome))
        if self._task is None or self._task.done():
            # An empty context, so that the writer's log records do not name the job that happened to start it.
            self._task = asyncio.create_task(self._write_all(), context=Context())

    async def close(self) -> None:
        """Waits briefly for the queued tries to be written."""
        if self._task is not None:
            await asyncio.wait({self._task}, timeout=CLOSE_S)
            await cancel_and_wait({self._task})

    async def _write_all(self) -> None:
        while self._waiting:
            batch, self._waiting = self._waiting, []
            try:
                await self._write([entry for entry, _ in batch])
            except Exception:
                # The requests were sent. Their jobs must end as the responses say, even without a log.
                log.exception("webhook tries could not be logged", count=len(batch))
            for entry, outcome in batch:
                if outcome is not None and not outcome.done():
                    outcome.set_result(entry.response)
            await asyncio.sleep(GATHER_S)

    async def _write(self, entries: list[Entry]) -> None:
        rows = [
            (delivery_id, job_id, started_at, state, duration_s, response.status, response.error, response.text, target)
            for delivery_id, job_id, target, started_at, state, duration_s, response in entries
        ]
        backoff, has_failed = Backoff(self._random), False
        while True:
            try:
                targets = await self._sql.fetch("record_tries.sql", *zip(*rows, strict=True))
                if targets and has_failed:
                    # An application's transaction may keep a target locked, and all deliveries wait for this loop.
                    targets = await self._sql.fetch("unlocked_targets.sql", [target for (target,) in targets])
                if targets:
                    await self._update_standings(sorted(target for (target,) in targets), entries)
                return
            except DatabaseAway, OSError:
                # The worker's loops log the outage.
                has_failed = True
                await asyncio.sleep(backoff.next_s())

    async def _update_standings(self, targets: list[UUID], entries: list[Entry]) -> None:
        failed = [(one.delivery_id, one.job_id, one.started_at) for one in entries if one.response.error is not None]
        first_rows = await self._sql.fetch("first_failures.sql", *zip(*failed, strict=True)) if failed else []
        first_failed_at = {row[0]: row[1] for row in first_rows}
        async with self._sql.database.transaction(lock_timeout_ms=TARGET_WAIT_MS) as conn:
            standings, times = {}, {}
            for row in await self._sql.fetch("lock_standings.sql", targets, conn=conn):
                values = dict(row)
                target_id = str(values.pop("id"))
                times[target_id] = values.pop("now")
                standings[target_id] = Standing(**values)
            for entry in entries:
                if entry.target_id in standings and entry.state != DeliveryState.HELD:
                    response = None if entry.duration_s is None else entry.response
                    tried = Tried(entry.delivery_id, entry.started_at, response, first_failed_at.get(entry.delivery_id))
                    standings[entry.target_id] = after_try(
                        standings[entry.target_id], tried, self._rules, now=times[entry.target_id], random=self._random
                    )
            stored = msgspec.json.encode(standings, enc_hook=str).decode()
            turned_off = await self._sql.fetch("store_standings.sql", stored, self._notify_kind, conn=conn)
        for target in turned_off:
            log.warning(
                "webhook target turned off",
                target_id=str(target["id"]),
                tenant=target["tenant"],
                failures=target["failures"],
            )
