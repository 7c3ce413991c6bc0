"""Takes messages from Rota's tables for `rota transfer`, so that being killed loses none."""

import asyncio
import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final
from uuid import UUID

from rota.contrib.celery.messages import plain_name, queue_name, stem_of
from rota.contrib.celery.messaging import adoption, receiving
from rota.contrib.celery.transfer import rules
from rota.contrib.celery.transfer.rules import CannotMove, Entry, refusing
from rota.contrib.celery.transfer.sources import AGAIN, Request, Send, Source, still_queued
from rota.errors import SettingsError
from rota.io.postgres.statements import Statements
from rota.model.lease import Lease
from rota.queue.arguments.metadata import REVOKED, metadata_of
from rota.queue.io.rows import finish_parameters
from rota.queue.io.statements import queue_statements

PAGE_JOBS: Final = 10_000
"""How many IDs are read at once. Each read sorts the queue."""
_RANDOM_NAME: Final = re.compile(r"\.[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")
"""How kombu ends the name of one worker's `Broadcast` queue. The destination's workers also serve a fixed name."""
_WHY: Final = {
    "own": "Celery has not sent them, so only a worker of the source can run them.",
    "leased": f"Workers hold them. {AGAIN}",
    "awaited": "Other jobs depend on them.",
    "paused": "They are paused. Resume them, and run this again.",
}
"""By the states of transfer_counts.sql."""


class RotaSource(Source):
    """Ends each job in the transaction that has taken it. A lease would hold the job back after a kill."""

    def __init__(self, connection: Any, request: Request) -> None:
        super().__init__(connection, request)
        self._channel, self._broker = connection.channel(), connection.transport.broker
        self._bindings = self._broker.fetch("transfer_bindings.sql")
        broadcasts = [row["queue"] for row in self._bindings if row["is_broadcast"]]
        self._private = {queue_name(name) for name in broadcasts if _RANDOM_NAME.search(name)}
        self._sizes, self._addressed = Counter[str](), set[str]()
        for row in self._broker.fetch("transfer_addresses.sql"):
            with suppress(ValueError):
                self._addressed.add(json.loads(row["name"]))
        names = {*request.known, *(row["queue"] for row in self._bindings), *self._addressed}
        for name in sorted(names):
            if (plain := plain_name(name)) in request.only and plain not in names:
                raise SettingsError(f"The source has no queue {plain!r}. Did you mean {name!r}?")
        self._spellings = {queue_name(one): one for one in (*names, *request.only) if stem_of(one) is None}
        """Celery's names by Rota's."""
        while not adoption.adopt(self._broker, self._spellings):
            pass
        for row in self._broker.fetch("transfer_counts.sql"):
            if row["state"] == "queued":
                self._sizes[row["queue"]] += row["count"]

    def queues(self) -> Sequence[str]:
        """Returns the queues with messages that can be moved."""
        return [self._spellings.get(name, name) for name in self._sizes]

    def size(self, queue: str) -> int:
        """See `Source`."""
        return self._sizes[queue_name(queue)]

    def move(self, queue: str, send: Send) -> Iterator[str | None]:
        """See `Source`."""
        name, staying = queue_name(queue), 0
        unread = self._sizes.pop(name, 0)
        while unread and (rows := self._broker.fetch("transfer_next.sql", name, staying, min(unread, PAGE_JOBS))):
            unread -= len(rows)
            for row in rows:
                try:
                    if self._broker.run(partial(self._move_job, row["id"], name, send)):
                        yield None
                except CannotMove as error:
                    staying += 1
                    yield f"Job {row['id']} in {queue} cannot be moved: {error}"

    async def _move_job(self, job_id: UUID, name: str, send: Send, sql: Statements) -> bool:
        async with sql.database.transaction() as conn:
            rows = await sql.fetch("transfer_take.sql", job_id, name, conn=conn)
            for row in rows:
                await asyncio.to_thread(self._send, row, name, send)
                named = finish_parameters([receiving.moved(Lease(row["id"], row["lease_epoch"]))], holder=None)
                await queue_statements(sql.database).fetch("finish.sql", **named, conn=conn)
        return bool(rows)

    def _send(self, row: Any, name: str, send: Send) -> None:
        if name in self._private:
            raise CannotMove("It is a broadcast for one worker of the source. Send it again to the destination.")
        with refusing("Its payload is not a valid message"):
            envelope = receiving.envelope_of(row, "")
            entry = Entry.of(self._channel.Message(envelope, channel=self._channel))
            entry = rules.with_times_of_job(
                entry, run_after=row["run_after"], expires_at=row["expires_at"], now=row["now"]
            )
        if name not in self._spellings and stem_of(name) is not None:
            self._request.warn(f"The queue {name} keeps Rota's name. --app or -Q would give Celery's.")
        priority = rules.priority_of_job(row["priority"], sent=entry.priority, orders=self._request.orders)
        is_revoked = REVOKED in metadata_of(row["trace"])
        send(self._spellings.get(name, name), replace(entry, priority=priority), is_revoked=is_revoked)

    def left(self, queues: Sequence[str]) -> Iterator[str]:
        """See `Source`."""
        spelled, queued = {queue_name(queue): queue for queue in queues}, Counter[str]()
        for row in self._broker.fetch("transfer_counts.sql"):
            if self._request.only and row["queue"] not in spelled:
                continue
            queue = spelled.get(row["queue"], row["queue"])
            if row["state"] == "queued":
                queued[queue] += row["count"]
            else:
                yield f"{queue} keeps the jobs of {row['kind']} ({row['count']:,}). {_WHY[row['state']]}"
        for queue, count in queued.items():
            yield still_queued(queue, count)
        if count := self._broker.fetch("transfer_unreported.sql")[0]["count"]:
            self._request.warn(
                f"The result backend does not know yet that {count:,} tasks were cancelled or have failed. "
                "A worker of the source reports them, which also ends their chords."
            )
