"""The object that stands for Celery's worker and its consumer, as the sender of their signals."""

from dataclasses import dataclass, field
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
    steps: list[Any] = field(default_factory=list)
    """The bootsteps. Signals hold their receivers only by weak references."""

    @property
    def controller(self) -> "Node":
        """The worker of a consumer."""
        return self
