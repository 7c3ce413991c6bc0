"""Finds the revoked tasks of a transfer's source, and keeps them from running on its destination.

Rota stores a revocation. On other brokers, only the running workers remember it. Since Celery 5.6.2 they also write it
to the result backend, which has no list of IDs and forgets them after `result_expires`.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any, Final
from uuid import NIL

from celery import VERSION, states
from celery.backends.base import DisabledBackend
from celery.backends.rpc import RPCBackend

from rota.contrib.celery.broker import Broker
from rota.contrib.celery.remote_control.control import REVOKED_S
from rota.contrib.celery.transfer import rules
from rota.contrib.celery.transfer.rules import Entry
from rota.errors import DatabaseAway, SchemaError

REPLY_S: Final = 2.0
"""How long to wait for the first worker's reply, and for each further one."""
COMMAND_IDS: Final = 1000
"""How many IDs one command revokes."""
NO_ANSWER: Final = (
    "Revoked tasks may run: no worker of the source has answered, and workers keep the revoked IDs in memory. {} "
    "Run this command before you stop the workers, and again afterwards."
)
STORES_REVOKED: Final = (5, 6, 2)
"""The first version of Celery whose workers write a revocation to the result backend at once."""
SINCE_COPY: Final = (
    "Only the stopped workers knew what was revoked on the source since the previous run. Revoke such tasks again."
)
NOT_PASSED_ON: Final = "Revoked tasks that are not queued now, such as the later ones of a chain, may run."
REFUSED: Final = (
    "Revoking on the destination has raised {}. On Rota, it needs the grants of a worker and the app's result backend. "
    + NOT_PASSED_ON
)
STAMPS: Final = "Some tasks have stamps. If you have used revoke_by_stamped_headers, repeat it on the destination."


class Revocations:
    """The revocations of one transfer."""

    def __init__(self, celery: Any, origin: Any, target: Any, warn: Callable[[str], None]) -> None:
        self._celery, self._origin, self._target, self._warn = celery, origin, target, warn
        self._source, self._destination = (getattr(one.transport, "broker", None) for one in (origin, target))
        self._ids: set[str] = set()
        self._is_complete, self._has_copy = True, False
        self._asks_backend = self._source is None

    def copy(self) -> None:
        """Revokes on the destination what is revoked on the source. That includes the later tasks of a chain."""
        if self._source is not None:
            self._revoke(_stored(self._source))
            return
        replies = self._ask(self._origin, "revoked")
        lists = [ids for reply in replies for ids in reply.values() if isinstance(ids, list)]
        self._ids = {str(task_id) for ids in lists for task_id in ids}
        is_copied = self._revoke(self._ids)
        self._is_complete = bool(lists)
        if self._destination is None:
            return
        self._ids |= _stored(self._destination)
        if not lists:
            self._revoke_moved(self._destination)
        # This row expires with the copied IDs. It tells a run after the workers' shutdown that Rota has them.
        key = f"revocations-of:{self._origin.as_uri()}"
        if lists and is_copied:
            self._destination.fetch("set.sql", [key], b"", REVOKED_S)
        elif self._destination.fetch("get.sql", [key]):
            self._has_copy = True

    def _revoke_moved(self, destination: Broker) -> None:
        """Revokes the tasks that an earlier run has moved, and that were revoked on the source since then."""
        last = NIL
        while self._asks_backend and (rows := destination.fetch("transfer_waiting.sql", last, COMMAND_IDS)):
            self._revoke([row["execution_id"] for row in rows if self._is_revoked(row["kind"], row["execution_id"])])
            last = rows[-1]["id"]

    def includes(self, task: Entry) -> bool:
        """Returns whether a task is known to be revoked, and warns about what cannot be known."""
        if task.headers.get("stamped_headers"):
            self._warn(STAMPS)
        name = str(task.headers["task"])
        if task.task_id in self._ids or self._is_revoked(name, str(task.task_id)):
            return True
        if not self._is_complete:
            self._warn_of_unknown(has_backend=self._backend(name) is not None)
        return False

    def _warn_of_unknown(self, *, has_backend: bool) -> None:
        if not self._has_copy:
            known = "Only those that the result backend shows as REVOKED are known."
            self._warn(NO_ANSWER.format(known if has_backend else "No result backend is available."))
        elif not (has_backend and VERSION[:3] >= STORES_REVOKED):
            self._warn(SINCE_COPY)

    def disarmed(self, task: Entry) -> Entry:
        """Returns a revoked task in a form that a worker discards at once. Its chord and its caller learn of that."""
        if self._destination is not None and self._revoke([str(task.task_id)]):
            return rules.as_due(task)
        # Unlike a command, this reaches a worker that starts later.
        return rules.with_deadline(rules.as_due(task), rules.LONG_AGO)

    def _backend(self, name: str) -> Any:
        if not self._asks_backend:
            return None
        backend = self._celery.tasks.get(name, self._celery).backend
        return None if isinstance(backend, (DisabledBackend, RPCBackend)) else backend

    def _is_revoked(self, name: str, task_id: str) -> bool:
        try:
            backend = self._backend(name)
            return backend is not None and backend.get_state(task_id) == states.REVOKED
        except Exception as error:  # Each backend has errors of its own, and their text can have its password.
            self._asks_backend = False
            self._warn(f"The result backend has raised {type(error).__name__}. It is not asked about further tasks.")
            return False

    def _revoke(self, task_ids: Collection[str]) -> bool:
        """Sends the command to the destination. Returns False if that has failed."""
        ids = sorted(task_ids)
        if ids and self._destination is None and not self._ask(self._target, "ping", limit=1):
            self._warn(f"No worker of the destination has answered. {NOT_PASSED_ON}")
        try:
            for start in range(0, len(ids), COMMAND_IDS):
                self._mailbox(self._target).abcast("revoke", {"task_id": ids[start : start + COMMAND_IDS]})
        except DatabaseAway, SchemaError:
            raise
        except Exception as error:  # On Rota, the command also writes to the result backend.
            self._warn(REFUSED.format(type(error).__name__))
            return False
        return True

    def _ask(self, connection: Any, command: str, limit: int | None = None) -> list[dict[str, Any]]:
        """Returns the workers' replies. There are none if the broker does not allow remote control."""
        with suppress(*connection.channel_errors), connection.clone() as own:
            return list(self._mailbox(own).multi_call(command, timeout=REPLY_S, limit=limit))
        return []

    def _mailbox(self, connection: Any) -> Any:
        mailbox = self._celery.control.mailbox(connection)
        mailbox.producer_pool = None  # The app's pool leads to the app's broker.
        return mailbox


def _stored(broker: Broker) -> set[str]:
    return {row["task_id"] for row in broker.fetch("transfer_revoked.sql")}
