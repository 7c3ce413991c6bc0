"""The annotations that make a type checker compare a payload with the handler that it is enqueued for. Pure."""

from collections.abc import Callable
from typing import Any, Protocol

from rota.queue.job import NewJob


class TakesPayload[PayloadT](Protocol):
    """A handler with a payload parameter."""

    def __call__(self, ctx: Any, payload: PayloadT, /) -> Any:
        """Runs a job."""
        ...


class _AnyTask(Protocol):
    """A task. Its payload is a dict of arguments, which only `Task.enqueue` can check statically."""

    def using(self) -> Any: ...

    def __call__(self, *args: Any, **kwargs: Any) -> Any: ...


class _Unused[PayloadT]:
    """Has no instances. It makes mypy infer the payload's type from the handler alone.

    mypy postpones an argument whose type mentions a generic callable. Without that, it would take a dict literal for a
    plain dict before it has seen that the handler takes a TypedDict.
    """


type KindFor[PayloadT] = str | TakesPayload[PayloadT] | Callable[[Any], Any] | Callable[[], Any] | _AnyTask | NewJob
"""What an enqueue accepts first: a name, a handler, a task, or a job that is already built."""
type PayloadFor[PayloadT] = PayloadT | _Unused[Callable[[PayloadT], None]] | None
"""The payload for a `KindFor`."""
