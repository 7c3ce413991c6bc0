"""Provides the `rota.Depends` parameters of a Django task in `task.call()` and `task.acall()`."""

import inspect
from collections.abc import Callable
from functools import cache
from typing import Any

import msgspec

from rota.contrib.django import project
from rota.queue.declarations.kind_settings import KindSettings
from rota.tasks.io.direct_call import direct_call
from rota.worker.handlers.handler import Handler
from rota.worker.io.execution.task_handler import injected


@cache
def for_direct_calls(function: Callable[..., Any], name: str) -> Callable[..., Any]:
    """Returns a task's function with the dependencies and the context that a direct call of an `@app.task` has."""
    provided = injected(function, name=name, is_direct=True)
    is_async = inspect.iscoroutinefunction(provided)
    handler = Handler(KindSettings(name), provided, provided, is_async, msgspec.json.decode)
    handler.registry.app_of = lambda _kind: project.project_app()

    def call(*args: Any, **kwargs: Any) -> Any:
        with direct_call(handler):
            return provided(*args, **kwargs)

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        with direct_call(handler):
            return await provided(*args, **kwargs)

    return call_async if is_async else call
