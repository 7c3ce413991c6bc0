"""Describes the settings that all workers of a database should share, so that `rota doctor` can compare them."""

import hashlib
from collections.abc import Mapping
from dataclasses import fields
from typing import Final

from rota.formats.redaction import redact
from rota.settings.fields import LIMIT_TABLES, PER_SERVER, Settings, limit_variable

SECRET_DIGITS: Final = 4
"""The hexadecimal digits of a secret's hash: enough to tell two secrets apart, and too few to confirm a guess."""


def shared_values(settings: Settings) -> dict[str, str]:
    """Returns the shared settings that are not at their default, as text without secrets.

    Each entry of a table is a setting of its own. Leaving out the defaults keeps a release with more settings
    comparable.
    """
    found: dict[str, str] = {}
    for setting in fields(Settings):
        name, value, secret = setting.name, getattr(settings, setting.name), not setting.repr
        if name in PER_SERVER:
            continue
        if name in LIMIT_TABLES:
            found |= _limits_by_variable(value, table=name)
        elif isinstance(value, Mapping):
            found |= {f"{name}.{key}": _text(entry, secret=secret) for key, entry in value.items()}
        elif value != setting.default:
            found[name] = _text(value, secret=secret)
    return found


def _limits_by_variable(limits: Mapping[str, int], *, table: str) -> dict[str, str]:
    """A limit is stored under its kind's name or under its variable's, which takes precedence."""
    variables = {key: str(limit) for key, limit in limits.items() if key.startswith(LIMIT_TABLES[table])}
    kinds = {limit_variable(key, table=table): str(limit) for key, limit in limits.items() if key not in variables}
    return kinds | variables


def _text(value: object, *, secret: bool) -> str:
    if secret:
        return f"secret #{hashlib.sha256(repr(value).encode()).hexdigest()[:SECRET_DIGITS]}"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, float):
        return str(value).removesuffix(".0")
    # PostgreSQL rejects the lone surrogates by which Python represents invalid bytes in a variable.
    text = ",".join(map(str, value)) if isinstance(value, tuple | list) else str(value)
    return redact(text.encode(errors="replace").decode())
