"""The object that stands for Celery's worker and its consumer, as the sender of their signals."""

from dataclasses import dataclass
from typing import Any

from rota.contrib.celery.broker import Broker


@dataclass(eq=False)
class Node:
    """A Rota worker, with the attributes that signal receivers commonly read. They may add their own."""

    app: Any
    broker: Broker
    hostname: str
    concurrency: int
    pool_cls: str = "prefork"

    @property
    def controller(self) -> "Node":
        """The worker of a consumer."""
        return self
