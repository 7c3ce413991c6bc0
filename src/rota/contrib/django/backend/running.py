"""The handler that runs a Django task in a worker, and sends the signals `task_started` and `task_finished`."""

import inspect
from asyncio import CancelledError
from collections.abc import Callable, Mapping
from dataclasses import replace
from random import Random
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.utils import timezone

from rota.app import App
from rota.contrib.django.backend import results
from rota.contrib.django.backend.interface import TaskContext, TaskResultStatus, normalize_json, signals
from rota.contrib.django.backend.kinds import Arguments, Route
from rota.contrib.django.backend.payloads import injected_names
from rota.queue.declarations.error_rules import as_tuple
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import Finish, Outcome
from rota.queue.outcomes import Fail, HandlerOutcome, Retry
from rota.steps.cancellation import instead_of_success
from rota.worker.completions import transitions
from rota.worker.io.execution.ctx.context import Context
lazy from rota.worker.io.execution.task_handler import injected

_RANDOM: Final = Random(0)  # noqa: S311 - only for retry delays, which are not used


def handler_of(route: Route, *, app: App, options: Mapping[str, Any], sender: type) -> Callable[..., Any]:
    """Returns the handler of a route's kind.

    Args:
        route: The task, its backend and its queue.
        app: The project's app.
        options: The options of the kind.
        sender: The backend's class, which is the sender of the signals.
    """
    function = route.task.func
    if injected_names(function):
        function = injected(function, name=route.kind, convert=_normalized)
    # A child process does not know the kind's settings.
    rules = KindSettings(
        route.kind,
        retry_on=as_tuple(options.get("retry_on")),
        fail_on=as_tuple(options.get("fail_on")),
        at_most_once=options.get("at_most_once", False),
    )

    def start(ctx: Context, arguments: Arguments) -> Any:
        result = results.running_result(route, ctx.job, arguments, app=app, holder=ctx._host.holder or "")
        signals.task_started.send_robust(sender, task_result=result)
        return result

    def finish(ctx: Context, result: Any, returned: Any = None, error: BaseException | None = None) -> None:
        host = ctx._host
        if host.timeout is not None and host.timeout.expired and not isinstance(error or returned, Fail | Retry):
            returned, error = None, host.timeout.limit.error()
        elif host.stop_seen or isinstance(error, CancelledError):
            # The worker has stopped the task, and decides what becomes of it.
            return
        if error is None:
            returned = instead_of_success(returned, host.received_cancellation())
        write = transitions.settle(ctx.job, kind=rules, returned=returned, error=error, random=_RANDOM)
        if isinstance(write, Finish) and write.outcome in (Outcome.DONE, Outcome.FAILED, Outcome.CANCELLED):
            signals.task_finished.send_robust(sender, task_result=_finished_result(result, write, returned))

    def run(ctx: Context, arguments: Arguments) -> Any:
        result = start(ctx, arguments)
        try:
            returned = _normalized(function(*_positional(result), **result.kwargs))
        except (Exception, SystemExit) as error:
            # Django's own receiver logs the exception that is being handled.
            finish(ctx, result, error=error)
            raise
        finish(ctx, result, returned)
        return returned

    async def run_async(ctx: Context, arguments: Arguments) -> Any:
        # Receivers may use the ORM, so they do not run on the event loop.
        result = await sync_to_async(start)(ctx, arguments)
        try:
            returned = _normalized(await function(*_positional(result), **result.kwargs))
        except (Exception, SystemExit, CancelledError) as error:
            await sync_to_async(finish)(ctx, result, error=error)
            raise
        await sync_to_async(finish)(ctx, result, returned)
        return returned

    return run_async if inspect.iscoroutinefunction(function) else run


def _positional(result: Any) -> list[Any]:
    return [TaskContext(task_result=result), *result.args] if result.task.takes_context else list(result.args)


def _normalized(returned: Any) -> Any:
    return returned if isinstance(returned, HandlerOutcome) else normalize_json(returned)


def _finished_result(running: Any, write: Finish, returned: Any) -> Any:
    if write.outcome is Outcome.DONE:
        done = replace(running, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now())
        return results.with_return_value(done, returned)
    failure = write.failure
    error = (
        results.error_of(results.CANCELLED, write.error)
        if failure is None
        else results.error_of(failure.error_class, failure.traceback or write.error)
    )
    return replace(running, status=TaskResultStatus.FAILED, finished_at=timezone.now(), errors=[*running.errors, error])
