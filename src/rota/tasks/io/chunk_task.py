"""What `@app.chunk_task` returns: a task that is enqueued with one item, and called with a list of them."""

import functools
from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING, Any, Concatenate, Protocol, overload

from rota.tasks.io.task import Task
from rota.worker.handlers.chunk_items import entry_type
from rota.worker.handlers.chunk_options import checked_chunking
from rota.worker.handlers.handler import CHUNKING, PAYLOAD_TYPE
from rota.worker.io.execution.chunk_handler import chunk_handler
lazy from rota.steps.results import result_decoder

type TakesList[Item, Returned] = Callable[Concatenate[list[Item], ...], Returned]
type Async[Returned] = Coroutine[Any, Any, Returned]
type Entries[Result] = Sequence[Result | BaseException]


class ChunkTask[Item, Result, Returned](Task[[Item], Result]):
    """A task whose jobs have an `Item` and a `Result` each, and whose function returns `Returned` for many."""

    def __init__(self, function: Callable[..., Any], *, name: str, app: Any, size: object, wait_s: object) -> None:
        super().__init__(function, name=name, app=app)
        self._handler = chunk_handler(self._handler)
        self._arguments = getattr(self._handler, PAYLOAD_TYPE)
        setattr(self._handler, CHUNKING, checked_chunking(size, wait_s, kind=name))

    if TYPE_CHECKING:

        def __call__(self, items: list[Item], /, *args: Any, **kwargs: Any) -> Returned:  # type: ignore[override]
            """Calls the function with a list, here and now."""
            ...

    @functools.cached_property
    def _result_decoder(self) -> Callable[[str], Any]:
        return result_decoder(self.function, part=entry_type)


class ChunkTaskDecorator(Protocol):
    """What `app.chunk_task` returns when it is called with options."""

    @overload
    def __call__[T](self, function: TakesList[T, Async[None]], /) -> ChunkTask[T, None, Async[None]]: ...
    @overload
    def __call__[T, R](
        self, function: TakesList[T, Async[Entries[R]]], /
    ) -> ChunkTask[T, R, Async[Sequence[R | Exception]]]: ...
    @overload
    def __call__[T](self, function: TakesList[T, None], /) -> ChunkTask[T, None, None]: ...
    @overload
    def __call__[T, R](self, function: TakesList[T, Entries[R]], /) -> ChunkTask[T, R, Sequence[R | Exception]]: ...
    @overload
    def __call__[T, Returned](self, function: TakesList[T, Returned], /) -> ChunkTask[T, Any, Returned]: ...
