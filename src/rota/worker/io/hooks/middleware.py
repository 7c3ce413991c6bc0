"""Wraps a handler's call in the app's middleware."""

from collections.abc import Coroutine, Sequence
from contextvars import copy_context
from dataclasses import replace
from functools import partial
from typing import Any, Final

from rota.errors import NotNow
from rota.io.logs.log import get_logger
from rota.queue.outcomes import Fail, HandlerOutcome, Retry
from rota.worker.handlers.handler import AROUND, Handler
from rota.worker.io.execution.ctx.context import Context
from rota.worker.io.hooks.calls import BlockingCall, HookCall, RunOnLoop, run_without_loop, set_changed
from rota.worker.io.hooks.registry import Hook
lazy from rota.worker.io.hooks.chunk_middleware import call_chunk

SLOW_S: Final = 10.0
"""A step of a middleware that takes this long is logged, or one that takes half of its job's lease or timeout."""
BROKEN_HOOK_WAIT_S: Final = 10.0
"""How long a job waits in the queue after a faulty hook kept it from starting."""

log = get_logger("rota.worker")


def with_middleware(handler: Handler, middleware: Sequence[Hook], *, run: RunOnLoop) -> Handler:
    """Returns a handler whose call includes the middleware, or the same handler if there is none.

    Args:
        handler: The handler.
        middleware: The middleware, outermost first.
        run: Runs the steps of async middleware around a plain handler.
    """
    if not middleware:
        return handler

    def call_async(context: Context, payload: Any) -> Any:
        return call_with_middleware(handler, middleware, context, payload)

    def call(context: Context, payload: Any) -> Any:
        return run_without_loop(call_with_middleware(handler, middleware, context, payload, run=run))

    wrapped = call_async if handler.is_async else call
    if (around := getattr(handler.function, AROUND, None)) is not None:
        # The middleware needs the framework's cleanup too: it would otherwise fail on a broken connection forever.
        wrapped = around(wrapped, is_async=handler.is_async)
    return replace(handler, call=wrapped)


def call_with_middleware(
    handler: Handler, middleware: Sequence[Hook], context: Any, payload: Any, *, run: RunOnLoop | None = None
) -> Coroutine[Any, Any, Any]:
    """Calls a handler inside the middleware, and returns the result. With `run`, only an async handler suspends."""
    if context.job._chunk is None:
        return _call(middleware, run, handler, context, payload)
    return call_chunk(partial(_call, middleware, run), handler, context, payload)


async def _call(
    middleware: Sequence[Hook], run: RunOnLoop | None, handler: Handler, context: Context, payload: Any
) -> Any:
    slow_s = min(SLOW_S, handler.kind.lease_s / 2, (context.job.timeout_s or handler.kind.timeout_s or 2 * SLOW_S) / 2)
    outside = copy_context()
    entered: list[HookCall] = []
    value: Any = None
    error: BaseException | None = None
    context._in_middleware = True
    for hook in middleware:
        if hook.is_async and run is not None:
            call: HookCall = BlockingCall(hook, context, slow_s=slow_s, run=run)
        else:
            call = HookCall(hook, context, slow_s=slow_s)
        step = await call.step()
        if not step.yielded:
            value, error = step.value, step.error
            if value is None and error is None:
                error = _did_not_yield(hook)
            break
        entered.append(call)
    else:
        context._in_middleware = False
        try:
            # The middleware gets `Suspended` for every suspension, whatever the handler has made of it.
            host, start = context._host, partial(handler.call, context, payload)
            value = (
                await host.with_steps(start, last=False)
                if handler.is_async
                else host.with_steps_sync(start, last=False)
            )
        except BaseException as raised:
            error = raised
    context._in_middleware = True
    inside = copy_context()
    for call in reversed(entered):
        step = await call.finish(value, error)
        if step.error is not None:
            value, error = None, step.error
        elif (error is not None or step.value is not None) and _can_replace(value, error, context):
            value, error = value if step.value is None else step.value, None
    if error is None and not isinstance(value, (Fail, Retry)):
        return value
    # The failure is logged with the variables that the handler had, such as a Sentry scope, added to those that the
    # middleware has set since, such as Sentry's note of an exception that it has already captured.
    variables = context._host.failure_variables = copy_context()
    variables.run(set_changed, inside, since=outside)
    if error is None:
        return value
    raise error


def _can_replace(value: Any, error: BaseException | None, context: Context) -> bool:
    """Returns whether a middleware may replace this result, or suppress this error.

    Anything but an `Exception` stops the job, as a cancellation does. A failed call with several jobs must be split,
    or the healthy ones would succeed without their work.
    """
    if error is None:
        return not (isinstance(value, HandlerOutcome) and context._has_several_jobs())
    return isinstance(error, Exception) and not context._has_several_jobs()


def _did_not_yield(hook: Hook) -> NotNow:
    message = (
        f"The {hook} ({hook.place}) returned without yielding, so the task did not run. "
        "To skip the task, raise an outcome such as rota.Fail or rota.Snooze."
    )
    log.error("a hook failed", hook=str(hook), error=message)
    return NotNow(message, after_s=BROKEN_HOOK_WAIT_S)
