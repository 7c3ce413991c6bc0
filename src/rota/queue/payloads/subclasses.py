"""Restores the subclass of a declared class from the stored fields of a result or a signal that has no notes."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations
from rota.queue.payloads.changes import warn_once
from rota.queue.payloads.codec import SelfDecoding, class_decoder, encode, fields_of, key_step
from rota.queue.payloads.note import NO_NOTE


def with_subclasses(decode: Callable[[str], Any], annotation: Any) -> Callable[[str], Any]:
    """Extends the decoder of an annotation. If several subclasses have the stored fields, it keeps the base class."""
    records = [cls for cls in annotations.classes_in(annotation) if annotations.is_record(cls)]

    def restoring(text: str, *, warns: bool = True) -> Any:
        if isinstance(text, SelfDecoding):
            # Notes name the class, which overrides this guess.
            return text.decoded(partial(restoring, warns=text.note is NO_NOTE), annotation)
        got = decode(text)
        if not any(map(type.__subclasses__, records)):
            return got
        return rebuilt(got, msgspec.json.decode(text), partial(_as_subclass, warns=warns), skips_json=True)

    if not records:
        return decode
    return restoring


def rebuilt(root: Any, json: Any, change: Callable[[Any, Any, str], Any], *, skips_json: bool = False) -> Any:
    """Replaces each part of a decoded value by `change(part, its JSON value, its path)`, the outermost first.

    With `skips_json`, it leaves out the parts that consist only of JSON values.
    """

    def visit(got: Any, stored: Any, path: str) -> Any:
        if skips_json and type(got) is type(stored) and got == stored:
            return got
        got = change(got, stored, path)
        if type(got) in (list, tuple) and isinstance(stored, list) and len(got) == len(stored):
            return type(got)(visit(item, stored[index], f"{path}[{index}]") for index, item in enumerate(got))
        if not isinstance(stored, dict):
            return got
        if type(got) is dict:
            return {key: visit(item, stored.get(str(key)), path + key_step(key)) for key, item in got.items()}
        assign: Any = msgspec.structs.force_setattr if isinstance(got, msgspec.Struct) else object.__setattr__
        for name, value in (fields_of(got) or {}).items():
            restored = visit(value, stored.get(name), f"{path}.{name}")
            if restored is not value:
                assign(got, name, restored)
        return got

    return visit(root, json, "$")


def _as_subclass(got: Any, stored: Any, _path: str, *, warns: bool) -> Any:
    """Returns a record as the one subclass that has exactly the stored fields, and anything else unchanged."""
    if not isinstance(stored, dict):
        return got
    fields = fields_of(got)
    if fields is None or stored.keys() <= fields.keys():
        return got
    if not type(got).__subclasses__() or stored.keys() <= _stored_names(got):
        return got
    # By name, because `slots=True` replaces a class, and the original remains a subclass until it is collected.
    fitting = {}
    for cls in descendants(type(got)):
        with suppress(PayloadError, TypeError, NameError):
            value = class_decoder(cls)(encode(stored))
            if stored.keys() in (_stored_names(value), _stored_names(value, as_input=True)):
                fitting[cls.__module__, cls.__qualname__] = value
    # A subclass that adds no field arrives as its base class.
    found = []
    for value in fitting.values():
        has_fitting_base = any(other is not value and isinstance(value, type(other)) for other in fitting.values())
        if not has_fitting_base:
            found.append(value)
    if len(found) == 1:
        return found[0]
    if len(found) > 1 and warns:
        names = " and ".join(type(one).__name__ for one in found)
        warn_once(
            f"A stored {type(got).__name__} fits {names} equally well, so it may arrive without their fields: "
            "declare only one, or make their fields differ."
        )
    return got


def _stored_names(record: Any, *, as_input: bool = False) -> set[str]:
    stored = msgspec.json.decode(encode(record, as_input=as_input))
    if not isinstance(stored, dict):
        return set()
    return set(stored)


def descendants(cls: type[object]) -> Iterator[type]:
    """Yields the imported subclasses of a class, at all levels."""
    for subclass in cls.__subclasses__():
        yield subclass
        yield from descendants(subclass)
