"""Delivers a queue's messages to consumers that are not workers, and stores their acknowledgements.

A message is a job, which is leased until it is acknowledged. A result of rpc:// is a row of `celery_messages` instead.
"""

import json
import os
import socket
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec
from kombu.serialization import prepare_accept_content
from kombu.utils import json as kombu_json

from rota.contrib.celery import messages
from rota.contrib.celery.broker import Broker, active_apps
from rota.contrib.celery.messages import Envelope
from rota.contrib.celery.messaging import adoption, bus
from rota.contrib.celery.messaging.renewal import Renewer
from rota.errors import DatabaseAway, DatabaseError
from rota.io.logs.log import get_logger
from rota.model.ids import new_holder
from rota.model.lease import Lease, Renewal
from rota.queue.io.store import Store
from rota.queue.job import Finish, Outcome, Release

POLL_S_MIN: Final = 0.005
"""Between this and `bus.POLL_S`, a consumer polls after a tenth of the time that it has been idle."""

log = get_logger("rota.worker")


class _Job(NamedTuple):
    lease: Lease
    is_task: bool


class _Reply(NamedTuple):
    """The arguments of put_reply.sql."""

    address: str
    envelope: str
    expires_s: float
    id: int


class Receiver:
    """The unacknowledged messages of one connection, by delivery tag."""

    def __init__(self, broker: Broker) -> None:
        self._broker, self._holder = broker, new_holder(host=socket.gethostname(), pid=os.getpid())
        self._held: dict[str, _Job | _Reply] = {}
        self._renewer = Renewer(self._renew)
        self._adopt_at: dict[str, float] = {}

    def take(self, queue: str) -> Envelope | None:
        """Returns the next message of a queue, if there is one."""
        settings, address = self._broker.app.settings, bus.reply_address(queue)
        if not self._renewer.is_own:
            self._held.clear()
        self._renewer.start(settings.heartbeat_s)
        for row in self._broker.fetch("receive.sql", address, 1):
            envelope: Envelope = kombu_json.loads(row["envelope"])
            self._held[envelope["properties"]["delivery_tag"]] = _Reply(address, row[0], row["expires_s"], row["id"])
            return envelope
        name = messages.queue_name(queue)
        if name != queue and (now := time.monotonic()) >= self._adopt_at.get(name, 0.0):
            self._adopt_at[name] = now + adoption.adopt(self._broker, [name])
        while rows := self._broker.fetch("take_message.sql", name, self._holder, settings.lease_s):
            job = _Job(Lease(rows[0]["id"], rows[0]["lease_epoch"]), rows[0]["execution_id"] is not None)
            try:
                envelope = envelope_of(rows[0], queue)
            except Exception as error:
                self._finish(Finish(job.lease, Outcome.FAILED, f"The payload is not a valid message: {error}"))
                continue
            self._held[envelope["properties"]["delivery_tag"]] = job
            return envelope
        return None

    def settle(self, tag: str, requeue: bool | None) -> None:
        """Acknowledges a message if `requeue` is None, and otherwise rejects it."""
        held = self._held.pop(tag, None)
        if not self._renewer.is_own:
            return
        match held, requeue:
            case _Reply() as reply, True:
                with suppress(DatabaseAway):
                    self._broker.fetch("put_reply.sql", *reply)
            case _Job(lease), True:
                with suppress(DatabaseError):  # The lease expires.
                    self._write(lambda store: store.release([Release(lease, unstart_s=0.0)]))
            case _Job(lease), False:
                self._finish(Finish(lease, Outcome.FAILED, "A consumer has rejected the message"))
            case _Job(lease, is_task), None:
                self._finish(moved(lease) if is_task else Finish(lease, Outcome.DONE))

    def close(self) -> None:
        """Ends the renewals, once the channels have requeued their messages."""
        self._renewer.wake()

    def _finish(self, finish: Finish) -> None:
        if not self._write(lambda store: store.finish([finish])):
            log.warning(
                "a consumer has lost its message, which may be delivered again", job_id=str(finish.lease.job_id)
            )

    def _renew(self) -> bool:
        lease_s = self._broker.app.settings.lease_s
        renewals = [Renewal(one.lease, lease_s, None) for one in list(self._held.values()) if isinstance(one, _Job)]
        if renewals:
            self._write(lambda store: store.renew(renewals))
        return bool(renewals)

    def _write(self, write: Callable[[Store], Any]) -> Any:
        return self._broker.run(lambda sql: write(Store(sql.database, holder=self._holder)))


class QueueInbox:
    """Polls for one consumer. It waits for the end of an outage, as a worker does."""

    def __init__(self, queue: str, take: Callable[[], Envelope | None]) -> None:
        self._queue, self._take, self._is_away = queue, take, False
        self._active_at = self._polls_at = time.monotonic()

    def next(self, *, is_last: bool) -> Envelope | None:
        """Returns the next message, if there is one and a poll is due."""
        if (now := time.monotonic()) < self._polls_at and not is_last:
            return None
        try:
            envelope, self._is_away = self._take(), False
        except DatabaseAway as error:
            if not self._is_away:
                log.warning("a consumer waits for the database", queue=self._queue, error=str(error))
            envelope, self._is_away = None, True
        if envelope is None:
            self._polls_at = now + self.pause_s(0)
        else:
            self._active_at = now
        return envelope

    def pause_s(self, _waited_s: float) -> float:
        """Returns the time until the next poll."""
        return min(max((time.monotonic() - self._active_at) / 10, POLL_S_MIN), bus.POLL_S)

    def close(self) -> None:
        """Does nothing, because the channel holds the unacknowledged messages."""


def envelope_of(row: Mapping[str, Any], queue: str) -> Envelope:
    """Returns the message for a row of take_message.sql."""
    if row["execution_id"] is None:
        envelope = messages.plain_envelope_of(json.loads(row["payload"]))
    else:
        call = msgspec.json.decode(row["payload"], type=messages.Call)
        accept = {messages.JSON}.union(*(prepare_accept_content(app.conf.accept_content) for app in active_apps()))
        envelope = messages.envelope_of(call, task=row["kind"], task_id=row["execution_id"], accept=accept, tries=0)
    properties = envelope["properties"]
    properties["delivery_tag"] = f"{row['id']}:{row['lease_epoch']}"
    route = {"exchange": "", "routing_key": queue, **properties.get("delivery_info", {})}
    properties["delivery_info"] = route | {"redelivered": row["lease_epoch"] > 1}
    return envelope


def moved(lease: Lease) -> Finish:
    """Ends the job of a task that has not run here. With a result, it is not reported to Celery as revoked."""
    return Finish(lease, Outcome.CANCELLED, "Moved by a consumer that is not a worker", '{"celery_state": "PENDING"}')
