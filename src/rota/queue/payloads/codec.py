"""Encodes payloads and results as JSON, and decodes stored JSON into a handler's type.

PostgreSQL's jsonb cannot hold U+0000 or a lone surrogate, and JSON cannot hold NaN or infinity. Such a value is
rejected here, with the path of its field, before anything is sent. `round_trip` adds the check that a payload reaches
its handler unchanged.
"""

import dataclasses
import functools
import inspect
import json
import math
import re
import types
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from pathlib import PurePath
from typing import Any, Final

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import numbers
from rota.queue.payloads.adapters import Adapter, parts_of
from rota.queue.payloads.annotations import alternatives, cached, has_extra_items, members
from rota.queue.payloads.changes import warn_once
from rota.queue.payloads.note import Note
from rota.queue.payloads.scalars import from_json, to_builtin
from rota.reflection.introspection import signature_of

PAYLOAD_BYTES_MAX: Final = 16 * 1024 * 1024
"""The most bytes of JSON in one payload or result. Larger data belongs in an object store, with its key in the job."""

STORED_BYTES_MAX: Final = 32 * 1024 * 1024
"""The database's limit for a payload, whose numbers it writes without exponents."""

TEXT_BYTES_MAX: Final = 8 * 1024
"""Error and progress texts are truncated to this many bytes."""

SEALED: Final = "__sealed__"
"""The field of a payload that only programs may write, such as a pickle. The console neither shows nor accepts it."""

DEPTH_MAX: Final = 500
"""The deepest nesting allowed in a payload, result or progress value."""

MASKED: Final = "is a secret, which Rota does not store: pass an id and load the secret in the task, or use a str"
BY_PRIMARY_KEY: Final = "pass its primary key, and load the row in the task"

INVALID = sentinel("INVALID")
"""Stands for a value that cannot be decoded."""

_PYDANTIC_DEPTH_MAX: Final = 200
"""The deepest nesting that pydantic's JSON parser accepts."""
_TOO_DEEP: Final = f"is nested over {DEPTH_MAX} levels deep, or contains itself"
_PATH_CHARS_MAX: Final = 120


class CustomPayload(ABC):
    """A payload type that is an object with a decoder of its own, instead of an annotation."""

    @abstractmethod
    def decoder(self) -> Callable[[str], Any]:
        """Returns a function that decodes stored JSON, or raises `PayloadError`."""

    @abstractmethod
    def annotations(self) -> Sequence[Any]:
        """Returns the types of the payload's parts."""


class SelfDecoding(str):
    """JSON text that takes part in its decoding. See `noted.NotedJson`."""

    __slots__ = ("note",)
    note: Note

    def decoded(self, decode: Callable[[str], Any], annotation: Any) -> Any:
        """Returns the value, given the decoder for plain text."""
        return decode(str(self))


def is_model(value: Any) -> bool:
    """Returns whether this is an instance of a pydantic model."""
    return hasattr(value, "model_dump") and not isinstance(value, type)


def is_secret(value: Any) -> bool:
    """Returns whether this is a SecretStr, a SecretBytes or a similar wrapper."""
    return hasattr(value, "get_secret_value")


def _encodable(value: Any, **dump_options: bool) -> Any:
    """Converts a value of a type that msgspec does not know."""
    if is_model(value):
        return value.model_dump(mode="json", **_fallback(value.__class__), **dump_options)
    if isinstance(value, PurePath):
        return str(value)
    builtin = to_builtin(value)
    if builtin is value:
        raise TypeError(f"Encoding objects of type {type(value).__name__} is unsupported")
    return builtin


@functools.lru_cache(maxsize=1024)
def _fallback(model: Any) -> Mapping[str, Any]:
    """Returns the `fallback` option if pydantic supports it (2.11 and later), for types such as lazy strings."""
    parameters = signature_of(model.model_dump).parameters
    return {"fallback": _encodable} if "fallback" in parameters else {}


_encode: Final = msgspec.json.Encoder(enc_hook=_encodable).encode
_encode_as_input: Final = msgspec.json.Encoder(
    enc_hook=functools.partial(_encodable, round_trip=True, by_alias=False)
).encode
_decode: Final = msgspec.json.Decoder().decode
_ENCODE_ERRORS: Final = (TypeError, ValueError, OverflowError, RecursionError, msgspec.MsgspecError)


def encode(
    value: Any,
    *,
    what: str = "payload",
    bytes_max: int = PAYLOAD_BYTES_MAX,
    stored_max: int = STORED_BYTES_MAX,
    as_input: bool = False,
    as_text: bool = False,
) -> str:
    """Encodes a value as JSON text that the database accepts.

    Args:
        value: A JSON value, dataclass, TypedDict, msgspec Struct or pydantic model.
        what: What to call the value in error messages.
        bytes_max: The limit of the JSON text, in bytes of UTF-8.
        stored_max: The limit once its numbers are written without exponents.
        as_input: Whether to write pydantic models as input for their own class, without computed fields and aliases.
        as_text: Whether the column has the type text instead of jsonb.

    Raises:
        PayloadError: The value cannot be stored. The error has the path of the field.
    """
    try:
        data = _encode_as_input(value) if as_input else _encode(value)
    except RecursionError:
        path, reason = _find_fault(value) or ("$", _TOO_DEEP)
        raise _cannot_store(what, path, reason) from None
    except _ENCODE_ERRORS as error:
        path, reason = _find_fault(value) or ("$", str(error))
        raise _cannot_store(what, path, reason) from None
    # Search the decoded text, because `in` is eight times slower on short bytes objects.
    text = data.decode()
    has_exponent = numbers.may_have_exponent(text)
    if has_exponent or len(data) > bytes_max:
        check_size(text, what=what, bytes_max=bytes_max, stored_max=stored_max, as_text=as_text)
    if len(text) > 2 * DEPTH_MAX and _is_too_deep(text):
        raise _cannot_store(what, "$", _TOO_DEEP)
    # msgspec writes NaN as null and U+0000 as an escape, so the slow search is needed only if the text has either.
    has_nul = "\\u0000" in text
    if has_nul or ("null" in text and not is_plain(value, text)):
        builtins = msgspec.to_builtins(value, str_keys=True, enc_hook=_encodable)
        if has_nul or not is_plain(builtins, text):
            fault = _find_fault(builtins)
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


def is_plain(value: Any, text: str) -> bool:
    """Returns whether a value consists only of JSON values, so that its text decodes to an equal value."""
    if not isinstance(value, (dict, list)):
        return value is None or isinstance(value, (str, int))
    try:
        return bool(_decode(text) == value)
    except _ENCODE_ERRORS:
        # A NumPy array has no truth value.
        return False


def _is_too_deep(text: str) -> bool:
    if text.count("[") + text.count("{") <= DEPTH_MAX:
        return False
    try:
        return _is_deeper(_decode(text), DEPTH_MAX)
    except RecursionError:
        return True
    except msgspec.DecodeError:
        return False


def _is_deeper(value: Any, depth: int) -> bool:
    """Returns whether a JSON value has more than `depth` levels of arrays and objects."""
    if not isinstance(value, dict | list):
        return False
    level = [value]
    for _ in range(depth):
        below: list[Any] = []
        for container in level:
            if isinstance(container, dict):
                below += container.values()
            else:
                below += container
        level = [child for child in below if type(child) in (dict, list)]
        if not level:
            return False
    return True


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


def decoder(
    payload_type: Any,
    *,
    catches_all: bool = False,
    protocols: Mapping[Any, type] | None = None,
    adapter: Adapter | None = None,
) -> Callable[[str], Any]:
    """Returns a function that decodes stored JSON into the handler's type, or raises `PayloadError` with the path.

    Args:
        payload_type: A dataclass, TypedDict, msgspec Struct, pydantic model, built-in type, or `Any`.
        catches_all: Whether unexpected exceptions from the type's own code also become a `PayloadError`. A worker
            passes False: there such an exception is a failed try, and the next try may succeed.
        protocols: The class to decode for each runtime-checkable protocol that the type may contain.
        adapter: Reads what msgspec cannot, instead of the default adapter of the type.

    Raises:
        TypeError: JSON cannot be decoded into this type at all.
    """
    if isinstance(payload_type, CustomPayload):
        return payload_type.decoder()
    adapter = adapter or Adapter(payload_type)
    try:
        decode = _usual_decoder(payload_type, protocols)
    except (TypeError, NameError) as unsupported:
        if not adapter.applies:
            raise
        try:
            adapter.check()
        except ImportError:
            raise unsupported from None
        except TypeError as error:
            raise type(unsupported)(f"{unsupported} (pydantic: {error})") from None
        return _checked(functools.partial(_read_adapted, adapter), payload_type, catches_all=catches_all)
    for open_dict in filter(has_extra_items, parts_of(payload_type)):
        warn_once(f"The TypedDict {open_dict.__name__} loses its extra_items when it is read: declare a dict instead.")
    return _checked(decode, payload_type, catches_all=catches_all, fallback=adapter)


def needs_adapter(payload_type: Any) -> bool:
    """Returns whether msgspec does not support a type at all."""
    try:
        _usual_decoder(payload_type, None)
    except TypeError, NameError:
        return True
    return False


def _usual_decoder(payload_type: Any, protocols: Mapping[Any, type] | None) -> Callable[[str], Any]:
    if hasattr(payload_type, "model_validate_json"):
        return functools.partial(_validate_pydantic, payload_type)
    hook = _decodable if protocols is None else functools.partial(_decodable, protocols=protocols)
    try:
        return msgspec.json.Decoder(payload_type, dec_hook=hook).decode
    except TypeError:
        union = members(payload_type)
        if len(union) == 1:
            raise
        decoders = [_checked(_usual_decoder(member, protocols), member) for member in union]
        return functools.partial(_decode_union, decoders)


def _checked(
    decode: Callable[[str], Any], payload_type: Any, *, catches_all: bool = False, fallback: Adapter | None = None
) -> Callable[[str], Any]:
    """Wraps a decoder so that it applies notes, tries `fallback` on invalid text, and raises `PayloadError`."""
    takes_none = accepts_none(payload_type)

    def checked(text: str) -> Any:
        if isinstance(text, SelfDecoding):
            return text.decoded(checked, payload_type)
        try:
            return decode(text)
        except Exception as error:
            # A job that was enqueued without a payload has `{}`.
            if takes_none and text == "{}":
                return None
            is_invalid = isinstance(error, PayloadError | _ModelError | msgspec.DecodeError | RecursionError)
            if is_invalid and fallback is not None and fallback.fills_gap:
                read = functools.partial(_read_adapted, fallback)
                return _checked(read, payload_type, catches_all=catches_all)(text)
            if catches_all or is_invalid:
                raise _decode_error(error) from None
            raise

    return checked


@functools.lru_cache(maxsize=1024)
def class_decoder(cls: type) -> Callable[[str], Any]:
    """Returns the cached decoder of a class. Any exception of the class's own code becomes a `PayloadError`."""
    return decoder(cls, catches_all=True)


def decode_as(annotation: Any, stored: Any) -> Any:
    """Decodes a part of a JSON value. Returns `INVALID` if it does not fit."""
    try:
        return _part_decoder(annotation)(_encode(stored).decode())
    except PayloadError:
        return INVALID


@cached
def _part_decoder(annotation: Any) -> Callable[[str], Any]:
    try:
        return decoder(annotation, catches_all=True, adapter=Adapter(annotation, takes="all"))
    except TypeError, NameError:
        return lambda _: INVALID


def decode_scalar(cls: type, stored: Any) -> Any:
    """Like `decode_as`, and reads a number that pydantic has written as the declared type of its field."""
    if cls in (int, float) and type(stored) in (float, str):
        with suppress(ValueError):
            return cls(stored)
    return decode_as(cls, stored)


def _decode_union(decoders: Sequence[Callable[[str], Any]], text: str) -> Any:
    """Decodes a union whose members have the same JSON type, such as `str | Path` or two dataclasses.

    If several members fit, the unconverted JSON value is preferred, and then the member with exactly the stored fields.
    """
    stored = _decode(text)
    fitting = []
    reasons = []
    for decode in decoders:
        try:
            value = decode(text)
        except PayloadError as error:
            reason = str(error).partition(": ")[2]
            reasons.append(reason.removeprefix("$: ").rstrip("."))
            continue
        if type(value) is type(stored) and value == stored:
            return value
        fitting.append(value)
    if not fitting:
        raise does_not_fit("; or ".join(dict.fromkeys(reasons)), below="")
    if len(fitting) > 1:
        exact = [value for value in fitting if _decode(_encode(value)) == stored]
        fitting = exact or fitting
    if any(value != fitting[0] for value in fitting[1:]):
        names = " and ".join(type(value).__name__ for value in fitting)
        raise does_not_fit(f"It fits {names} equally well, so declare only one or make their fields differ", below="")
    return fitting[0]


def accepts_none(payload_type: Any) -> bool:
    """Returns whether a type explicitly includes None, as `int | None` does."""
    return types.NoneType in alternatives(payload_type)


def _decode_error(error: Exception) -> PayloadError:
    if isinstance(error, RecursionError):
        return PayloadError(f"The payload is nested over {DEPTH_MAX} levels deep.")
    if isinstance(error, PayloadError):
        return error
    if isinstance(error, _ModelError):
        return does_not_fit(str(error), below=error.path)
    if isinstance(error, msgspec.DecodeError):
        inner = error.__cause__
        below = inner.path if isinstance(inner, _ModelError) else ""
        return does_not_fit(str(error), below=below)
    return does_not_fit(f"its own code raised {type(error).__name__}", below="")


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
    if _is_deeper(value, DEPTH_MAX + 1):
        return text
    return value


def _with_digits(token: str) -> float | msgspec.Raw:
    number = float(token)
    if repr(number) == token:
        return number
    return msgspec.Raw(token)


def does_not_fit(reason: str, *, below: str) -> PayloadError:
    """Returns the error for JSON that cannot be decoded. `below` continues the path that the reason ends with."""
    path = "$" + below
    match = re.search(r" - at (?P<in_key>`key` in )?`(?P<path>.+)`$", reason)
    if match:
        path = match["path"] + below
        reason = reason[: match.start()]
        if match["in_key"]:
            reason += " as a key"
    return PayloadError(f"The payload does not fit the task's type: {short_path(path)}: {reason}.", path=path)


class _ModelError(ValueError):
    """A pydantic validation error. `path` leads from the model to the invalid field."""

    def __init__(self, reason: str, *, path: str) -> None:
        super().__init__(reason)
        self.path = path


def _decodable(wanted: Any, value: Any, *, protocols: Mapping[Any, type] | None = None) -> Any:
    """Converts to a type that msgspec does not know. msgspec rejects the result if it is not of that type."""
    if protocols is not None and wanted in protocols:
        return msgspec.convert(value, protocols[wanted])
    if hasattr(wanted, "model_validate_json"):
        return _validate_pydantic(wanted, _encode(value))
    return from_json(wanted, value)


@functools.cache
def reading_by_name(model: Any) -> Mapping[str, bool]:
    """Returns the `by_name` option if pydantic supports it (2.11 and later).

    A model is stored under its field names, but by default it reads only their aliases.
    """
    parameters = signature_of(model.model_validate_json).parameters
    return {"by_name": True} if "by_name" in parameters else {}


def _validate_pydantic(model: Any, text: str | bytes) -> Any:
    try:
        return model.model_validate_json(text, **reading_by_name(model))
    except ValueError as error:
        if not hasattr(error, "errors"):
            raise
        raise _model_error(error) from None


def _read_adapted(adapter: Adapter, text: str) -> Any:
    try:
        return adapter.read(text)
    except ValueError as error:
        if hasattr(error, "errors"):
            raise _model_error(error, skip=1) from None
        raise _ModelError(str(error), path="") from None


def _model_error(error: Any, *, skip: int = 0) -> Exception:
    """Converts a validation error of pydantic, without the first `skip` parts of its location."""
    first = error.errors()[0]
    if first["type"] == "json_invalid" and "recursion limit" in first["msg"]:
        return PayloadError(f"The payload is nested over {_PYDANTIC_DEPTH_MAX} levels deep, the limit of pydantic.")
    path = ""
    for step in first["loc"][skip:]:
        if isinstance(step, int):
            path += f"[{step}]"
        else:
            path += f".{step}"
    return _ModelError(first["msg"], path=path)


def _text_fault(text: str) -> str | None:
    if "\0" in text:
        return "has the character U+0000, which PostgreSQL cannot store"
    try:
        text.encode()
    except UnicodeEncodeError as error:
        return f"has a lone surrogate (U+{ord(text[error.start]):04X}), which is not valid Unicode"
    return None


def _find_fault(root: Any) -> tuple[str, str] | None:
    """Returns the path of the first part of a value that jsonb cannot hold, and the reason."""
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
        value = to_builtin(child)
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
        if isinstance(key, str):
            fault = _text_fault(key)
            if fault is not None:
                return f"has a key that {fault}"
        elif _encode_fault({key: None}) is not None:
            return f"has a key of type {type(key).__name__}, which JSON cannot hold: use strings as keys"
    return None


def _encode_fault(value: Any) -> str | None:
    try:
        _encode(value)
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
    return isinstance(value, Mapping | list | tuple | Set) or fields_of(value) is not None


def fields_of(value: Any) -> dict[str, Any] | None:
    """Returns the fields of a dataclass, Struct, attrs or pydantic instance by name, and None for any other value."""
    cls: Any = type(value)
    names = _field_names(cls)
    if names is None:
        return None
    if hasattr(cls, "__pydantic_fields_set__"):
        stored = vars(value)
        declared = {name: stored[name] for name in names if name in stored}
        return declared | (value.model_extra or {})
    fields = {}
    for name in names:
        field = getattr(value, name, msgspec.UNSET)
        if field is not msgspec.UNSET:
            fields[name] = field
    return fields


@functools.lru_cache(maxsize=1024)
def _field_names(cls: Any) -> Sequence[str] | None:
    if hasattr(cls, "__pydantic_fields_set__"):
        return list(cls.model_fields)
    if dataclasses.is_dataclass(cls):
        return [field.name for field in dataclasses.fields(cls)]
    if issubclass(cls, msgspec.Struct):
        return list(cls.__struct_fields__)
    if hasattr(cls, "__attrs_attrs__"):
        return [field.name for field in cls.__attrs_attrs__]
    return None


def children(value: Any) -> Iterator[tuple[str, Any]]:
    """Yields the direct children of a value, each with its path segment."""
    named = value if isinstance(value, Mapping) else fields_of(value)
    if named is not None:
        return ((key_step(key), child) for key, child in named.items())
    if isinstance(value, list | tuple | Set):
        return ((f"[{index}]", child) for index, child in enumerate(value))
    return iter(())


def key_step(key: Any) -> str:
    """Returns the path segment for a mapping key."""
    return "." + cut_text(str(key), bytes_max=80)
