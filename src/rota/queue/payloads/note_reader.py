"""Decodes a stored value as its notes describe it.

The value is validated as usual, and the notes then undo what JSON and that validation have changed. If the validation
fails, a record that the same rules have accepted before is built without it. Notes choose only among the classes that
the reader has declared, and their imported subclasses.
"""

import inspect
import typing
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any, Final
from uuid import UUID

import msgspec

from rota.queue.payloads import annotations, records
from rota.queue.payloads.adapters import parts_of
from rota.queue.payloads.codec import INVALID, decode_as, decode_scalar, does_not_fit, fields_of
from rota.queue.payloads.dict_order import in_order, text_in_order
from rota.queue.payloads.note import ANY_VALUE, NO_NOTE, Note, checksum_of
from rota.queue.payloads.scalars import ATOMS, are_equal
from rota.queue.payloads.subclasses import descendants

_STANDARD: Final = (int, float, bytes, Decimal, UUID, date, datetime, time, timedelta, type(Path()))
"""The classes that a constrained type, such as `FutureDatetime`, may stand for."""
_JSON: Final = ATOMS | {Any, dict, list}


def restore(text: str, note: Note, decode: Callable[[str], Any], annotation: Any) -> Any:
    """Decodes JSON text as `annotation`. Raises the error of `decode` unless the note makes up for it."""
    if note is NO_NOTE:
        return decode(text)
    if _takes_json(annotation):
        return in_order(decode(text), note)
    text = text_in_order(text, note)
    try:
        got = decode(text)
    except Exception:
        if (got := from_notes(text, note, annotation)) is INVALID:
            raise
        return got
    return _restored(text, note, got, annotation)


@annotations.cached
def _takes_json(annotation: Any) -> bool:
    return (
        annotations.classes_in(annotation) <= _JSON
        and not _converts_keys(annotation)
        and not records.runs_code(annotation)
    )


def _converts_keys(annotation: Any) -> bool:
    return any(typing.get_origin(one) is dict and typing.get_args(one)[:1] != (str,) for one in parts_of(annotation))


def from_notes(text: str, note: Note, annotation: Any) -> Any:
    """Returns what `restore` would if the validation failed, or `INVALID`."""
    return _restored(text, note, INVALID, annotation)


def _restored(text: str, note: Note, got: Any, annotation: Any) -> Any:
    stored = msgspec.json.decode(text)
    snapshot = note.snapshot
    if snapshot and snapshot.source == checksum_of(stored) and not (snapshot.is_partial and got is INVALID):
        note, stored = snapshot.note, stored if snapshot.text is None else msgspec.json.decode(snapshot.text)
    reader = _Reader(note, may_construct=note.checksum is not None and note.checksum == checksum_of(stored))
    was_valid = got is INVALID and reader.may_construct and note.valid_as == records.rules_checksum(annotation)
    value = reader.value(note, stored, got, [annotation], keep=was_valid)
    if got is not INVALID or was_valid or reader.has_constructed:
        return value
    # The note may have chosen among the members of a union. Otherwise a constraint on a container has failed.
    return value if note.type and type(value) in annotations.members(annotation) else INVALID


class _Reader:
    """One walk over a stored value. Each method returns `INVALID` for a part that it cannot restore."""

    def __init__(self, whole: Note, *, may_construct: bool) -> None:
        self.whole = whole
        self.may_construct = may_construct
        self.has_constructed = False

    def value(self, note: Note, stored: Any, got: Any, declared: Sequence[Any], *, keep: bool) -> Any:
        """Restores one part.

        Args:
            got: What validation has made of it, or `INVALID`.
            declared: Its annotations.
            keep: Whether the stored value overrides `got`.
        """
        if type(stored) in ATOMS and type(got) is type(stored) and got == stored:
            return got
        if (cls := _find_class(note.type, type(got), tuple(declared))) is not None and annotations.is_record(cls):
            return self._record(cls, note, stored, got, keep=keep)
        # A dict that was sent for a record is input, which its class has yet to validate.
        keep = keep and not note.rules and not (type(stored) is dict and _takes_only_records(tuple(declared)))
        if got is INVALID and not keep:
            got = decode_as(typing.Union[tuple(declared)], stored)  # noqa: UP007
        if note is NO_NOTE and not keep:
            return got
        if fields_of(got) is not None:
            if note.type and self.whole.is_required and not _has_same_rules(type(got), note):
                raise does_not_fit(f"It has a {note.type}, which this process has not imported", below="")
            return self._corrected(got, note, stored, keep=False, is_same_class=False)
        if isinstance(stored, dict | list):
            return self._container(note, stored, got, declared, keep=keep)
        return _in_zone(_scalar(cls, note, stored, got, declared) if keep else got, note.zone)

    def _record(self, cls: type, note: Note, stored: Any, got: Any, *, keep: bool) -> Any:
        record = got if type(got) is cls else decode_as(cls, stored)
        if record is not INVALID:
            return self._corrected(record, note, stored, keep=keep or self.whole.is_final, is_same_class=True)
        if self.may_construct and note.rules:
            with suppress(Exception):
                return self._constructed(cls, note, records.as_object(cls, stored))
        return got

    def _corrected(self, record: Any, note: Note, json: Any, *, keep: bool, is_same_class: bool) -> Any:
        cls: Any = type(record)
        if not (note.parts or note.each or note.rules):
            return _with_unset(record, note, records.as_object(cls, json))
        stored, declared, is_corrected = records.as_object(cls, json), annotations.of_fields(cls), False
        for name, got in (fields_of(record) or {}).items():
            if (key := records.key_of(cls, name, stored)) is None:
                continue
            keeps = name in note.rules and (keep or _applies(note.changed.get(name), stored[key]))
            keeps = keeps and (is_same_class or note.rules[name] == records.field_rules(cls).get(name))
            value = self.value(note.part(key), stored[key], got, [declared.get(name, Any)], keep=keeps)
            if value is not got and value is not INVALID:
                records.assign(record, name, value)
                is_corrected = is_corrected or keeps
        if is_corrected and getattr(record, "__pydantic_private__", None):
            with suppress(Exception):  # `model_post_init` has derived these from the uncorrected fields.
                record.__pydantic_private__.update(records.construct(cls, dict(record)).__pydantic_private__)
        return _with_unset(record, note, stored)

    def _constructed(self, cls: Any, note: Note, stored: Mapping[str, Any]) -> Any:
        declared, rules, is_model = annotations.of_fields(cls), records.field_rules(cls), records.is_pydantic(cls)
        values, unchecked = {}, {}
        extras = note.rules if is_model and cls.model_config.get("extra") == "allow" else {}
        for name in {**declared, **extras}:
            if (key := records.key_of(cls, name, stored)) is None:
                if is_model and cls.model_fields[name].is_required() and name not in note.unset:
                    raise ValueError(name)
            elif (keep := note.rules.get(name) == rules.get(name, 0)) or not is_model:
                values[name] = self.value(note.part(key), stored[key], INVALID, [declared.get(name, Any)], keep=keep)
                if values[name] is INVALID:
                    raise ValueError(name)
            else:
                unchecked[name] = key
        for name, key in unchecked.items():
            # This runs the model's own validators too, which must not change the other fields.
            trial = records.construct(cls, {other: stored[at] for other, at in unchecked.items()} | values)
            cls.__pydantic_validator__.validate_assignment(trial, name, stored[key])
            values[name] = self.value(
                note.part(key), stored[key], getattr(trial, name), [declared.get(name, Any)], keep=False
            )
        self.has_constructed = True
        return _with_unset(records.construct(cls, values), note, stored)

    def _container(self, note: Note, stored: Any, got: Any, declared: Sequence[Any], *, keep: bool) -> Any:
        is_object = isinstance(stored, dict)
        fits = isinstance(got, dict if is_object else list | tuple | deque | Set)
        if not fits and got is not INVALID and not (keep and got is None):
            return got
        cls = type(got) if fits else _container_class(declared, stored, keep=keep)
        if cls is None:
            return got
        if is_object:
            return self._mapping(cls, note, stored, got if fits else None, declared, keep=keep)
        is_aligned = fits and len(got) == len(stored) and not isinstance(got, Set)
        if fits and not is_aligned and not keep and not isinstance(got, Set):
            return got
        before, of_items = list(got) if is_aligned else [INVALID] * len(stored), annotations.of_items(declared)
        items = [self.value(note.part(n), stored[n], item, of_items, keep=keep) for n, item in enumerate(before)]
        if _any_invalid(items) or (is_aligned and all(a is b for a, b in zip(items, before, strict=True))):
            return got
        return cls(*items) if hasattr(cls, "_fields") else cls(items)

    def _mapping(
        self, cls: type, note: Note, stored: dict[str, Any], got: Any, declared: Sequence[Any], *, keep: bool
    ) -> Any:
        typed_dict, (of_keys, of_values) = annotations.typed_dict_in(declared), annotations.of_entries(declared)
        fields = {} if typed_dict is None else annotations.of_fields(typed_dict)
        keys: Any = stored
        if got is None or got.keys() != stored.keys():
            keys = decode_as(dict.__class_getitem__((of_keys[0], None)), dict.fromkeys(stored))
            if keys is INVALID or len(keys) != len(stored):
                return INVALID if got is None else got
        restored = {}
        for key, (name, item) in zip(keys, stored.items(), strict=True):
            if got is None or key in got or (keep and typed_dict is None):
                before = INVALID if got is None else got.get(key, INVALID)
                of_value = [fields[name]] if name in fields else of_values
                restored[key] = self.value(note.part(name), item, before, of_value, keep=keep)
        if _any_invalid(restored.values()):
            return INVALID if got is None else got
        # A copy keeps the factory of a defaultdict. The `update` of a Counter would add.
        mapping = cls() if got is None else got.copy()
        if keep:
            mapping.clear()
        for key, value in restored.items():
            mapping[key] = value
        return mapping


def _scalar(cls: type | None, note: Note, stored: Any, got: Any, declared: Sequence[Any]) -> Any:
    """Returns a stored scalar in its noted type, unless its annotation has converted it to another."""
    if cls is None and not annotations.is_untyped(declared):
        cls = next((one for one in _STANDARD if records.name_of(one) == note.type), None)
        if cls is None and note.type is not None:
            return decode_as(typing.Union[tuple(declared)], stored) if got is INVALID else got  # noqa: UP007
    value = stored if cls is None else decode_scalar(cls, stored)
    if got is not INVALID and type(value) is not type(got) and not annotations.allows(declared, value):
        value = decode_scalar(type(got), stored)
    return got if value is INVALID or are_equal(value, got) else value


def _in_zone(value: Any, zone: str | None) -> Any:
    if zone is not None and isinstance(value, datetime) and value.tzinfo is not None:
        from zoneinfo import ZoneInfo  # noqa: PLC0415 - slow to import, and rarely needed

        with suppress(KeyError, ValueError, OverflowError, OSError):
            if (local := value.astimezone(ZoneInfo(zone))).utcoffset() == value.utcoffset():
                return local
    return value


def _with_unset(record: Any, note: Note, stored: Mapping[str, Any]) -> Any:
    for name, checksum in note.unset.items() if records.is_pydantic(type(record)) else ():
        if (key := records.key_of(type(record), name, stored)) is None or _applies(checksum, stored[key]):
            record.model_fields_set.discard(name)
    return record


def _applies(checksum: int | None, stored: Any) -> bool:
    return checksum is not None and checksum in (ANY_VALUE, checksum_of(stored))


def _any_invalid(values: Iterable[Any]) -> bool:
    return any(value is INVALID for value in values)


def _has_same_rules(cls: Any, note: Note) -> bool:
    """Returns whether a class has all the noted fields, as it does if it has only been renamed."""
    return bool(note.rules) and note.rules.items() <= records.field_rules(cls).items()


def _find_class(name: str | None, decoded_as: type, declared: tuple[Any, ...]) -> type | None:
    """Returns the noted class. One that is declared may have moved to another module."""
    if name is None or name == records.name_of(decoded_as):
        return None if name is None else decoded_as
    known = [decoded_as, *_classes(declared)]
    subclasses = [one for cls in known if annotations.is_record(cls) for one in descendants(cls)]
    # The last subclass of a name counts, because `slots=True` replaces a class.
    found = [cls for cls in (*known, *reversed(subclasses)) if records.name_of(cls) == name]
    return next(
        iter(found or (cls for cls in known if records.bare_name(cls.__name__) == records.bare_name(name))), None
    )


@annotations.cached
def _classes(declared: tuple[Any, ...]) -> list[type]:
    classes = [typing.get_origin(one) or one for each in declared for one in annotations.alternatives(each)]
    return [cls for cls in classes if isinstance(cls, type)]


@annotations.cached
def _takes_only_records(declared: tuple[Any, ...]) -> bool:
    return any(map(annotations.is_record, _classes(declared))) and _container_class(declared, {}, keep=False) is None


def _container_class(declared: Sequence[Any], stored: Any, *, keep: bool) -> Any:
    """Returns the class that is declared for a JSON array or object. With `keep`, it need not be declared."""
    for cls in _classes(tuple(declared)):
        if cls is Any or hasattr(cls, "__required_keys__") or inspect.isabstract(cls):
            if not annotations.is_record(cls):
                return type(stored)
        elif issubclass(cls, dict if isinstance(stored, dict) else list | tuple | deque | Set):
            return cls
    return type(stored) if keep else None
