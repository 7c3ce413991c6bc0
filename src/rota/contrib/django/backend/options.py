"""Rota's options for a Django task, from the backend's OPTIONS, from `@task(…)` and from `@job_options(…)`."""

import inspect
from collections.abc import Callable, Mapping
from typing import Any, Final, Unpack

from rota.app.declarations import Declarations
from rota.errors import SettingsError
from rota.queue.arguments.option_names import check_names
from rota.queue.new_job import JobOptions
from rota.worker.handlers.job_options import RETRY_OPTIONS, KindOptions

DEFAULTS: Final = {"max_tries": 1}
"""Django's interface has no retries, so a task that was written for it may not be safe to repeat."""

_ATTRIBUTE: Final = "__rota_job_options__"


def job_options[Function: Callable[..., Any]](**options: Unpack[KindOptions]) -> Callable[[Function], Function]:
    """Gives a Django task options of `@app.job`, such as `max_tries` or `timeout_s`. Put it below `@task`.

    Unlike further arguments of `@task(…)`, it works on Django 6.0, and other backends ignore it.

    Raises:
        SettingsError: An option is unknown or invalid, or the decorator is above `@task`.
    """

    def attach(function: Function) -> Function:
        if not inspect.isfunction(function):
            raise SettingsError(f"@job_options takes a function, not a {type(function).__name__}: put it below @task.")
        merged = {**own_options(function), **options}
        check(merged, owner=f"{function.__module__}.{function.__qualname__}")
        setattr(function, _ATTRIBUTE, merged)
        return function

    return attach


def own_options(function: Callable[..., Any]) -> Mapping[str, Any]:
    """Returns the options that were given for a task's function."""
    options: Mapping[str, Any] = getattr(function, _ATTRIBUTE, {})
    return options


def combined(of_backend: Mapping[str, Any], own: Mapping[str, Any], *, of_app: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the options of a task's kind. An at-most-once task does not inherit the backend's retries."""
    dropped = RETRY_OPTIONS if own.get("at_most_once") else ()
    written = {name: value for name, value in of_backend.items() if name not in dropped} | dict(own)
    if "max_tries" in written or of_app.get("max_tries") == 1 or of_app.get("at_most_once"):
        return DEFAULTS | written
    # One try that the program has not asked for is no reason to fail a job after another job's crash.
    return DEFAULTS | {"at_most_once": False} | written


def check(options: Mapping[str, Any], *, owner: str) -> None:
    """Raises `SettingsError`, naming `owner`, for an unknown or invalid option."""
    for name in options.keys() & {"role", "queue", "queue_name", "priority", "takes_context"}:
        argument = "queue_name" if name in ("role", "queue") else name
        raise SettingsError(f"{owner} has no option {name!r}. Use @task({argument}=…).")
    for name in options.keys() & {"options", "aliases", "upgrade"}:
        raise SettingsError(f"{owner} has no option {name!r}. Declare the task with Rota's @app.task({name}=…).")
    for name in options.keys() & JobOptions.__annotations__.keys() - KindOptions.__annotations__.keys():
        raise SettingsError(f"{owner} has no option {name!r}. Give it to an enqueue: task.using({name}=…).")
    check_names(map(str, options), known=KindOptions, where=owner, error=SettingsError)
    # Only the project's app can resolve a handler in on_failure.
    values = {name: value for name, value in options.items() if name != "on_failure"}
    try:
        Declarations({}, None).job(owner, **values)(lambda: None)
    except SettingsError as error:
        raise SettingsError(str(error).replace(f"Task {owner!r}", owner, 1)) from None
