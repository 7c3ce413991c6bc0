"""Lets one coroutine serve as an async task and as a plain one. In a plain task, it blocks and never suspends."""

import inspect
from collections.abc import Callable, Coroutine
from typing import Any

import rota


def is_plain() -> bool:
    """Returns whether the calling task is a plain function."""
    return not rota.current()._host.handler.is_async


async def resolved(result: Any) -> Any:
    """Awaits the result of a call that blocks in a plain task, and is awaitable in an async one."""
    return await result if inspect.isawaitable(result) else result


def as_plain(function: Callable[..., Coroutine[Any, Any, Any]]) -> Callable[..., Any]:
    """Returns a plain function that runs a coroutine function to its end."""

    def call(*args: Any) -> Any:
        try:
            function(*args).send(None)
        except StopIteration as end:
            return end.value
        raise AssertionError(f"{function} has suspended in a plain task")

    return call


async def step(name: str, function: Callable[..., Any], *args: Any, **options: Any) -> Any:
    """Calls `ctx.step` with the type of function that suits the task."""
    own_function = as_plain(function) if is_plain() else function
    return await resolved(rota.current().step(name, own_function, *args, **options))


async def first(**calls: Callable[[], Any]) -> tuple[str, Any]:
    """Calls `ctx.first` with the type of branches that suits the task."""
    branches = calls if is_plain() else {key: call() for key, call in calls.items()}
    return await resolved(rota.current().first(**branches))


async def enqueue(task: Any, *args: Any) -> rota.Enqueued:
    return task.enqueue(*args) if is_plain() else await task.aenqueue(*args)
