"""Encodes the result of a step, and decodes it by the type that the handler expects."""

import functools
import inspect
import types
import typing
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

from msgspec import Struct

from rota.errors import PayloadError, StepError
from rota.formats.text import visible
from rota.interfaces import commands
from rota.queue.outcomes import HandlerOutcome
from rota.queue.payloads import annotations, received
from rota.queue.payloads.codec import encode
from rota.queue.payloads.decoders import msgspec_accepts
from rota.queue.payloads.noted import NotedJson, decoder
from rota.queue.payloads.plans import ANY, IMPLEMENTATIONS, Plan, plan_of
from rota.queue.payloads.writer import STEP_RESULT, write
from rota.queue.steps import RESULT_BYTES_MAX
from rota.reflection.introspection import annotations_of
from rota.slots.messages import Receipt
from rota.steps.replay import run_again

Decode = Callable[[str], Any]

CACHED_MAX: Final = 4096
"""The most step functions whose signatures are kept."""
REASON_CHARS_MAX: Final = 1000
"""The longest stored reason for rejecting a value, which may quote that value."""

_ANY: Final = decoder(Any, catches_all=True)
_encode: Final = functools.partial(encode, bytes_max=RESULT_BYTES_MAX, as_text=True)

# The receipt in the result of `ctx.run` is declared only as a protocol.
IMPLEMENTATIONS[commands.Receipt] = Receipt


class Signature(Struct, frozen=True):
    """Whether a step's function is a coroutine function, and the decoder and the plan of its result."""

    is_async: bool
    decode: Decode
    plan: Plan


_signatures: dict[Any, Signature] = {}


def signature_of(name: str, function: Callable[..., Any], given: Any) -> Signature:
    """Inspects a step's function. `given` is the step's `type`, which replaces the return annotation unless None.

    Raises:
        StepError: The function is a generator, or its type cannot be resolved or read from JSON.
    """
    plain: Any = function.func if type(function) is functools.partial else function
    owner = None
    if type(plain) is types.MethodType:
        plain, owner = plain.__func__, _owner_of(plain)
    if type(plain) is not types.FunctionType:
        return _inspected(name, function, given)
    try:
        declared = plain.__annotations__.get("return", Any) if given is None else given
    except Exception:
        # This is slower, and needed only for an annotation that cannot be evaluated.
        declared = annotations_of(plain).get("return", Any)
    try:
        # The code is the key, because a nested function is a new object in each run.
        key = (plain.__code__, plain.__module__, owner, declared)
        signature = _signatures.get(key)
    except TypeError:
        return _inspected(name, function, given)
    if signature is None:
        signature = _inspected(name, function, given)
        if len(_signatures) >= CACHED_MAX:
            _signatures.clear()
        _signatures[key] = signature
    return signature


def _innermost(function: Callable[..., Any]) -> Any:
    inner: Any = function
    while isinstance(inner, functools.partial):
        inner = inner.func
    if not (inspect.isroutine(inner) or isinstance(inner, type) or hasattr(inner, "__wrapped__")):
        inner = inner.__call__
    return inner


def _inspected(name: str, function: Callable[..., Any], given: Any) -> Signature:
    inner = _innermost(function)
    if inspect.isgeneratorfunction(inner) or inspect.isasyncgenfunction(inner):
        raise StepError(f"The function of step {name!r} is a generator: return one result instead of using `yield`.")
    result_type = _return_type(name, inner) if given is None else given
    return Signature(inspect.iscoroutinefunction(inner), *_codec_of(name, result_type, trusts=True))


def result_decoder(function: Callable[..., Any], *, part: Callable[[Any], Any] = lambda whole: whole) -> Decode:
    """Returns the decoder for what a task returns. `part` selects the type of one job's result from the return type.

    An annotation that msgspec does not support, such as a discriminated union, counts as none. JSON values that the
    task has returned for it stay JSON values.
    """
    try:
        result_type = part(_return_type("", _innermost(function)))
        if all(map(msgspec_accepts, annotations.members(result_type))):
            return _cached_codec(result_type, True)[0]
    except Exception:
        return _ANY
    return _ANY


def _return_type(name: str, function: Any) -> Any:
    if isinstance(function, type):
        return function
    try:
        declared = annotations_of(inspect.unwrap(function)).get("return", Any)
        resolved = Any if declared is Any else annotations.resolve(declared, function=function)
    except Exception as error:
        raise StepError(
            f"The return type of the function of step {name!r} cannot be evaluated ({error}). "
            "Correct it, or pass type=… to the step."
        ) from None
    if typing.get_origin(resolved) in (Awaitable, Coroutine):
        resolved = (typing.get_args(resolved) or (Any,))[-1]
    if resolved in (typing.NoReturn, typing.Never):
        return Any
    if inspect.ismethod(function):
        resolved = _with_self(resolved, _owner_of(function))
    # An outcome such as `rota.Snooze` is never stored.
    members = annotations.members(resolved)
    stored = [member for member in members if member not in HandlerOutcome.__args__]
    return resolved if len(stored) == len(members) else typing.Union[tuple(stored or [Any])]  # noqa: UP007


def _owner_of(method: types.MethodType) -> type:
    """Returns the class that `Self` stands for in a bound method or class method."""
    return method.__self__ if isinstance(method.__self__, type) else type(method.__self__)


def _with_self(annotation: Any, owner: type) -> Any:
    """Replaces `Self` in an annotation, also inside one such as `list[Self]`."""
    if annotation is typing.Self:
        return owner
    given = typing.get_args(annotation)
    replaced = tuple(_with_self(argument, owner) for argument in given)
    if replaced == given:
        return annotation
    origin: Any = typing.get_origin(annotation)
    return (typing.Union if origin is types.UnionType else origin)[replaced]


def decoder_of(name: str, result_type: Any, *, trusts: bool = False) -> Decode:
    """Returns the decoder for a type, or for any value if it is None. `trusts` is the option of a `Plan`.

    Raises:
        StepError: The type cannot be read from JSON.
    """
    return _codec_of(name, result_type, trusts=trusts)[0]


def _codec_of(name: str, result_type: Any, *, trusts: bool) -> tuple[Decode, Plan]:
    if result_type is None or result_type is Any:
        return _ANY, ANY
    try:
        if isinstance(result_type, str) or not (callable(result_type) or hasattr(result_type, "__or__")):
            raise TypeError("it is not a type")
        return _cached_codec(result_type, trusts)
    except (TypeError, NameError) as error:
        raise StepError(
            f"The type {inspect.formatannotation(result_type)} of step {name!r} cannot be read from JSON: {error}. "
            "Use JSON values, dataclasses or models."
        ) from None


@annotations.cached
def _cached_codec(result_type: Any, trusts: bool) -> tuple[Decode, Plan]:
    plan = plan_of(result_type, trusts)
    return decoder(plan, catches_all=True, finds_subclasses=True), plan


def encode_result(name: str, value: Any, plan: Plan) -> str:
    """Returns the JSON text of a step's result with its notes. Raises `StepError` if it cannot be stored."""
    if value is None:
        return "null"
    try:
        return write(value, plan, STEP_RESULT, what=f"result of step {name!r}", encode=_encode)
    except PayloadError as error:
        raise StepError(str(error)) from None


def misfit(text: str | None, decode: Decode) -> str | None:
    """Returns why a signal or message does not fit its type, or None if it does."""
    try:
        decode(text or "null")
    except PayloadError as error:
        return visible(_reason(error))[:REASON_CHARS_MAX]
    return None


def _reason(error: PayloadError) -> str:
    return str(error).partition(": ")[2] or str(error)


def decode_result(name: str, text: str | None, decode: Decode, *, what: str = "stored result") -> Any:
    """Decodes a stored result or signal. Raises `StepError` if it does not fit the type."""
    if type(text) is NotedJson:
        received.from_steps().add(text, text.note)
    try:
        return decode(text or "null")
    except PayloadError as error:
        raise StepError(
            f"The {what} of step {name!r} does not fit its type: {_reason(error)} If the type is right, {run_again()}"
        ) from None
