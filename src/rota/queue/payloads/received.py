"""Recognizes the records that the running job has received, so that it can pass them on.

A `FutureDatetime` passes, and a validator may look up data that changes. Neither counts against a field that the job
has received and left as it was.
"""

from collections import defaultdict
from itertools import count, product
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

import msgspec

from rota.errors import PayloadError
from rota.queue.outcomes import CONTEXT
from rota.queue.payloads import records
from rota.queue.payloads.codec import encode
from rota.queue.payloads.note import NO_NOTE, Note, checksum_of

_Field = tuple[str, str, int]
"""The name of a class, the key of one of its fields, and the checksum of a value."""


class Received:
    """The records in some received values. Most runs never ask for them, so they are indexed on demand."""

    def __init__(self) -> None:
        self._values: list[tuple[str, Note]] = []
        self._records_with: defaultdict[_Field, set[int]] = defaultdict(set)
        self._numbers = count()
        self._indexed = 0

    def add(self, text: str, note: Note) -> None:
        """Adds a value that the job has decoded."""
        if note.snapshot is not None:
            self._values.append((note.snapshot.text or str(text), note.snapshot.note))
        elif note.checksum is not None:
            self._values.append((str(text), note))

    def records_with(self, field: _Field) -> set[int]:
        """Returns a number for each record that has this field."""
        # Two threads may index the same value, which changes no answer.
        while True:
            position = self._indexed
            if position >= len(self._values):
                return self._records_with.get(field, set())
            text, note = self._values[position]
            self._index(msgspec.json.decode(text), note)
            self._indexed = position + 1

    def _index(self, stored: Any, note: Note) -> None:
        if "root" in note.rules and not (isinstance(stored, dict) and "root" in stored):
            stored = {"root": stored}
        if note is NO_NOTE or not isinstance(stored, dict | list):
            return
        number = next(self._numbers)
        entries = stored.items() if isinstance(stored, dict) else enumerate(stored)
        for key, item in entries:
            if note.type and note.rules:
                self._records_with[note.type, str(key), checksum_of(item)].add(number)
            self._index(item, note.part(key))


class Match(NamedTuple):
    """What a record shares with those of its class that the job has received.

    Attributes:
        fields: The fields whose value one of them has.
        is_whole: Whether one of them has all these values.
    """

    fields: frozenset[str] = frozenset()
    is_whole: bool = False


_OF_STEPS: Final[WeakKeyDictionary[object, Received]] = WeakKeyDictionary()


def from_steps() -> Received:
    """Returns what the step calls of the running job have returned in this run. It is empty outside a job."""
    context = CONTEXT.get()
    if context is None:
        return Received()
    run = context._host.steps
    if run is None:
        return Received()
    known = _OF_STEPS.get(run)
    if known is not None:
        return known
    return _OF_STEPS.setdefault(run, Received())


def match(record: Any) -> Match:
    """Compares a record with those in the running job's payload, step results, signals, messages and joins."""
    context = CONTEXT.get()
    if context is None:
        return Match()
    sources = [from_steps()]
    payload = context._host.payload_text
    if payload is not None:
        sources.append(payload.received)
    # The result of a step is stored with its aliases and computed fields, if its class can read them.
    forms = [_stored_fields(record, as_input=True), _stored_fields(record, as_input=False)]
    shared: set[str] = set()
    is_whole = False
    for source, fields in product(sources, filter(None, forms)):
        found = {name: source.records_with(field) for name, field in fields.items()}
        shared.update(name for name, numbers in found.items() if numbers)
        smallest_first = sorted(found.values(), key=len)
        if not is_whole and set.intersection(*smallest_first):
            is_whole = True
    return Match(frozenset(shared), is_whole)


def _stored_fields(record: Any, *, as_input: bool) -> dict[str, _Field]:
    cls = record.__class__
    try:
        stored = records.as_object(cls, msgspec.json.decode(encode(record, as_input=as_input)))
    except PayloadError:
        return {}
    fields = {}
    for name in records.fields_of(record) or ():
        key = records.key_of(cls, name, stored)
        if key is not None:
            fields[name] = (records.name_of(cls), key, checksum_of(stored[key]))
    return fields
