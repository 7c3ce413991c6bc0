"""Selects the parameters of an action that the audit log stores."""

from collections.abc import Collection
from typing import Any, Final

import msgspec

from rota.console import stale_forms
from rota.console.parameters import Params

PRIVATE_WORDS: Final = frozenset({"password", "secret", "token", "payload", "data", "metadata", "body", "headers"})
"""A parameter with one of these words in its name is hidden, because admins without the payload right read the log."""
ITEMS_MAX: Final = 100
TEXT_CHARS_MAX: Final = 500


def details_of(params: Params, *, private: Collection[str] = ()) -> dict[str, Any]:
    """Returns the parameters that are set, as bounded JSON values. Private ones are replaced by `(hidden)`."""
    details: dict[str, Any] = {}
    for name, value in msgspec.structs.asdict(params).items():
        if name == stale_forms.FIELD:
            continue
        if value is None or value is msgspec.UNSET or (isinstance(value, list | tuple | str) and not value):
            continue
        if name in private or isinstance(value, msgspec.Raw) or PRIVATE_WORDS & set(name.split("_")):
            details[name] = "(hidden)"
        elif isinstance(value, Params):
            details[name] = details_of(value, private=private)
        else:
            details[name] = _bounded(msgspec.to_builtins(value))
    return details


def _bounded(value: Any) -> Any:
    if isinstance(value, list | tuple):
        more = [f"and {len(value) - ITEMS_MAX} more"] if len(value) > ITEMS_MAX else []
        return [*map(_bounded, value[:ITEMS_MAX]), *more]
    return value[:TEXT_CHARS_MAX] if isinstance(value, str) else value
