"""Inspects a handler function, and wraps it with its kind's settings and its payload decoder. Pure.

A handler is `async def f(ctx, payload)`, or a plain function with the same parameters, which runs in a thread. It may
omit the payload, or both parameters. The payload's type comes from the annotation of the second parameter.
"""

import functools
import inspect
import types
import typing
from collections.abc import Callable
from dataclasses import dataclass, field, is_dataclass, replace
from datetime import date, time
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Final
from uuid import UUID

from msgspec import Struct

from rota.errors import SettingsError
from rota.queue.declarations.kind_settings import Isolation, KindSettings
from rota.queue.declarations.registry import Registry
from rota.queue.job import ClaimedJob
from rota.queue.payloads import annotations
from rota.queue.payloads.noted import decoder, runs_code
from rota.reflection.introspection import as_quoted, signature_of
lazy from rota.worker.handlers.markers import without_injected

PAYLOAD_TYPE = "__rota_payload__"
"""The function attribute that holds a payload type given to the decorator, so that a child process can find it."""
AROUND = "__rota_around__"
"""The function attribute in which a framework adapter puts a wrapper for each call: `around(call, is_async=…)`."""
IS_TASK = "__rota_is_task__"
"""The function attribute that marks the handler of a task, which is not expected to report progress."""
CHUNKING = "__rota_chunking__"
"""The function attribute with the `Chunking` that a chunk task's decorator was given."""
CHUNK_HANDLER = "chunk__rota_handler__"
"""The attribute of a task's handler with the handler that wraps it for a chunk task."""
FORMER = "__rota_former__"
"""The function attribute with a task's `aliases` and `upgrade`, if it has either."""
FRAMEWORK_TASK = "__rota_framework_task__"
"""The function attribute with the task of Django that a handler runs. That has its function in `func`."""
CANNOT_REPORT = "__rota_cannot_report__"
"""The function attribute that marks a task whose framework has no way to report progress."""
CANCEL_SIGNAL = "__rota_cancel_signal__"
"""The function attribute with a blocking function that returns the signal for a cancelled job in a child process."""
FAILS_ON_CRASH = "__rota_fails_on_crash__"
"""The function attribute with the kinds whose job fails if its child process dies, because the framework retries it."""
PREFORK = "__rota_prefork__"
"""The function attribute that marks a task written for a prefork pool. Its child processes stay while idle, with
whatever it has loaded, and are killed without a grace period when it times out. The jobs of a queue start in order,
whatever their kinds.
"""
TASK_PACKAGES: Final[set[str]] = set()
"""The top-level packages of this process's handlers. They are the application's, wherever it is installed."""


@dataclass(frozen=True, slots=True)
class Handler:
    """The function that runs the jobs of one kind.

    Attributes:
        kind: The kind's settings.
        function: The application's function.
        call: Takes `(ctx, payload)`, and calls the function with as many of them as it accepts. For a chunk task, it
            takes a list of payloads.
        is_async: Whether `call` returns a coroutine.
        decode: Converts stored JSON text to the function's payload type, or raises PayloadError.
        in_child: Whether all jobs of the kind run in child processes.
        registry: The kinds of the handler's app.
        app_at: The module and the name of the app's variable, if a child process takes the function from there.
        runs_code: Whether `decode` may call validators or default factories.
    """

    kind: KindSettings
    function: Callable[..., Any]
    call: Callable[[Any, Any], Any]
    is_async: bool
    decode: Callable[[str], Any]
    in_child: bool = False
    registry: Registry = field(default_factory=Registry)
    app_at: tuple[str, str] | None = None
    runs_code: bool = False

    def runs_in_child(self, job: ClaimedJob) -> bool:
        """Returns whether this job runs in a child process, because of its kind or of its own timeout."""
        return self.in_child or (job.timeout_s is not None and not self.is_async)


def make_handler(
    function: Callable[..., Any],
    *,
    kind: KindSettings,
    registry: Registry | None = None,
    inject: Callable[..., Callable[..., Any]] | None = None,
) -> Handler:
    """Checks that a function can be the handler of a kind, and wraps it.

    Args:
        function: `f(ctx, payload)`, `f(ctx)` or `f()`, async or not.
        kind: The kind's settings. If they have no payload type, it is taken from the annotation.
        registry: The kinds of the function's app, if it has one.
        inject: `task_handler.injected`, which provides the function's `rota.Depends` parameters.

    Raises:
        SettingsError: The function is unsuitable. The message names the kind and the reason.
    """
    name = kind.name
    is_async = _is_async(function)
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise SettingsError(f"Task {name!r} is a generator: return one result instead of using `yield`.")
    if kind.isolation == "async" and not is_async:
        raise SettingsError(f"Task {name!r} has isolation='async', but is a plain function: make it async.")
    if kind.isolation == "thread" and is_async:
        raise SettingsError(f"Task {name!r} has isolation='thread', but is async: make it a plain function.")
    if kind.isolation == "process" and "<" in getattr(function, "__qualname__", "<"):
        raise SettingsError(
            f"Task {name!r} has isolation='process', but is defined inside another function. "
            "Move it to the top level of a module, so that a child process can import it."
        )
    if kind.timeout_s is not None and (reason := why_no_timeout(function, isolation=kind.isolation)) is not None:
        raise SettingsError(f"Task {name!r} cannot have timeout_s: {reason}")
    try:
        parameters = list(without_injected(signature_of(function), function).parameters.values())
    except (TypeError, ValueError) as error:
        raise SettingsError(f"Task {name!r} is not a function: {error}.") from None
    positional = [p for p in parameters if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)]
    required = [p for p in parameters if p.default is p.empty and p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD)]
    # A function that takes *args is usually a decorator's wrapper around a handler.
    taken = 2 if any(p.kind is p.VAR_POSITIONAL for p in parameters) else min(len(positional), 2)
    if len(required) > taken or any(p.kind is p.KEYWORD_ONLY for p in required):
        raise SettingsError(
            f"Task {name!r} takes ({', '.join(p.name for p in parameters)}); "
            "it may take (ctx, payload), (ctx) or nothing."
        )
    if positional and _is_data(_annotation_if_there(function, positional[0], kind=name), alone=len(positional) == 1):
        shown = inspect.formatannotation(positional[0].annotation)
        raise SettingsError(
            f"Task {name!r} takes {positional[0].name}: {shown} first, where it is given its context: "
            f"write (ctx, {positional[0].name}: {shown})."
        )
    payload_type = payload_type_of(function, kind=name, given=kind.payload_type)
    try:
        decode = decoder(payload_type)
    except (TypeError, NameError) as error:
        raise SettingsError(f"The payload type of task {name!r} cannot be read from JSON: {error}.") from None
    if (former := getattr(function, FORMER, None)) is not None:
        decode = former.decoder(name) or decode
    kind.check()
    TASK_PACKAGES.add(str(getattr(function, "__module__", "")).partition(".")[0])
    call = function if inject is None or hasattr(function, IS_TASK) else inject(function, name=name)
    # This is called for every job, so the usual signature gets no wrapper.
    if taken < 2:
        call = functools.partial(_call_with_less, call, taken)
    if hasattr(function, AROUND):
        call = getattr(function, AROUND)(call, is_async=is_async)
    in_child = kind.isolation == "process" or (kind.timeout_s is not None and not is_async)
    kind = replace(kind, payload_type=payload_type)
    return Handler(
        kind, function, call, is_async, decode, in_child, registry or Registry(), runs_code=runs_code(payload_type)
    )


def why_no_timeout(function: Callable[..., Any], *, isolation: Isolation) -> str | None:
    """Returns why a timeout could not stop this handler and what to do about it, or None if it could."""
    if _is_async(function) or isolation == "process":
        return None
    if isolation == "thread":
        return (
            "it has isolation='thread', and a thread cannot be stopped. "
            "Leave out isolation, so that a job with a timeout runs in a child process."
        )
    if not hasattr(function, "__qualname__") or (inspect.ismethod(function) and not inspect.isclass(function.__self__)):
        problem = "belongs to an object"
    elif "<" in function.__qualname__:
        problem = "is defined inside another function"
    else:
        return None
    return (
        f"a plain function with a timeout runs in a child process, which cannot import a task that {problem}. "
        "Use a function at the top level of a module, or an async task."
    )


def _is_async(function: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


def payload_type_of(function: Callable[..., Any], *, kind: str, given: Any) -> Any:
    """Returns the type given to the decorator, or else the annotation of the second parameter, or else Any.

    Raises:
        SettingsError: The annotation cannot be resolved.
        TypeError: The function has no signature. `inspect` may also raise ValueError for that.
    """
    if given is not Any:
        return given
    parameters = without_injected(signature_of(function), function).parameters.values()
    positional = [p for p in parameters if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)]
    return _annotation(function, positional[1], kind=kind) if len(positional) >= 2 else Any


def _call_with_less(function: Callable[..., Any], taken: int, context: Any, _payload: Any) -> Any:
    return function(*(context,)[:taken])


DATA: Final = (bool, int, float, str, bytes, list, tuple, dict, set, frozenset, Enum, date, time, UUID, Decimal)


def _is_data(annotation: Any, *, alone: bool) -> bool:
    """Returns whether an annotation can only be meant for a payload.

    A model class counts only on a sole parameter. Before a payload, it may be a custom context from a decorator.
    """
    kind = typing.get_origin(annotation) or annotation
    if kind is Annotated:
        return _is_data(typing.get_args(annotation)[0], alone=alone)
    if kind in (typing.Union, types.UnionType):
        return all(_is_data(one, alone=alone) for one in typing.get_args(annotation))
    if not isinstance(kind, type):
        return kind is typing.Literal
    if alone and (issubclass(kind, Struct) or is_dataclass(kind) or hasattr(kind, "model_fields")):
        return True
    return issubclass(kind, (*DATA, types.NoneType))


def _annotation_if_there(function: Callable[..., Any], parameter: inspect.Parameter, *, kind: str) -> Any:
    """Returns the annotation of a parameter, or `Any` unless all of it can be resolved."""
    try:
        annotation = _annotation(function, parameter, kind=kind)
    except SettingsError:
        return Any
    return Any if _has_unknown_name(annotation) else annotation


def _has_unknown_name(annotation: Any) -> bool:
    return isinstance(annotation, typing.ForwardRef) or any(map(_has_unknown_name, typing.get_args(annotation)))


def _annotation(function: Callable[..., Any], parameter: inspect.Parameter, *, kind: str) -> Any:
    """Resolves the annotation of this parameter only. The others may be importable only by a type checker."""
    try:
        return annotations.resolve(parameter.annotation, function=function)
    except Exception as error:
        raise SettingsError(
            f"The payload type {as_quoted(parameter.annotation)!r} of task {kind!r} cannot be evaluated "
            f"({error}). Correct it, or pass payload=… to @app.job."
        ) from error
