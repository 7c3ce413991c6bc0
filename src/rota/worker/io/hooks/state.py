"""The part of a process's hooks that a handler reaches through its context."""

import threading
from collections.abc import Hashable, Iterator, Mapping, Sequence
from contextvars import Context as Variables
from contextvars import copy_context
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final

from rota.worker.io.hooks.registry import Hook


class State(Mapping[str, Any]):
    """The type of `ctx.state`: a read-only view of the entries that the lifespan hooks have yielded."""

    def __init__(self, entries: Mapping[str, Any]) -> None:
        self._entries = entries

    def __getitem__(self, key: str) -> Any:
        if key not in self._entries:
            raise KeyError(f"ctx.state has no {key!r}; the @app.lifespan hooks yield {list(self._entries)}")
        return self._entries[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)

    def __repr__(self) -> str:
        # The values may hold secrets.
        return f"<ctx.state with {list(self._entries)}>"


@dataclass(slots=True, eq=False)
class ResourceScope:
    """The resources of a worker, a child process or a test. `resources/loads.py` fills it, when a job needs one.

    Attributes:
        loads_inline: Whether a plain task loads a resource in its own thread, because no other job shares it.
        lasting: The scope for the resources that need no event loop, if they outlive this one.
        variables: The context variables with which providers start.
        overrides: A test's replacements of providers.
        loads: The latest load of each resource.
        started: The loads to tear down, oldest first.
        lock: Guards `loads` and `started`.
        of_tests: The scopes of the in-memory queues that are in use.
    """

    loads_inline: bool = False
    lasting: ResourceScope | None = None
    variables: Variables = field(default_factory=copy_context)
    overrides: dict[Hashable, Any] = field(default_factory=dict)
    loads: dict[Hashable, Any] = field(default_factory=dict)
    started: list[Any] = field(default_factory=list)
    lock: threading.Lock = field(default_factory=threading.Lock)
    of_tests: ClassVar[list[ResourceScope]] = []


@dataclass(frozen=True, slots=True)
class ActiveHooks:
    """The value of `ctx.state`, the middleware around `ctx.enqueue`, and the resources."""

    state: Mapping[str, Any]
    enqueue_middleware: Sequence[Hook]
    resources: ResourceScope | None = None


NO_ACTIVE_HOOKS: Final = ActiveHooks(State({}), ())
