"""Counts the calls that one run makes to the queue outside its steps, and keeps those that precede its first step.

Until that step, the task may be one without steps, whose calls are not recorded. So these calls are made as usual and
remembered, and the first step stores their records.
"""

import itertools
from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

from msgspec import Struct, structs

from rota.model.lease import Lease
from rota.queue.recorded_calls import (
    Enqueue,
    RecordedCall,
    Reply,
    Request,
    digest_of,
    has_keys,
    keys_of,
    likeness_of,
    size_of,
)

EARLY_BYTES_MAX: Final = 32 * 1024 * 1024
"""The most memory for the calls before the first step. A replay fails where it would repeat a further one."""


class _Recorder(Protocol):
    def once(self, request: Request, call: RecordedCall, *, conn: Any) -> Awaitable[Reply]: ...

    def once_sync(self, request: Request, call: RecordedCall, *, conn: Any) -> Reply: ...


class EarlyCall(Struct):
    """A call that was made before the first step.

    Attributes:
        backend: Stores its record outside the task's transaction.
        asked: The request of the task. None if it was too large to keep, so that no call matches its record.
        sent: The request as the middleware has left it, which selects the database.
    """

    backend: _Recorder
    asked: Request | None
    sent: Request
    position: int
    reply: Reply


class QueueCalls:
    """The calls of one run. Several threads may call its methods."""

    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        self._positions: dict[str, itertools.count[int]] = {}
        self._early: list[EarlyCall] = []
        self._unconfirmed: list[EarlyCall] = []
        """The early calls whose transaction was open or rolled back when they were recorded."""
        self._bytes = 0
        self._is_full = False

    def next_position(self, after_step: str) -> int:
        """Returns the position of a new call."""
        return next(self._positions.setdefault(after_step, itertools.count()))

    def remember(self, early: EarlyCall) -> None:
        """Keeps a call for `store_early`."""
        if self._is_full:
            return
        self._bytes += size_of(early.sent)
        if self._bytes <= EARLY_BYTES_MAX:
            self._early.append(early)
        elif not has_keys(early.sent):
            self._is_full = True
            sent = early.sent
            if isinstance(sent, Enqueue):
                sent = structs.replace(sent, jobs=sent.jobs[:1])
            self._early.append(EarlyCall(early.backend, None, sent, early.position, Reply(proof=early.reply.proof)))

    async def store_early(self, progressed: Callable[[], None], *, confirms: bool, blocking: bool) -> None:
        """Stores the records of the early calls. With `confirms`, it checks again which have been committed."""
        calls, self._early = self._early, []
        if confirms:
            calls, self._unconfirmed = calls + self._unconfirmed, []
        try:
            while calls:
                early = calls[-1]
                digest = "" if early.asked is None else digest_of(early.asked)
                keys = None if early.asked is None else keys_of(early.sent)
                lease = self._lease
                call = RecordedCall(lease, "", early.position, digest, lease.epoch, keys=keys, reply=early.reply)
                if early.asked is not None:
                    call = structs.replace(call, likeness=likeness_of(early.asked))
                if blocking:
                    stored = early.backend.once_sync(early.sent, call, conn=None)
                else:
                    stored = await early.backend.once(early.sent, call, conn=None)
                calls.pop()
                if stored.proof is not None:
                    self._unconfirmed.append(early)
                progressed()
        finally:
            self._early += calls
