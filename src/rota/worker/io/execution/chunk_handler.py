"""Generates the handler of a chunk task. Its payload type decodes one job, and a call takes a list of such payloads."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from rota.worker.handlers.chunk_items import ITEM, item_arguments, list_parameter
from rota.worker.handlers.handler import CHUNK_HANDLER, PAYLOAD_TYPE
lazy from rota.worker.handlers.provider_arguments import check_for_chunks
lazy from rota.worker.handlers.providers import needs_of_task


def chunk_handler(of_list: Callable[..., Any]) -> Callable[..., Any]:
    """Wraps the handler that `task_handler` has generated for a function that takes a list.

    Raises:
        SettingsError: The function's parameters do not fit a chunk task.
    """
    of_call = getattr(of_list, PAYLOAD_TYPE)
    name = list_parameter(of_call).name
    is_async = inspect.iscoroutinefunction(of_list)
    if of_call._injected:
        needs = needs_of_task(of_call.function, name=of_call._kind, is_async=is_async)
        check_for_chunks(needs, {ITEM, *of_call.parameters}, task=of_call._kind)

    def call(ctx: Any, payloads: Sequence[Mapping[str, Any]]) -> Any:
        # A middleware may have caught the exception, and so have skipped a check.
        ctx._reads.check()
        return of_list(ctx, {name: [payload[ITEM] for payload in payloads]})

    async def call_async(ctx: Any, payloads: Sequence[Mapping[str, Any]]) -> Any:
        return await call(ctx, payloads)

    handler = call_async if is_async else call
    vars(handler).update(vars(of_list))
    setattr(handler, PAYLOAD_TYPE, item_arguments(of_call))
    handler.__name__, handler.__doc__ = of_list.__name__, of_list.__doc__
    # A child process follows this path.
    handler.__module__, handler.__qualname__ = of_list.__module__, f"{of_list.__qualname__}.{CHUNK_HANDLER}"
    setattr(of_list, CHUNK_HANDLER, handler)
    return handler
