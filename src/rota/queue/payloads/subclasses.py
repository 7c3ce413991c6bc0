"""Restores the subclass of a declared class from the stored fields of a result or a signal that has no notes."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import records
from rota.queue.payloads.classes import descendants
from rota.queue.payloads.codec import encode, key_step, to_json
from rota.queue.payloads.decoders import INVALID, converted
from rota.queue.payloads.plans import Plan


def with_subclasses(decode: Callable[[str], Any], plan: Plan) -> Callable[[str], Any]:
    """Extends the decoder of a plan. If several subclasses have the stored fields, it keeps the base class."""

    def as_subclass(got: Any, stored: Any, _path: str) -> Any:
        return _as_subclass(got, stored, plan)

    def restoring(text: str) -> Any:
        got = decode(text)
        if not has_subclasses(plan):
            return got
        with suppress(TypeError, ValueError):
            if to_json(got) == text.encode():
                return got
        return rebuilt(got, msgspec.json.decode(text), as_subclass, skips_json=True)

    return restoring if plan.record_classes else decode


def has_subclasses(plan: Plan) -> bool:
    """Returns whether this process has a subclass of a record in a plan."""
    return any(map(type.__subclasses__, plan.record_classes))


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
        for name, value in (records.fields_of(got) or {}).items():
            restored = visit(value, stored.get(name), f"{path}.{name}")
            if restored is not value:
                records.assign(got, name, restored)
        return got

    return visit(root, json, "$")


def _as_subclass(got: Any, stored: Any, plan: Plan) -> Any:
    """Returns a record as the one subclass that has exactly the stored fields, and anything else unchanged."""
    if not isinstance(stored, dict):
        return got
    fields = records.fields_of(got)
    if fields is None or stored.keys() <= fields.keys():
        return got
    if not type(got).__subclasses__() or stored.keys() <= _stored_names(got):
        return got
    # By name, because `slots=True` replaces a class, and the original remains a subclass until it is collected.
    fitting = {}
    for cls in descendants(type(got)):
        value = converted(plan.of(cls), stored)
        with suppress(PayloadError):
            if value is not INVALID and stored.keys() in (_stored_names(value), _stored_names(value, as_input=True)):
                fitting[cls.__module__, cls.__qualname__] = value
    # A subclass that adds no field arrives as its base class.
    found = []
    for value in fitting.values():
        has_fitting_base = any(other is not value and isinstance(value, type(other)) for other in fitting.values())
        if not has_fitting_base:
            found.append(value)
    return found[0] if len(found) == 1 else got


def _stored_names(record: Any, *, as_input: bool = False) -> set[str]:
    stored = msgspec.json.decode(encode(record, as_input=as_input))
    if not isinstance(stored, dict):
        return set()
    return set(stored)
