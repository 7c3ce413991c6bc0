"""The connection on which a worker renews its leases.

It is opened before the first claim and kept open, because the database may have no connection to spare when the first
renewal is due. If it does not respond, the renewal is also sent on a new connection and through the worker's pool.
Sending a renewal twice is safe, because the holder counts the lease from before the first attempt.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from random import Random
from typing import Final

from rota.errors import RotaError
from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder, JobId
from rota.model.lease import Renewal
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store

CHECK_EVERY_S: Final = 0.5
"""How often to check whether the connection has been closed. The check sends nothing."""
PING_EVERY_S: Final = 20.0
"""How often an idle connection is used, so that no firewall drops it."""
REPLY_WAIT_SHARE: Final = 0.1
REPLY_WAIT_MIN_S: Final = 0.25
REPLY_WAIT_MAX_S: Final = 2.0
"""How long a reply may take before another connection is tried: a fraction of the shortest lease, within bounds."""
POOL_WAIT_S: Final = 5.0
"""How long to wait for the worker's pool. A handler may be blocking its event loop."""

Answers = dict[JobId, bool | None]
"""What `Store.renew` returns."""

log = get_logger("rota.worker")


class RenewalConnection:
    """Renews the leases of one worker. Use it from one event loop.

    Args:
        target: The database.
        holder: The holder of the leases.
        through_pool: Sends renewals on a connection of the worker's pool.
        random: The source of backoff jitter.
    """

    def __init__(
        self,
        target: Target,
        *,
        holder: Holder,
        through_pool: Callable[[Sequence[Renewal]], Awaitable[Answers]],
        random: Random,
    ) -> None:
        self._target = target
        self._holder = holder
        self._through_pool = through_pool
        self._backoff = Backoff(random)
        self._closing: set[asyncio.Task[None]] = set()
        self._used_at = lease_clock()
        self.store = self._new_store()
        """A store that uses the current connection."""

    async def open(self) -> None:
        """Opens the connection unless it is open. Raises DatabaseError or SettingsError if that fails."""
        async with self.store.database.acquire():
            pass

    async def keep_open(self) -> None:
        """Replaces the connection whenever it is lost, until cancelled."""
        while True:
            await asyncio.sleep(self._backoff.next_s() if self._backoff.failures else CHECK_EVERY_S)
            try:
                if lease_clock() - self._used_at >= PING_EVERY_S:
                    await self._send([], wait_s=REPLY_WAIT_MAX_S)
                else:
                    await self.open()
            except Exception as error:
                if not self._backoff.failures:
                    log.warning("the connection for lease renewals is lost; trying again", error=str(error))
                    self._backoff.next_s()
            else:
                self._backoff.reset()

    async def renew(self, renewals: Sequence[Renewal]) -> Answers:
        """Renews one or more leases. See `Store.renew`."""
        lease_s = min(renewal.lease_s for renewal in renewals)
        wait_s = min(REPLY_WAIT_MAX_S, max(REPLY_WAIT_MIN_S, REPLY_WAIT_SHARE * lease_s))
        own = asyncio.create_task(self._send(renewals, wait_s=wait_s))
        try:
            await asyncio.wait({own}, timeout=2 * wait_s)
            if own.done() and own.exception() is None:
                return own.result()
            pooled = asyncio.create_task(self._send_through_pool(renewals))
            try:
                await asyncio.wait({own, pooled}, return_when=asyncio.FIRST_COMPLETED)
                if own.done() and own.exception() is None:
                    return own.result()
                answers = await pooled
                return await own if answers is None else answers
            finally:
                _abandon(pooled)
        finally:
            _abandon(own)

    async def keep(self, renewals: Sequence[Renewal]) -> Answers:
        """Like `renew`, for the leases that `LeaseTable.kept_due` returned."""
        columns = zip(*((one.lease.job_id, one.lease.epoch, one.lease_s) for one in renewals), strict=True)
        rows = await queue_statements(self.store.database).fetch("keep_leases.sql", *map(list, columns), self._holder)
        return {JobId(row["id"]): row["cancel_asked"] for row in rows}

    async def close(self) -> None:
        """Closes the connection, and any that it has replaced."""
        await asyncio.gather(self.store.database.stop(), *self._closing)

    async def _send(self, renewals: Sequence[Renewal], *, wait_s: float) -> Answers:
        """Sends on the current connection, and switches to a new connection if that replies first."""
        current = asyncio.create_task(self.store.renew(renewals))
        new = asyncio.create_task(self._send_on_new_connection(renewals, after_s=wait_s))
        try:
            await asyncio.wait({current, new}, return_when=asyncio.FIRST_COMPLETED)
            answers = (new if new.done() else current).result()
            self._used_at = lease_clock()
            return answers
        finally:
            _abandon(current)
            _abandon(new)

    async def _send_on_new_connection(self, renewals: Sequence[Renewal], *, after_s: float) -> Answers:
        while True:
            await asyncio.sleep(after_s)
            unused = self._new_store()
            try:
                with contextlib.suppress(RotaError, OSError):
                    answers = await unused.renew(renewals)
                    if not _all_locked(answers):
                        self.store, unused = unused, self.store
                        return answers
            finally:
                closing = asyncio.create_task(unused.database.stop())
                self._closing.add(closing)
                closing.add_done_callback(self._closing.discard)
            # Back off, because a stream of new connections would only hurt a database that is slow but reachable.
            after_s *= 2

    async def _send_through_pool(self, renewals: Sequence[Renewal]) -> Answers | None:
        with contextlib.suppress(RotaError, OSError):
            async with asyncio.timeout(POOL_WAIT_S):
                answers = await self._through_pool(renewals)
            if not _all_locked(answers):
                return answers
        return None

    def _new_store(self) -> Store:
        return Store(Database(self._target, size=1), holder=self._holder)


def _all_locked(answers: Answers) -> bool:
    """Returns whether every row was locked, probably by the first attempt. Only that attempt's reply counts then."""
    return set(answers.values()) == {None}


def _abandon(task: asyncio.Task[Answers] | asyncio.Task[Answers | None]) -> None:
    """Cancels an attempt and discards its error. It does not wait, which would take long on a dead connection."""
    task.cancel()
    task.add_done_callback(lambda done: done.cancelled() or done.exception())
