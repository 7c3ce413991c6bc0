"""Decodes a stored value: its declared type validates the JSON, and the notes then restore what that has lost."""

from collections.abc import Callable, Iterable, Set
from contextlib import suppress
from enum import Enum
from functools import cached_property
from typing import Any

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations, classes, records
from rota.queue.payloads.class_changes import has_new_rules, keeping_generated
from rota.queue.payloads.codec import to_json, to_json_as_input
from rota.queue.payloads.decoders import INVALID, Unfit, converted, decoder_of
from rota.queue.payloads.dict_order import in_order, text_in_order
from rota.queue.payloads.losses import stand_in
from rota.queue.payloads.note import ANY_VALUE, NO_NOTE, Note, checksum_of
from rota.queue.payloads.plans import ANY, Plan, Shape
from rota.queue.payloads.record_reader import RecordReader, mark_unset
from rota.queue.payloads.records import fields_of
from rota.queue.payloads.scalars import ATOMS, STANDARD, are_equal
from rota.queue.payloads.untyped import STANDARD_TYPES, Restorers, as_container, as_scalar, in_zone, named_tuple


def restore(text: str, note: Note, decode: Callable[[str], Any], plan: Plan) -> Any:
    """Decodes JSON text by a plan. Raises the error of `decode` unless the note makes up for it."""
    if note is NO_NOTE:
        return decode(text)
    if plan.keeps_json and not (note.parts or note.each or note.is_new):
        return in_order(decode(text), note)
    if plan.keeps_json:
        snapshot = note.snapshot
        if snapshot and snapshot.text and not snapshot.is_partial and snapshot.source == checksum_of(decode(text)):
            text, note = snapshot.text, snapshot.note
        return _Reader(note, lambda: msgspec.json.decode(text)).untyped.of(note, plan)(decode(text))
    text = text_in_order(text, note)
    try:
        got = decode(text)
    except Exception:
        got = from_notes(text, note, plan)
        if got is INVALID:
            raise
        return got
    if note.snapshot is None and not note.is_final and _is_implied(note, plan):
        return got
    return _restored(text, note, got, plan, lambda: decode(text))


def read_json(text: str, note: Note, *, standard_classes: bool) -> Any:
    """Decodes JSON text without the program's own classes."""

    def find_class(part: Note, _: Plan) -> Any:
        return classes.STANDARD_KINDS.get(part.kind or "") if standard_classes else None

    stored = msgspec.json.decode(text)
    if note is NO_NOTE:
        return stored
    return Restorers(find_class, lambda *_: None, has_stand_ins=standard_classes).of(note, ANY)(stored)


def from_notes(text: str, note: Note, plan: Plan) -> Any:
    """Returns what `restore` would if the validation failed, or `INVALID`."""
    return _restored(text, note, INVALID, plan, lambda: INVALID)


def read_part(note: Note, stored: Any, plan: Plan, *, keep: bool) -> Any:
    """Returns what a reader will make of a part that is being written, or `INVALID`."""
    reader = _Reader(Note(is_new=True), lambda: stored)
    reader.is_unedited = True
    with suppress(PayloadError, ValueError):
        return reader.value(note, stored, INVALID, plan, keep=keep)
    return INVALID


def _restored(text: str, note: Note, got: Any, plan: Plan, validate_again: Callable[[], Any]) -> Any:
    """Applies the sender's note, and then the snapshot of the value that an earlier run has received."""
    sent = msgspec.json.decode(text)
    snapshot = note.snapshot
    # A final value overrides validation, unless validation has not changed it or a class has new rules.
    if note.is_final and (_is_stored_as(got, sent) or has_new_rules(got, note, sent)):
        note = msgspec.structs.replace(note, is_final=False)
    got = _read(note, sent, got, plan)

    if snapshot is None:
        return got
    if snapshot.source != checksum_of(sent):  # The value has been edited since.
        return got
    if snapshot.is_partial and got is INVALID:
        return got
    used = msgspec.json.decode(snapshot.text) if snapshot.text else sent
    if note.checksum is not None and _is_stored_as(got, used):
        return got
    final = snapshot.note
    if has_new_rules(got, final, used):
        again = _read(note, sent, validate_again(), plan)
        if again is INVALID:
            again = got
        final = keeping_generated(final, got, again)
    try:
        return _read(final, used, got, plan, is_snapshot=True)
    except Unfit:
        if not snapshot.is_partial:
            raise
    return got


def _read(note: Note, stored: Any, got: Any, plan: Plan, *, is_snapshot: bool = False) -> Any:
    """Applies one note to a whole value. `got` is the result of its validation, or `INVALID`."""
    reader = _Reader(note, lambda: stored, is_snapshot=is_snapshot)
    # A record decides for itself which fields of a snapshot it keeps.
    may_keep = got is INVALID or (is_snapshot and not plan.record_classes)
    was_valid = may_keep and note.valid_as == records.rules_checksum(plan.source) and reader.is_unedited
    value = reader.value(note, stored, got, plan, keep=was_valid)
    # Otherwise a constraint on a container has failed.
    return value if got is not INVALID or was_valid or reader.has_constructed else INVALID


def _is_stored_as(got: Any, stored: Any) -> bool:
    with suppress(Exception):
        return bool(msgspec.json.decode(to_json_as_input(got)) == stored)
    return False


class _Reader:
    """One walk over a stored value. Each method returns `INVALID` for a part that it cannot restore.

    The methods share these names:

    - `stored` is the JSON form of a part.
    - `got` is what validation has made of the part, or `INVALID`.
    - `plan` is that of its declared type.
    - `keep` is whether the stored value overrides `got`.

    Attributes:
        whole: The note on the whole value.
        is_snapshot: Whether that is the note of a snapshot. `got` then comes from validating its source.
        untyped: Restores the parts that are not declared.
        has_constructed: Whether the notes have restored a part that fails its validation.
        corrections: Counts the fields that validation has changed although they must be kept.
    """

    def __init__(self, whole: Note, get_stored: Callable[[], Any], *, is_snapshot: bool = False) -> None:
        self.whole = whole
        self.is_snapshot = is_snapshot
        self.untyped = Restorers(self._class_of_kind, self._undeclared)
        self.has_constructed = False
        self.corrections = 0
        self._get_stored = get_stored
        self._classes: dict[str, Any] = {}

    @cached_property
    def is_unedited(self) -> bool:
        """Whether the stored value still has its noted checksum."""
        return self.whole.checksum is not None and self.whole.checksum in (ANY_VALUE, checksum_of(self._get_stored()))

    def value(self, note: Note, stored: Any, got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores one part: a record, a container or a scalar."""
        if note.lost:
            self.has_constructed = True
            return stand_in(note.lost)
        if plan.is_any and (keep or got is INVALID or are_equal(got, stored)) and fields_of(got) is None:
            value = self.untyped.of(note, plan)(stored)
            if self.whole.is_new and got is not INVALID and value is not stored:
                self.corrections += 1
            return value
        cls: Any = None
        if note.kind and plan.is_open and stored is not None:
            # A generic record around it may have declared the class.
            is_validated = plan.is_any and classes.kind_of(got.__class__) == note.kind
            cls = type(got) if is_validated else self._class_of_kind(note, plan)
        if cls is None and note.kind in ("bytes", "bytearray") and type(got) is str:
            raise Unfit("Expected `str`, got `bytes`")
        if cls is not None and type(got) is not cls:
            return self._of_kind(cls, note, stored, got, plan, keep=keep)
        # A hook may have copied the JSON form of another part into a field that was sent with its own type.
        keeps_type = keep and note.type in STANDARD_TYPES
        if type(stored) in ATOMS and type(got) is type(stored) and got == stored and not keeps_type:
            return got
        if type(got) in STANDARD and not keep:
            return in_zone(got, note.zone)
        if cls is None:
            cls = classes.record_class(note.type, got.__class__, plan)
        if cls is not None and annotations.is_record(cls) and stored is not None:
            return self._record(cls, note, stored, got, plan, keep=keep)
        return self._as_declared(cls, note, stored, got, plan, keep=keep)

    def _as_declared(self, cls: Any, note: Note, stored: Any, got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores a part whose class follows from its plan. `cls` is the noted class of a scalar, if it is known."""
        if note.bases and stored is not None and not set(map(records.name_of, plan.classes)).isdisjoint(note.bases):
            raise classes.ClassNotFound(note.type or "")
        # A record of a class that this reader lacks, or a dict that was sent for a record, has yet to be validated.
        if note.rules or (keep and type(stored) is dict and _takes_only_records(plan)):
            keep = False
        if got is INVALID and not keep:
            got = converted(plan, stored)
        if note is NO_NOTE and not keep:
            return got
        if fields_of(got) is not None:
            return RecordReader(self, plan.of_class(type(got)), note, stored).read_as_other_class(got)
        if isinstance(stored, dict):
            return self._object(note, stored, got, plan, keep=keep)
        if isinstance(stored, list) and not (cls and issubclass(cls, Enum)):
            return self._array(note, stored, got, plan, keep=keep)
        if keep and stored is None:
            return None
        return in_zone(_scalar(cls, note, stored, got, plan) if keep else got, note.zone)

    def _class_of_kind(self, note: Note, plan: Plan) -> Any:
        """Returns the class of a note's `kind`, or None if the plan converts the part, or it stays JSON."""
        kind = note.kind or ""
        cls = classes.declared_class(kind, plan)
        if cls is not None or not (plan.is_any or note.argument or plan.allows(tuple)):
            return cls
        if kind not in self._classes:
            self._classes[kind] = classes.class_of_note(note)
        cls = self._classes[kind]
        if isinstance(note.argument, str) and " ".join(getattr(cls, "_fields", ())) != note.argument:
            cls = named_tuple(kind, note.argument) if kind not in classes.STANDARD_KINDS else cls
        if cls is None and plan.is_any and (self.whole.is_required or not classes.is_foreign(kind)):
            raise classes.LocalClass(kind) if classes.is_local(note) else classes.ClassNotFound(kind)
        return cls if cls is not None and plan.allows(cls) else None

    def _of_kind(self, cls: Any, note: Note, stored: Any, got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores a part of which validation has made another member of a union, or none."""
        member = plan.of_class(cls)
        if member.shape is Shape.RECORD:
            value = self._record(cls, note, stored, got, plan, keep=keep)
        elif member.shape is Shape.SCALAR:
            value = as_scalar(member, note, stored)
            value = value if type(value) is cls else INVALID
        elif isinstance(stored, list if member.shape is Shape.ARRAY else dict):
            restore_parts: Any = self._array if member.shape is Shape.ARRAY else self._object
            is_same_shape = plan.of(type(got)).shape is member.shape
            parts = restore_parts(note, stored, got if is_same_shape else INVALID, plan, keep=keep)
            value = INVALID if parts is INVALID else as_container(cls, note, parts)
        else:
            return got
        if value is INVALID:
            return got
        self.corrections += 1
        if got is INVALID and converted(plan.of(plan.bare), stored) is INVALID:
            self.has_constructed = True
        return value

    def _record(self, cls: type, note: Note, json: Any, got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores a record of the class that its note has chosen."""
        member = plan.of_class(cls)
        record = RecordReader(self, member, note, json).read(got, keep=keep or self.whole.is_final)
        if note.bases and record is not INVALID and type(record) is not cls:
            raise Unfit(f"It has a {cls.__name__} that its class refuses")
        if got is INVALID and record is not INVALID and member is not plan and not self.has_constructed:
            # Without the note, the JSON may fit several members of a union, or not fit the base class.
            self.has_constructed = converted(plan.of(plan.bare), json) is INVALID
        return record

    def _undeclared(self, cls: Any, note: Note, json: Any) -> Any:
        """Restores a record that no annotation declares, as it was sent."""
        if not records.is_pydantic(cls):
            return RecordReader(self, ANY.of(cls), note, json).read_unchecked()
        json = in_order(json, note)
        record = RecordReader(self, ANY.of(cls), note, json).read(INVALID, keep=not note.is_merged)
        # The decoder raises the reason.
        return decoder_of(ANY.of(cls))(to_json(json)) if record is INVALID else record

    def _array(self, note: Note, stored: list[Any], got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores a list, tuple, deque or set."""
        # Whether the validated items can be paired with the stored ones by position.
        is_aligned = False
        cls: Any = type(got)
        if not isinstance(got, records.ARRAYS):
            cls = _class_instead_of(got, list, plan, keep=keep)
            if cls is None:
                return got
        elif not isinstance(got, Set):
            is_aligned = len(got) == len(stored)
            if not is_aligned and not keep:
                return got

        may_need_corrections = keep or self.whole.is_final or note.parts or note.argument or plan.has_fields
        common = note.part(0)
        if is_aligned and not may_need_corrections and _is_implied(common, plan.item(), but_unset=True):
            for record, json in zip(got, stored, strict=True) if common.unset else ():
                mark_unset(record, common, records.as_object(type(record), json))
            return got

        validated = list(got) if is_aligned else [INVALID] * len(stored)
        items = []
        for index, item in enumerate(validated):
            items.append(self.value(note.part(index), stored[index], item, plan.item(index), keep=keep))
        if _any_invalid(items):
            return got
        if is_aligned and not note.argument and all(item is old for item, old in zip(items, validated, strict=True)):
            return got
        return as_container(cls, note, items)

    def _object(self, note: Note, stored: dict[str, Any], got: Any, plan: Plan, *, keep: bool) -> Any:
        """Restores a mapping, from the validated one if there is one."""
        is_validated = isinstance(got, dict | frozendict)
        cls = type(got) if is_validated else _class_instead_of(got, dict, plan, keep=keep)
        if cls is None:
            return got
        entries = self._entries(note, stored, got if is_validated else None, plan, keep=keep)
        if entries is None:
            return got if is_validated else INVALID
        if not isinstance(got, dict) or note.argument or hasattr(cls, "__dataclass_fields__"):
            return as_container(cls, note, entries)
        mapping = got.copy()  # This keeps the factory of a defaultdict.
        if keep or note.keys:
            mapping.clear()
        # Not `update`, with which a Counter would add.
        for key, value in entries.items():
            mapping[key] = value
        return mapping

    def _entries(
        self, note: Note, stored: dict[str, Any], got: Any, plan: Plan, *, keep: bool
    ) -> dict[Any, Any] | None:
        """Returns the restored entries of a mapping, or None if a key or a value is invalid."""
        keys: Any
        if got is not None and got.keys() == stored.keys():
            keys = list(map({key: key for key in got}.get, stored))  # The member of a StrEnum equals its string.
        else:
            # Convert the keys alone.
            keys = converted(plan.of(dict.__class_getitem__((plan.keys.source, None))), dict.fromkeys(stored))
            if keys is INVALID and note.keys:
                keys = stored
            if keys is INVALID or len(keys) != len(stored):
                return None
        entries = {}
        for key, (name, item) in zip(keys, stored.items(), strict=True):
            own_key = key if note.keys is None else self.untyped.key(note.keys.part(name), name, plan.keys, key)
            # Not `got[key]`, with which a subclass may convert the value.
            validated = INVALID if got is None else got.get(own_key, got.get(key, INVALID))
            if validated is not INVALID or got is None or keep:
                entries[own_key] = self.value(note.part(name), item, validated, plan.entry(name), keep=keep)
        if _any_invalid(entries.values()):
            return None
        return entries


def _class_instead_of(got: Any, json_class: type, plan: Plan, *, keep: bool) -> Any:
    """Returns the class for a stored container of which validation has made no container, or None if `got` stays."""
    if got is not INVALID and not (keep and got is None):
        return None
    shape = Shape.ARRAY if json_class is list else Shape.MAPPING
    if json_class in plan.classes:
        return json_class
    for cls, member in plan.classes.items():
        if member.shape is shape:
            return json_class if cls.__module__ == "collections.abc" else cls
    return json_class if keep or plan.is_any else None


def _takes_only_records(plan: Plan) -> bool:
    """Returns whether a JSON object can only stand for a record."""
    shapes = {member.shape for member in plan.members}
    return Shape.RECORD in shapes and shapes.isdisjoint((Shape.ANY, Shape.MAPPING))


def _is_implied(note: Note, plan: Plan, *, but_unset: bool = False) -> bool:
    """Returns whether a note says nothing that validation by a plan does not restore, except the order of keys."""
    if note is NO_NOTE:
        return True
    if note.changed or note.zone or note.lost or note.keys or note.argument or (note.unset and not but_unset):
        return False
    if plan.is_open or len(plan.classes) != 1 or note.kind in ("bytes", "bytearray"):
        return False
    ((cls, member),) = plan.classes.items()
    if member.shape is Shape.RECORD and (note.type != records.name_of(cls) or records.allows_extras(cls)):
        return False
    if note.each is not None and (member.has_fields or not _is_implied(note.each, member.items)):
        return False
    return all(_is_implied(part, member.entry(key)) for key, part in note.parts.items())


def _scalar(cls: type | None, note: Note, stored: Any, got: Any, plan: Plan) -> Any:
    """Returns a stored scalar in its noted type, unless its annotation has converted it to another."""
    if cls is None:
        cls = STANDARD_TYPES.get(note.type or "")
        if cls is None and note.type is not None:
            # The noted class is neither declared nor standard, so the annotation decides.
            return converted(plan, stored) if got is INVALID else got
    value = stored if cls is None else as_scalar(ANY.of(cls), note, stored)
    if got is not INVALID and type(value) is not type(got) and not plan.allows(type(value)):
        cls = type(got)
        value = as_scalar(ANY.of(cls), note, stored)
    is_unreadable = cls is not None and not isinstance(value, cls)
    return got if is_unreadable or (type(value) is type(got) and are_equal(value, got)) else value


def _any_invalid(values: Iterable[Any]) -> bool:
    return any(value is INVALID for value in values)
