"""The entries of the audit log, and the cleaning of their details."""

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from rota.console.audit_details import PRIVATE_WORDS
from rota.formats.text import visible

OK: Final = "ok"
"""The outcome of an action that succeeded."""
HIDDEN: Final = "(hidden)"
TEXT_LENGTH_MAX: Final = 500

_URL: Final = re.compile(r"\b(https?://)(?:[^/?#\s]*@)?([^/?#\s]*)(\S*)", flags=re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Entry:
    """One action in the audit log. `token` names the API token that the actor used, if any."""

    id: int
    at: datetime
    actor: str
    token: str | None
    tenant: str | None
    action: str
    outcome: str
    address: str | None
    details: dict[str, Any]


@dataclass(frozen=True, slots=True)
class AuditPage:
    """Entries of the audit log, newest first. Pass `next` as `before` for older ones; it is null at the end."""

    entries: list[Entry]
    next: int | None


def storable(text: str) -> str:
    """Returns text cut to `TEXT_LENGTH_MAX`, with the characters escaped that PostgreSQL or a terminal cannot take."""
    return visible(text[:TEXT_LENGTH_MAX]) + ("…" if len(text) > TEXT_LENGTH_MAX else "")


def clean_details(details: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the details of an action as JSON that PostgreSQL can store, without secrets, payloads and nulls."""
    return {
        storable(str(key)): HIDDEN if PRIVATE_WORDS & set(str(key).lower().split("_")) else _clean(value)
        for key, value in details.items()
        if value is not None
    }


def describe_details(details: Mapping[str, Any]) -> str:
    """Returns cleaned details as one line, such as `name: alice, role: admin`."""
    return ", ".join(f"{key}: {_describe(value)}" for key, value in details.items())


def _clean(value: Any) -> Any:
    match value:
        case None | bool() | int():
            return value
        case float() if math.isfinite(value):
            return value
        case Mapping():
            return clean_details(value)
        case list() | tuple() | set() | frozenset():
            return [_clean(item) for item in value]
        case _:
            # The path or the query of a webhook's URL is often its credential.
            return storable(_URL.sub(_origin, str(value)[: 4 * TEXT_LENGTH_MAX]))


def _origin(url: re.Match[str]) -> str:
    return url[1] + url[2] + ("/…" if url[3].strip("/") else "")


def _describe(value: Any) -> str:
    match value:
        case bool():
            return "yes" if value else "no"
        case Mapping():
            return f"({describe_details(value)})"
        case list():
            return " ".join(map(_describe, value))
        case _:
            return str(value)
