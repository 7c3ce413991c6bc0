"""Finds the texts of jobs in the result of an operation or the values of a page, so that one place masks them all.

A text belongs to the job that its record names, or else to that of the record around it. JSON values are not among the
texts: `JobInspector` masks those.
"""

import copy
import dataclasses
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple
from uuid import UUID

from msgspec import Struct, structs

from rota.queue.monitor.advice import Advice

TEXT_FIELDS: Final = frozenset({
    "error", "last_error", "traceback", "reason", "response", "progress_text",
    "key", "dedupe_key", "order_key", "limit_key", "key_limit", "waiting_for_key", "options",
    "note", "notes", "message", "warnings", "headline", "words", "details", "opens", "advice",
})  # fmt: skip
"""The fields that may quote a job's data. Every string in them is a text, except in a further record."""
_JOB_FIELDS: Final = ("job_id", "first_id", "id")


class Owner(NamedTuple):
    """The job or the webhook delivery to which a text belongs."""

    id: UUID
    is_delivery: bool = False


type Rewrite = Callable[[Owner, str], str]


def owners_in(value: object, owner: Owner | None) -> set[Owner]:
    """Returns the owners of all texts in a value."""
    found = set()

    def note(one: Owner, text: str) -> str:
        found.add(one)
        return text

    rewritten(value, owner, note)
    return found


def rewritten(value: Any, owner: Owner | None, rewrite: Rewrite, *, is_text: bool = False) -> Any:
    """Returns a value with its texts rewritten. It copies what it changes, because a cache may share the value."""
    if isinstance(value, str):
        return _text(value, owner, rewrite) if is_text and owner and value else value
    if type(value) in (list, tuple):
        items = [rewritten(item, owner, rewrite, is_text=is_text) for item in value]
        return value if all(new is old for new, old in zip(items, value, strict=True)) else type(value)(items)
    if type(value) is dict:
        changes = _changes(value.items(), owner, rewrite)
        return value | changes if changes else value
    if isinstance(value, Struct):
        changes = _changes(structs.asdict(value).items(), _owner_of(value) or owner, rewrite)
    elif dataclasses.is_dataclass(value) and not isinstance(value, type):
        fields = [(field.name, getattr(value, field.name)) for field in dataclasses.fields(value)]
        changes = _changes(fields, _owner_of(value) or owner, rewrite)
    else:
        return value
    return copy.replace(value, **changes) if changes else value


def _changes(fields: Iterable[tuple[Any, Any]], owner: Owner | None, rewrite: Rewrite) -> dict[Any, Any]:
    results = ((name, old, rewritten(old, owner, rewrite, is_text=name in TEXT_FIELDS)) for name, old in fields)
    return {name: new for name, old, new in results if new is not old}


def _text(text: str, owner: Owner, rewrite: Rewrite) -> str:
    if isinstance(text, Advice):
        # The link to a key's page has the key.
        remedies = [one for one in text.remedies if rewritten(one.values, owner, rewrite) == one.values]
        return Advice(rewrite(owner, text), *remedies, note=rewrite(owner, text.note))
    if type(text) is not str:  # The member of an enum.
        return text
    new = rewrite(owner, text)
    return text if new == text else new


def _owner_of(record: object) -> Owner | None:
    if isinstance(delivery_id := getattr(record, "delivery_id", None), UUID):
        return Owner(delivery_id, is_delivery=True)
    ids = (getattr(record, name, None) for name in _JOB_FIELDS)
    return next((Owner(one) for one in ids if isinstance(one, UUID)), None)
