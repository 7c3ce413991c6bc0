"""The object that stands for Celery's worker and its consumer, as the sender of their signals."""

import signal
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from rota.contrib.celery.broker import Broker
from rota.errors import DatabaseError


@dataclass(eq=False)
class Node:
    """A Rota worker, with the attributes that signal receivers commonly read. They may add their own."""

    app: Any
    broker: Broker
    hostname: str
    concurrency: int
    pool_cls: str = "prefork"
    steps: list[Any] = field(default_factory=list)
    """The bootsteps. Signals hold their receivers only by weak references."""

    @property
    def controller(self) -> Node:
        """The worker of a consumer."""
        return self

    def terminate_signal(self, task_id: str) -> int:
        """Returns the signal for a cancelled task: the one that `revoke` has stored, or else SIGTERM."""
        with suppress(DatabaseError, ValueError):
            for row in self.broker.fetch("get.sql", [f"revoked:{task_id}"]):
                return signal.Signals(int(row["value"]))
        return signal.SIGTERM
