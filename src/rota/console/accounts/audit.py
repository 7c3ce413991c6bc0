"""The entries of the audit log, and the cleaning of their details."""

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from rota.console.accounts.records import Account
from rota.console.audit_details import PRIVATE_WORDS
from rota.formats.text import visible

OK: Final = "ok"
"""The outcome of an action that succeeded."""
HIDDEN: Final = "(hidden)"
DEPLOYMENT: Final = "(deployment)"
"""The actor that a tenant sees for a change by an admin of the deployment, or by the command."""
TEXT_LENGTH_MAX: Final = 500
REFUSALS_RECORDED: Final = 10
"""How many of the logins that one lockout refuses are all recorded."""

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


@dataclass(frozen=True, slots=True)
class TenantEntry:
    """What a tenant's log gets when the deployment changes one of the tenant's accounts."""

    tenant: str
    action: str
    details: dict[str, Any]


def entries_about(account: Account, action: str, **details: Any) -> list[TenantEntry]:
    """Returns the entry of an action on an account, or none if the account has no tenant."""
    return [] if account.tenant is None else [TenantEntry(account.tenant, action, {"name": account.name, **details})]


def entries_of_change(before: Account | None, after: Account | None) -> list[TenantEntry]:
    """Returns the entries for an account that is added, changed or removed.

    To its tenants, an account that moves is removed and added, so that neither learns the other's name.
    """
    if before and after and before.tenant == after.tenant:
        return entries_about(after, "change_account", **_access(after))
    removed = entries_about(before, "remove_account") if before else []
    added = entries_about(after, "add_account", **_access(after)) if after else []
    return removed + added


def is_refusal_recorded(number: int) -> bool:
    """Returns whether a lockout's nth refusal is recorded: the first few are, then the 100th, the 1,000th and so on."""
    return number <= REFUSALS_RECORDED or str(number).rstrip("0") == "1"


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


def _access(account: Account) -> dict[str, Any]:
    return {field: getattr(account, field) for field in ("role", "payloads", "sso", "sso_subject")}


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
