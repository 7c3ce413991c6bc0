"""What `@app.chunk_task` returns: a task that is enqueued with one item, and called with a list of them."""

import functools
from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING, Any, Concatenate, Protocol, overload

from rota.queue.job import Enqueued, NewJob
from rota.tasks.io.task import Task
from rota.worker.handlers.chunk_items import entry_type
from rota.worker.handlers.chunk_options import checked_chunking
from rota.worker.handlers.handler import CHUNKING, PAYLOAD_TYPE
from rota.worker.io.execution.chunk_handler import chunk_handler
lazy from rota.queue.outcomes import HandlerOutcome
lazy from rota.steps.results import result_decoder

type _MaybeAsync[T] = T | Coroutine[Any, Any, T]
# pyright leaves a class out of `T` only if it is named here, and not for its base class.
type _Entries[T] = _MaybeAsync[Sequence[T | HandlerOutcome | Exception | BaseException]]


class ChunkTask[Item, **P, R](Task[[Item], Any]):
    """A task whose jobs have one `Item` each. Its function takes a list of them and `P`, and returns `R`."""

    def __init__(self, function: Callable[..., R], *, name: str, app: Any, size: object, wait_s: object) -> None:
        super().__init__(function, name=name, app=app)
        self._handler = chunk_handler(self._handler)
        self._arguments = getattr(self._handler, PAYLOAD_TYPE)
        setattr(self._handler, CHUNKING, checked_chunking(size, wait_s, kind=name))

    @functools.cached_property
    def _result_decoder(self) -> Callable[[str], Any]:
        return result_decoder(self.function, part=entry_type)

    if TYPE_CHECKING:
        # These are the methods of `Task`, with other types.
        def __call__(self, items: list[Item], /, *args: P.args, **kwargs: P.kwargs) -> R: ...  # type: ignore[override]

        @overload
        def enqueue(self: ChunkTask[Item, P, _MaybeAsync[None]], /, item: Item) -> Enqueued[None]: ...
        @overload
        def enqueue[T](self: ChunkTask[Item, P, _Entries[T]], /, item: Item) -> Enqueued[T]: ...
        @overload
        def enqueue(self, /, item: Item) -> Enqueued[Any]: ...
        def enqueue(self, /, item: Item) -> Enqueued[Any]: ...

        @overload
        async def aenqueue(self: ChunkTask[Item, P, _MaybeAsync[None]], /, item: Item) -> Enqueued[None]: ...
        @overload
        async def aenqueue[T](self: ChunkTask[Item, P, _Entries[T]], /, item: Item) -> Enqueued[T]: ...
        @overload
        async def aenqueue(self, /, item: Item) -> Enqueued[Any]: ...
        async def aenqueue(self, /, item: Item) -> Enqueued[Any]: ...

        @overload
        def new(self: ChunkTask[Item, P, _MaybeAsync[None]], /, item: Item) -> NewJob[None]: ...
        @overload
        def new[T](self: ChunkTask[Item, P, _Entries[T]], /, item: Item) -> NewJob[T]: ...
        @overload
        def new(self, /, item: Item) -> NewJob: ...
        def new(self, /, item: Item) -> NewJob: ...


class ChunkTaskDecorator(Protocol):
    """What `app.chunk_task` returns when it is called with options."""

    def __call__[Item, **P, R](self, function: Callable[Concatenate[list[Item], P], R], /) -> ChunkTask[Item, P, R]:
        """Registers the function."""
        ...
