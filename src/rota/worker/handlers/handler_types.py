"""The annotations that make a type checker compare a payload with the handler that it is enqueued for. Pure."""

from collections.abc import Callable
from typing import Any, Generic, Protocol, TypeVar

from rota.queue.job import NewJob

PayloadT = TypeVar("PayloadT")
_T_contra = TypeVar("_T_contra", contravariant=True)


class TakesPayload(Protocol[_T_contra]):
    """A handler with a payload parameter."""

    def __call__(self, ctx: Any, payload: _T_contra, /) -> Any:
        """Runs a job."""
        ...


class _AnyTask(Protocol):
    """A task. Its payload is a dict of arguments, which only `Task.enqueue` can check statically."""

    def using(self) -> Any: ...

    def __call__(self, *args: Any, **kwargs: Any) -> Any: ...


class _Unused(Generic[PayloadT]):  # noqa: UP046 - its variance is declared
    """Has no instances. It makes mypy infer the payload's type from the handler alone.

    mypy postpones an argument whose type mentions a generic callable. Without that, it would take a dict literal for a
    plain dict before it has seen that the handler takes a TypedDict.
    """


type KindFor[PayloadT] = str | TakesPayload[PayloadT] | Callable[[Any], Any] | Callable[[], Any] | _AnyTask | NewJob
"""What an enqueue accepts first: a name, a handler, a task, or a job that is already built."""
type PayloadFor[PayloadT] = PayloadT | _Unused[Callable[[PayloadT], None]] | None
"""The payload for a `KindFor`."""
