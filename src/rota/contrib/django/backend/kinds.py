"""How a task maps to Rota's terms: its kind, its role and its payload.

A worker selects jobs by kind, and `.using(…)` can send one call to any queue of any backend. So a task has one kind for
each backend and queue.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from msgspec import Struct

from rota.queue.declarations.queues import ALL_ROLES

DEFAULT: Final = "default"
"""The name of Django's default backend, and of its default queue."""


class Arguments(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The payload of a task's job.

    Attributes:
        args: The positional arguments.
        kwargs: The keyword arguments.
        run_after: The time that the caller gave. The job's own time changes with each retry.
        queue_name: The queue that the caller gave, if it is not the queue of the job's kind.
    """

    args: list[Any] = []
    kwargs: dict[str, Any] = {}
    run_after: datetime | None = None
    queue_name: str | None = None


@dataclass(frozen=True, slots=True)
class Route:
    """A task on one queue of one backend.

    Attributes:
        task: The task as it was defined.
        alias: The backend's key in TASKS.
        queue: The name of the queue.
    """

    task: Any
    alias: str
    queue: str

    @property
    def kind(self) -> str:
        """The name of the kind: `ALIAS:PATH@QUEUE`, without the parts that are the defaults."""
        prefix = "" if self.alias == DEFAULT else f"{self.alias}:"
        suffix = "" if self.queue == DEFAULT else f"@{self.queue}"
        return f"{prefix}{self.task.module_path}{suffix}"


def path_of(kind: str) -> str:
    """Returns the task's module path in the name of a kind."""
    return kind.partition("@")[0].rpartition(":")[2]


def kinds_named(name: str, kinds: Iterable[str]) -> list[str]:
    """Returns the kinds whose task has this path, or a path whose last parts are this name."""
    return sorted(kind for kind in kinds if f".{path_of(kind)}".endswith(f".{name}"))


def role_of(queue: str) -> str:
    """Returns the role of the workers that run a queue: its name, restricted to what a role's name may contain."""
    role = re.sub(r"[^a-z0-9_-]", "-", queue.lower())[:50]
    return f"queue-{role}" if role in ("", ALL_ROLES) else role
