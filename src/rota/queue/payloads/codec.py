"""Encodes a value as JSON text that PostgreSQL accepts, and says why if it cannot.

jsonb cannot hold U+0000 or a lone surrogate, and JSON cannot hold NaN or infinity. Such a value is rejected here, with
the path of its field, before anything is sent. `writer` adds the notes with which a value arrives unchanged.
"""

import functools
import inspect
import json
import math
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from pathlib import PurePath
from typing import Any, Final

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import numbers
from rota.queue.payloads.extent import DEPTH_MAX, Extent, extent_of, with_plain_lists
from rota.queue.payloads.records import ARRAYS, fields_of, has_serializers, is_pydantic
from rota.queue.payloads.scalars import ATOMS, to_builtin
from rota.reflection.introspection import signature_of

PAYLOAD_BYTES_MAX: Final = 16 * 1024 * 1024
"""The most bytes of JSON in one payload or result. Larger data belongs in an object store, with its key in the job."""

STORED_BYTES_MAX: Final = 32 * 1024 * 1024
"""The database's limit for a payload, whose numbers it writes without exponents."""

TEXT_BYTES_MAX: Final = 8 * 1024
"""Error and progress texts are truncated to this many bytes."""

SEALED: Final = "__sealed__"
"""The field of a payload that only programs may write, such as a pickle. The console neither shows nor accepts it."""

MASKED: Final = "is a secret, which Rota does not store: pass an id and load the secret in the task, or use a str"
BY_PRIMARY_KEY: Final = "pass its primary key, and load the row in the task"

_TOO_DEEP: Final = f"is nested over {DEPTH_MAX} levels deep, or contains itself"
_UNMEASURED: Final = Extent(may_have_odd_floats=True)
_PATH_CHARS_MAX: Final = 120


def is_secret(value: Any) -> bool:
    """Returns whether this is a SecretStr, a SecretBytes or a similar wrapper."""
    return hasattr(value, "get_secret_value")


def _encodable(value: Any, *, as_input: bool = False) -> Any:
    """Converts a value of a type that msgspec does not know."""
    if hasattr(value, "model_dump") and not isinstance(value, type):
        return value.model_dump(mode="json", **_dump_options(value.__class__, as_input))
    if isinstance(value, PurePath):
        return str(value)
    if isinstance(value, deque):
        return list(value)
    if fields_of(value) is not None:  # A Struct in a model
        return msgspec.to_builtins(value, str_keys=True, enc_hook=_encodable)
    builtin = to_builtin(value)
    if builtin is value:
        raise TypeError(f"Encoding objects of type {type(value).__name__} is unsupported")
    return builtin


@functools.lru_cache(maxsize=1024)
def _dump_options(model: Any, as_input: bool) -> Mapping[str, Any]:
    """Returns the options for a model's dump. Two of them need pydantic 2.11 and 2.13."""
    newer = {"fallback": _encodable} | ({"polymorphic_serialization": True} if as_input else {})
    parameters = signature_of(model.model_dump).parameters
    options: dict[str, Any] = {name: option for name, option in newer.items() if name in parameters}
    return options | {"round_trip": True, "by_alias": False} if as_input else options


def _written(value: Any, *, as_input: bool = False) -> Any:
    return _writer_of(value.__class__, as_input)(value)


@functools.lru_cache(maxsize=1024)
def _writer_of(cls: Any, as_input: bool) -> Callable[[Any], Any]:
    """Like `_encodable`, but lets a plain model write its text itself, which is twice as fast."""
    if not is_pydantic(cls) or has_serializers(cls):
        return functools.partial(_encodable, as_input=as_input)
    # The class may have overridden the method.
    dump = next(vars(base)["model_dump_json"] for base in reversed(cls.__mro__) if "model_dump_json" in vars(base))
    dump = functools.partial(dump, **_dump_options(cls, as_input))
    return lambda model: msgspec.Raw(dump(model))


to_json: Final = msgspec.json.Encoder(enc_hook=_written).encode
"""Encodes a value without any check."""
to_json_as_input: Final = msgspec.json.Encoder(enc_hook=functools.partial(_written, as_input=True)).encode
_ENCODE_ERRORS: Final = (TypeError, ValueError, OverflowError, RecursionError, msgspec.MsgspecError)


def encode(
    value: Any,
    *,
    what: str = "payload",
    bytes_max: int = PAYLOAD_BYTES_MAX,
    stored_max: int = STORED_BYTES_MAX,
    as_input: bool = False,
    as_text: bool = False,
    is_small: bool = False,
) -> str:
    """Encodes a value as JSON text that the database accepts.

    Args:
        value: A JSON value, dataclass, TypedDict, msgspec Struct or pydantic model.
        what: What to call the value in error messages.
        bytes_max: The limit of the JSON text, in bytes of UTF-8.
        stored_max: The limit once its numbers are written without exponents.
        as_input: Whether to write pydantic models as input for their own class, without computed fields and aliases,
            and with the fields of subclasses.
        as_text: Whether the column has the type text instead of jsonb.
        is_small: Whether the value is known to have only a few scalars, so that it need not be measured first.

    Raises:
        PayloadError: The value cannot be stored. The error has the path of the field.
    """
    extent = _UNMEASURED if is_small or type(value) in ATOMS else extent_of(value, bytes_max)
    if extent.is_too_deep:
        raise _cannot_store(what, *_find_fault(value) or ("$", _TOO_DEEP))
    if extent.bytes_min > bytes_max:
        raise _too_large(what, f"at least {extent.bytes_min:,} bytes of JSON", bytes_max)
    if extent.has_hidden_items:
        value = with_plain_lists(value)
    try:
        data = to_json_as_input(value) if as_input else to_json(value)
    except _ENCODE_ERRORS as error:
        path, reason = _find_fault(value) or ("$", _TOO_DEEP if isinstance(error, RecursionError) else str(error))
        raise _cannot_store(what, path, reason) from None
    # Search the decoded text, because `in` is eight times slower on short bytes objects.
    text = data.decode()
    has_exponent = extent.may_have_odd_floats and numbers.may_have_exponent(text)
    if has_exponent or len(data) > bytes_max:
        check_size(text, what=what, bytes_max=bytes_max, stored_max=stored_max, as_text=as_text)
    # msgspec writes NaN as null and U+0000 as an escape, so the slow search is needed only if the text has either.
    may_have_nan = extent.may_have_odd_floats and "null" in text
    if may_have_nan and extent is _UNMEASURED:
        may_have_nan = extent_of(value, bytes_max).may_have_odd_floats
    # The search for a single character is much faster.
    if may_have_nan or ("\\" in text and "\\u0000" in text):
        fault = _find_fault(value, as_dumped=True)
        if fault is not None:
            raise _cannot_store(what, *fault)
    if has_exponent:
        return numbers.write_out_large(text)
    return text


def check_size(
    text: str,
    *,
    what: str,
    bytes_max: int = PAYLOAD_BYTES_MAX,
    stored_max: int = STORED_BYTES_MAX,
    as_text: bool = False,
) -> None:
    """Raises `PayloadError` if JSON text would be too large once it is stored. The options are those of `encode`."""
    size = len(text.encode())
    if size > bytes_max:
        raise _too_large(what, f"{size:,} bytes of JSON", bytes_max)
    try:
        added = numbers.growth(text, as_text=as_text)
    except ArithmeticError:
        raise PayloadError(f"The {what} has a number with too many digits: send it as a string.") from None
    if size + added > stored_max:
        amount = f"{size + added:,} bytes of JSON"
        if added:
            amount += " when stored without exponents"
        raise _too_large(what, amount, stored_max)


def _too_large(what: str, amount: str, limit: int) -> PayloadError:
    return PayloadError(
        f"The {what} has {amount}; at most {limit:,} are allowed. Store the bytes elsewhere and put their address here."
    )


def _cannot_store(what: str, path: str, reason: str) -> PayloadError:
    if reason == _TOO_DEEP:
        return PayloadError(f"The {what} {reason}.", path=path[:200])
    return PayloadError(f"The {what} cannot be stored: {short_path(path)} {reason}.", path=path)


def short_path(path: str) -> str:
    """Shortens a long field path for an error message by cutting out its middle."""
    if len(path) <= _PATH_CHARS_MAX:
        return path
    half = _PATH_CHARS_MAX // 2
    return f"{path[:half]}…{path[-half:]}"


def check_text(name: str, text: str | None) -> None:
    """Raises `PayloadError` if PostgreSQL cannot store the text, such as a tenant or a key that contains U+0000."""
    if text is None:
        return
    fault = _text_fault(text)
    if fault is not None:
        raise PayloadError(f"{name} cannot be stored: it {fault}.", path=name)


def cut_text(text: str, *, bytes_max: int = TEXT_BYTES_MAX) -> str:
    """Makes any text storable: replaces U+0000 and lone surrogates, and truncates it at a character boundary."""
    raw = text.replace("\0", "\N{REPLACEMENT CHARACTER}").encode("utf-8", "replace")
    if len(raw) <= bytes_max:
        return raw.decode()
    return raw[: bytes_max - len("…".encode())].decode("utf-8", "ignore") + "…"


def readable(text: str, *, exact: bool = False) -> Any:
    """Parses stored JSON for display. Returns the text itself if Python's json module could not handle the value.

    PostgreSQL accepts longer numbers and deeper nesting than Python does. With `exact`, a number that a `float` would
    write with other digits becomes a `msgspec.Raw`, which `terminal.print_json` prints as it is.
    """
    parse_float = _with_digits if exact else None
    try:
        value = json.loads(text, parse_float=parse_float)
    except ValueError, RecursionError:
        return text
    if extent_of(value, len(text), depth_max=DEPTH_MAX + 1).is_too_deep:
        return text
    return value


def _with_digits(token: str) -> float | msgspec.Raw:
    number = float(token)
    if repr(number) == token:
        return number
    return msgspec.Raw(token)


def _text_fault(text: str) -> str | None:
    if "\0" in text:
        return "has the character U+0000, which PostgreSQL cannot store"
    try:
        text.encode()
    except UnicodeEncodeError as error:
        return f"has a lone surrogate (U+{ord(text[error.start]):04X}), which is not valid Unicode"
    return None


def _find_fault(root: Any, *, as_dumped: bool = False) -> tuple[str, str] | None:
    """Returns the path of the first part that jsonb cannot hold, and the reason. `as_dumped` applies serializers."""
    # A loop, because the caller's stack may have no room for DEPTH_MAX more calls.
    # Each entry has the path of a container, the container, and its children that have yet to be checked.
    stack: list[tuple[str, Any, Iterator[tuple[str, Any]]]] = [("", [], iter([("$", root)]))]
    while stack:
        path, parent, rest = stack[-1]
        entry = next(rest, None)
        if entry is None:
            stack.pop()
            # All of its parts can be stored, but the container itself may be of an unsupported kind.
            if type(parent) not in (dict, list, tuple):
                reason = _encode_fault(parent)
                if reason is not None:
                    return path, reason
            continue
        step, child = entry
        value = _dumped(child) if as_dumped else to_builtin(child)
        is_tree = _is_tree(value)
        reason = None
        if not is_tree:
            reason = _scalar_fault(value)
        elif len(stack) > DEPTH_MAX or any(value is above for _, above, _ in stack):
            reason = _TOO_DEEP
        elif isinstance(value, Mapping):
            reason = _key_fault(value)
        if reason is not None:
            return path + step, reason
        if is_tree:
            stack.append((path + step, value, children(value)))
    return None


def _dumped(value: Any) -> Any:
    if isinstance(value, Enum):
        return value.value
    return _encodable(value) if hasattr(value, "model_dump") else to_builtin(value)


def _scalar_fault(value: Any) -> str | None:
    if value is None:
        return None
    if type(value) is str or isinstance(value, PurePath):
        return _text_fault(str(value))
    if type(value) is float:
        if math.isfinite(value):
            return None
        return f"is {value}, which JSON cannot hold"
    if inspect.iscoroutine(value):
        return "is a coroutine that nobody awaited: add `await`, or make the decorator around the task async"
    if isinstance(value, type):
        return f"is the class {value.__name__}: give an instance, such as {value.__name__}(…)"
    return _encode_fault(value)


def _key_fault(mapping: Mapping[Any, Any]) -> str | None:
    for key in mapping:
        if isinstance(name := _dumped(key), str):
            fault = _text_fault(name)
            if fault is not None:
                return f"has a key that {fault}"
        elif _encode_fault({key: None}) is not None:
            return f"has a key of type {type(key).__name__}, which JSON cannot hold: use strings as keys"
    return None


def _encode_fault(value: Any) -> str | None:
    try:
        to_json(value)
    except RecursionError:
        return _TOO_DEEP
    except _ENCODE_ERRORS as error:
        if hasattr(value.__class__, "refresh_from_db") or hasattr(value.__class__, "__mapper__"):  # Django, SQLAlchemy
            return f"is an instance of the model {value.__class__.__name__}: {BY_PRIMARY_KEY}"
        if is_secret(value):
            return MASKED
        return f"is a {type(value).__name__}: {error}"
    return None


def _is_tree(value: Any) -> bool:
    return isinstance(value, (Mapping, *ARRAYS)) or fields_of(value) is not None


def children(value: Any) -> Iterator[tuple[str, Any]]:
    """Yields the direct children of a value, each with its path segment."""
    named = value if isinstance(value, Mapping) else fields_of(value)
    if named is not None:
        return ((key_step(key), child) for key, child in named.items())
    if isinstance(value, ARRAYS):
        return ((f"[{index}]", child) for index, child in enumerate(value))
    return iter(())


def key_step(key: Any) -> str:
    """Returns the path segment for a mapping key."""
    return "." + cut_text(str(key), bytes_max=80)


def parts(root: Any, *, with_scalars: bool = False) -> Iterator[tuple[str, Any]]:
    """Yields a value and its keys, items and fields at all levels, each with its path. A key has that of its value."""
    stack = [("$", root)]
    # Each record is entered once, because an excluded field may form a cycle.
    entered: set[int] = set()
    while stack:
        path, value = stack.pop()
        yield path, value
        if id(value) in entered:
            continue
        if fields_of(value) is not None:
            entered.add(id(value))
        below = list(children(value))
        if isinstance(value, Mapping):
            below += [(key_step(key), key) for key in value]
        stack += [(path + step, part) for step, part in reversed(below) if with_scalars or type(part) not in ATOMS]
