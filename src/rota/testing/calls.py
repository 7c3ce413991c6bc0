"""Compares the whole payload of a job with that of an assertion, by the rules of a filter."""

import json
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

from rota.queue.monitor.fields import MISSING, FieldTest, value_at
from rota.queue.monitor.search import Path, PayloadMatch
from rota.queue.payloads.comparison import parse_json
from rota.queue.payloads.signatures import Signature


def is_same_call(stored: Any, expected: Any, signature: Signature) -> bool:
    """Returns whether two payloads give a task equal arguments. `expected` may have `Decimal` among its JSON values."""
    if not isinstance(stored, dict) or not isinstance(expected, dict):
        return False
    first, second = _by_name(stored, signature), _by_name(expected, signature)
    if signature.only is not None and second and signature.only not in second:
        second = {signature.only: second}
    named = Signature(signature.root)
    return _covers(first, second, named) and _covers(second, first, named)


def _by_name(payload: dict[str, Any], signature: Signature) -> dict[str, Any]:
    """Returns the arguments of a Django or Celery task as Rota's own tasks store them."""
    if signature.layout == "rota" or not payload.keys() & {"args", "kwargs"}:
        return payload
    arguments = payload.get("args", [])
    names = [*signature.positions, *map(str, range(len(arguments)))]
    return {**dict(zip(names, arguments, strict=False)), **payload.get("kwargs", {})}


def _covers(document: dict[str, Any], other: dict[str, Any], signature: Signature) -> bool:
    """Returns whether a payload has every value of another one, if only as a default."""
    stored = parse_json(json.dumps(document, default=lambda number: {"__type__": "decimal", "__value__": str(number)}))
    for path, value in _leaves(other, ()):
        test = FieldTest(_match(path, value), signature)
        found = next((one for place in test.places if (one := value_at(document, place)) is not MISSING), MISSING)
        # A filter takes 7 for "7", as in a URL. An assertion does not.
        is_converted = found is not MISSING and isinstance(found, str | Decimal) != isinstance(value, str | Decimal)
        if is_converted and not test.field.is_decimal:
            return False
        if test.check(lambda place: value_at(stored, place)) is not True:
            return False
    return True


def _match(path: Path, value: Any) -> PayloadMatch:
    if isinstance(value, str):
        return PayloadMatch(path, value, passed_as="text")
    if isinstance(value, Decimal):
        return PayloadMatch(path, str(value), passed_as="number")
    return PayloadMatch(path, json.dumps(value))


def _leaves(value: Any, path: Path) -> Iterator[tuple[Path, Any]]:
    parts = {str(index): item for index, item in enumerate(value)} if isinstance(value, list) else value
    if isinstance(parts, dict) and (parts or not path):
        for key, part in parts.items():
            yield from _leaves(part, (*path, key))
    else:
        yield path, value
