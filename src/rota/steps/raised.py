"""Encodes and restores an exception that a step names in `raises`. It is stored as the result of a failed step.

Stored data only chooses among the subclasses of `raises` that the program imports. Their constructors are not called,
because the arguments of that call are unknown.
"""

import sys
import types
import typing
from collections.abc import Mapping
from contextlib import suppress
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

import msgspec
from msgspec import Raw, Struct

from rota.errors import LeaseLost, NotNow, PayloadError, StepError
from rota.queue.outcomes import GiveBack, HandlerOutcome, Snooze
from rota.queue.payloads.classes import descendants, import_if_lazy
from rota.queue.payloads.codec import check_size, cut_text, encode
from rota.queue.payloads.scalars import are_equal
from rota.queue.steps import RESULT_BYTES_MAX, RESULTS_BYTES_MAX
from rota.steps.final_errors import DROPPED
from rota.steps.http_responses import StoredResponse, restore_response, store_response
from rota.steps.results import decoder_of

Raises = tuple[type[Exception], ...]

_RESERVED: Final = (StepError, LeaseLost, *HandlerOutcome.__args__)
"""The exceptions that control a job, even if a step names one of their base classes."""
POSTPONEMENTS: Final = (NotNow, Snooze, GiveBack)
"""The exceptions that suspend a job at its step, unless `raises` has one of these classes or a subclass."""
_STANDARD: Final = {
    cls.__name__: cls for cls in (bytes, tuple, set, frozenset, Decimal, UUID, date, datetime, timedelta)
}
"""The types that are restored without an annotation."""


class _Stored(Struct, omit_defaults=True):
    """`classes` has the module and the name of the exception's class, and then those of its bases.

    `types` names the standard types of arguments, by index, and of attributes. `requests` has the attributes that hold
    the request of one of the `responses`, and `dropped` those that cannot be restored.
    """

    classes: list[tuple[str, str]]
    args: list[Any]
    attributes: dict[str, Raw]
    types: dict[str, str]
    responses: dict[str, StoredResponse] = {}
    requests: dict[str, str] = {}
    dropped: list[str] = []


def checked_raises(name: str, raises: Any) -> Raises:
    """Returns the option `raises` of a step as a tuple. Raises `StepError` if it is invalid."""
    classes = raises if isinstance(raises, tuple) else (raises,)
    for cls in classes:
        if not (isinstance(cls, type) and issubclass(cls, Exception)):
            raise StepError(
                f"Step {name!r} has raises={raises!r:.80}; give a subclass of Exception, or a tuple of them."
            )
        if issubclass(cls, _RESERVED) and not issubclass(cls, POSTPONEMENTS):
            raise StepError(f"Step {name!r} cannot have {cls.__name__} in raises, because it controls the job.")
    return classes


def is_outcome(error: BaseException, raises: Raises, *, postpones: bool) -> bool:
    """Returns whether a step stores an exception. `Exception` in `raises` does not name one that `postpones`."""
    if postpones:
        return any(isinstance(error, cls) and issubclass(cls, POSTPONEMENTS) for cls in raises) or type(error) in raises
    return isinstance(error, raises) and not isinstance(error, _RESERVED)


def uncaught_postponement(error: BaseException, stored: Mapping[str, Exception]) -> StepError | None:
    """Returns the error for a task that has not caught the stored postponement of a step, which every run gets."""
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, (uncaught_postponement(one, stored) for one in error.exceptions)), None)
    for name, postponement in stored.items():
        if postponement is error:
            refusal = StepError(
                f"Step {name!r} has stored {type(error).__name__} as its outcome, so running the job again cannot "
                "help. Catch it in the task, or remove it from raises, so that the step waits and is tried again."
            )
            refusal.__cause__ = error
            return refusal
    return None


def encode_raised(name: str, error: BaseException, raises: Raises) -> tuple[str, str | None]:
    """Returns the JSON text of an exception, and a warning if it is restored with other attributes.

    Raises:
        StepError: The exception is too large, or its class cannot be restored.
    """
    attributes, shown = _attributes(error), type(error).__name__
    args = _validation_args(error) if _is_validation_error(type(error)) else error.args
    stored = _Stored(
        [_name(cls) for cls in type(error).__mro__ if issubclass(cls, Exception)],
        [_json(arg) or cut_text(str(arg)) for arg in args],
        {key: raw for key, value in attributes.items() if (raw := _json(value)) is not None},
        {
            str(key): type(one).__name__
            for key, one in (*enumerate(args), *attributes.items())
            if type(one) in _STANDARD.values()
        },
    )
    for key, value in attributes.items():
        if (response := store_response(value)) is not None:
            stored.responses[key] = response
            stored.requests |= {
                other: key for other, one in attributes.items() if response.request and one is value.request
            }
    text = msgspec.json.encode(stored).decode()
    try:
        check_size(text, what=f"{shown} of step {name!r}", bytes_max=RESULT_BYTES_MAX, as_text=True)
    except PayloadError as refusal:
        raise StepError(str(refusal)) from None
    restored = _attributes(restore_raised(name, text, raises) or error)
    kept = {*stored.responses, *stored.requests}
    changed = [key for key, value in attributes.items() if key not in kept and not are_equal(value, restored.get(key))]
    if not changed:
        return text, None
    # A missing attribute is an error where it is used, but a changed one would be a wrong value.
    stored.attributes = {key: raw for key, raw in stored.attributes.items() if key not in changed}
    stored.dropped = changed
    warning = f"These attributes of {shown} are dropped, because JSON cannot restore them: {', '.join(changed)}."
    return msgspec.json.encode(stored).decode(), warning


def _is_validation_error(cls: type) -> bool:
    """Returns whether this is pydantic's error, which has no attributes and no ordinary constructor."""
    return cls is getattr(sys.modules.get("pydantic_core"), "ValidationError", None)


def _validation_args(error: Any) -> tuple[Any, ...]:
    return error.title, msgspec.json.decode(error.json(include_url=False)), "input_value=" not in str(error)


def _validation_error(title: str, errors: list[dict[str, Any]], hides_input: bool) -> Any:
    core = sys.modules["pydantic_core"]
    details = [
        one | {"type": core.PydanticCustomError(one["type"], one["msg"], one.get("ctx")), "loc": tuple(one["loc"])}
        for one in errors
    ]
    return core.ValidationError.from_exception_data(title, details, hide_input=hides_input)


def restore_raised(name: str, text: str, raises: Raises) -> Exception | None:
    """Returns a stored exception, or None if `raises` does not cover it. Raises `StepError` if its class refuses."""
    stored = msgspec.json.decode(text, type=_Stored)
    try:
        if (cls := _find_class(name, stored.classes, raises)) is None:
            return None
        declared = {key: _STANDARD.get(one, Any) for key, one in stored.types.items()} | _declared_types(cls)
        args: Any = tuple(msgspec.convert(arg, declared.get(str(index), Any)) for index, arg in enumerate(stored.args))
        error: Exception = _validation_error(*args) if _is_validation_error(cls) else _allocate(cls)
        if not _is_validation_error(cls):
            object.__setattr__(error, "args", args)
        slots = _slots(cls)
        for key, value in _restored_attributes(name, stored, declared).items():
            if key in slots:
                slots[key].__set__(error, value)
            else:
                vars(error)[key] = value
    except (TypeError, AttributeError, msgspec.ValidationError) as refusal:
        raise StepError(
            f"The {stored.classes[0][1]} of step {name!r} cannot be restored from JSON ({refusal}). Catch it in the "
            "step's function, and raise an exception of your own."
        ) from None
    return error


def _restored_attributes(name: str, stored: _Stored, declared: dict[str, Any]) -> dict[str, Any]:
    values = {key: got for key, one in stored.responses.items() if (got := restore_response(one)) is not None}
    values |= {key: values[response].request for key, response in stored.requests.items() if response in values}
    for key, raw in stored.attributes.items():
        values[key] = msgspec.json.decode(raw)
        with suppress(StepError, PayloadError):
            values[key] = decoder_of(name, declared.get(key))(bytes(raw).decode())
    return values | {DROPPED: dict.fromkeys(stored.dropped, name)} if stored.dropped else values


def _name(cls: type) -> tuple[str, str]:
    # A child process imports the main script under another name, which also has underscores around it.
    return "__main__" if cls.__module__.startswith("__") else cls.__module__, cls.__qualname__


def _find_class(step: str, names: list[tuple[str, str]], raises: Raises) -> type[Exception] | None:
    """Returns the first of the named classes, or None if `raises` covers none of them.

    Raises:
        StepError: This process has only a base class, for which the task may take another branch.
    """
    module, qualname = names[0]
    import_if_lazy(module)
    subclasses = [cls for base in raises for cls in descendants(base)]
    # The last of a name counts, because a function creates its local classes anew in each call.
    known: dict[tuple[str, str], Any] = {_name(cls): cls for cls in (*subclasses, *raises)}
    if names[0] in known:
        return typing.cast(type[Exception], known[names[0]])
    if not any(cls.__qualname__ == stored for cls in raises for _, stored in names):
        return None
    # A deployment may have moved the class to another module, which leaves the old one without it.
    moved = [cls for cls in known.values() if cls.__qualname__ == qualname]
    if len(moved) == 1 and (moved[0] in raises or not known.keys() & names):
        return typing.cast(type[Exception], moved[0])
    raise StepError(
        f"Step {step!r} has raised {module}.{qualname}, which this process has not imported. Import it where the task "
        "is declared, and retry the job. If it is created at run time, catch it in the step's function instead."
    )


def _allocate(cls: type[Exception]) -> Exception:
    native: Any = cls
    while not isinstance(vars(native).get("__new__"), types.BuiltinFunctionType):
        native = native.__base__
    error: Exception = native.__new__(cls)
    return error


def _slots(cls: type) -> dict[str, types.MemberDescriptorType]:
    """Returns the attributes that are not in `__dict__`, such as the `errno` of an `OSError`."""
    members = (item for base in reversed(cls.__mro__) for item in vars(base).items())
    return {key: one for key, one in members if isinstance(one, types.MemberDescriptorType) and key[:2] != "__"}


def _attributes(error: BaseException) -> dict[str, Any]:
    found = dict(vars(error))
    for key, slot in _slots(type(error)).items():
        with suppress(AttributeError):
            # A built-in exception shows an unset field as None, but prints it once it is set.
            if (value := slot.__get__(error)) is not None or slot.__objclass__.__module__ != "builtins":
                found[key] = value
    return found


def _declared_types(cls: type[Exception]) -> dict[str, Any]:
    """Returns the types of the attributes that the class annotates."""
    try:
        return typing.get_type_hints(cls)
    except Exception:
        return {}


def _json(value: Any) -> Raw | None:
    try:
        return Raw(encode(value, bytes_max=RESULTS_BYTES_MAX, stored_max=RESULTS_BYTES_MAX, as_text=True))
    except PayloadError:
        return None
