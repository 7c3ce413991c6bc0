"""Applies a note to JSON values that no annotation converts: it restores the order of keys, and the noted classes.

The note is turned into a function once, because the items of a long list share it.
"""

import functools
import re
from collections import defaultdict, deque, namedtuple
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from datetime import datetime, time, timedelta
from typing import Any, Final
lazy from zoneinfo import ZoneInfo

import msgspec

from rota.queue.payloads import classes, records
from rota.queue.payloads.decoders import INVALID, Unfit, build_container, converted
from rota.queue.payloads.losses import Unrestored, stand_in
from rota.queue.payloads.note import NO_NOTE, Note
from rota.queue.payloads.plans import ANY, Plan, Shape
from rota.queue.payloads.scalars import STANDARD

type Restore = Callable[[Any], Any]

UTF_8: Final = "utf-8"
"""The `argument` of bytes that a model has written as text instead of Base64."""
STANDARD_TYPES: Final = {records.name_of(cls): cls for cls in STANDARD}
"""The scalars that the `type` of a note can name without an annotation."""
_MINUTE: Final = timedelta(minutes=1)


class Restorers:
    """Makes and keeps the functions for the notes on one value.

    Args:
        find_class: Returns the class of a note's `kind`, or None if the part stays JSON.
        read_record: Takes the class, the note and the JSON of a record, and returns the record.
        has_stand_ins: Whether lost parts are replaced.
    """

    def __init__(
        self,
        find_class: Callable[[Note, Plan], Any],
        read_record: Callable[[Any, Note, Any], Any],
        *,
        has_stand_ins: bool = True,
    ) -> None:
        self._has_stand_ins = has_stand_ins
        self._find_class = find_class
        self._read_record = read_record
        # Each entry has its note, whose id therefore stays its own.
        self._made: dict[tuple[int, Plan], tuple[Note, Restore]] = {}

    def of(self, note: Note, plan: Plan) -> Restore:
        """Returns the function that restores a part. It leaves a part as it is that no longer fits its note."""
        made = self._made.get((id(note), plan))
        if made is None:
            made = self._made[id(note), plan] = note, self._new(note, plan)
        return made[1]

    def _new(self, note: Note, plan: Plan) -> Restore:
        if note.lost and self._has_stand_ins:
            return lambda _: stand_in(note.lost or "")
        try:
            cls = self._find_class(note, plan) if note.kind and plan.is_open else None
        except classes.LocalClass as error:
            problem = f"This value cannot be restored. {error}."
            return lambda stored: None if stored is None else Unrestored(problem, stored)
        of_class = None if cls is None else plan.of(cls)
        if of_class is None:
            return self._for_json(note, plan)
        if of_class.shape is Shape.SCALAR:
            return _for_scalar(of_class, note)
        if of_class.shape is Shape.RECORD:
            return lambda stored: None if stored is None else self._read_record(cls, note, stored)
        restore = self._for_json(note, plan)
        json_class = list if of_class.shape is Shape.ARRAY else dict

        def container(stored: Any) -> Any:
            if type(stored) is not json_class:
                return stored
            return as_container(cls, note, restore(stored))

        return container

    def _for_json(self, note: Note, plan: Plan) -> Restore:
        """Returns the function for the parts of a JSON object or array."""
        if note.type and "root" in note.parts:
            root = self.of(note.parts["root"], plan)
            others = self._for_parts(note, plan)
            return lambda stored: others(stored) if type(stored) is dict and "root" in stored else root(stored)
        return self._for_parts(note, plan)

    def _for_parts(self, note: Note, plan: Plan) -> Restore:
        ordered = dict.fromkeys(note.order)
        if not (note.parts or note.each or note.keys):
            return functools.partial(_in_order, ordered)

        @functools.cache
        def of_entries() -> list[tuple[str, Restore]]:
            return [(key, self.of(part, plan.entry(key))) for key, part in note.parts.items()]

        def restore(stored: Any) -> Any:
            if type(stored) is list:
                if note.parts or plan.has_fields:
                    return [self.of(note.part(at), plan.item(at))(item) for at, item in enumerate(stored)]
                return list(map(self.of(note.each or NO_NOTE, plan.item()), stored))
            if type(stored) is not dict:
                return stored
            entries: dict[Any, Any] = _in_order(ordered, stored) if ordered else stored.copy()
            for key, restore_entry in of_entries():
                if key in entries:
                    entries[key] = restore_entry(entries[key])
            if note.each is not None:
                for key in entries.keys() - note.parts.keys():
                    entries[key] = self.of(note.each, plan.entry(key))(entries[key])
            if note.keys is None:
                return entries
            if not note.keys.parts and (keys := self._all_keys(note.keys.part(""), entries, plan.keys)) is not INVALID:
                return dict(zip(keys, entries.values(), strict=True))
            return {self.key(note.keys.part(key), key, plan.keys): item for key, item in entries.items()}

        return restore

    def key(self, note: Note, stored: str, plan: Plan, got: Any = INVALID) -> Any:
        """Restores the key of a mapping. `got` is what its annotation has made of it."""
        keys = self._all_keys(note, [stored], plan)
        if keys is not INVALID:
            return keys[0]
        return stored if got is INVALID else in_zone(got, note.zone)

    def _all_keys(self, note: Note, stored: Collection[str], plan: Plan) -> Any:
        """Returns the keys in their noted class, or `INVALID` if they have none, or do not all fit it."""
        cls = self._find_class(note, plan) if note.kind and plan.is_open else None
        keys = INVALID if cls is None else converted(_keys_of(cls), dict.fromkeys(stored))
        if keys is INVALID or len(keys) != len(stored):
            return INVALID
        return [in_zone(key, note.zone) for key in keys]


@functools.lru_cache(maxsize=1024)
def _keys_of(cls: Any) -> Plan:
    return ANY.of(dict.__class_getitem__((cls, None)))


def _in_order(ordered: Mapping[str, None], stored: Any) -> Any:
    """Returns a JSON object with its keys in this order. Those that were added later come last."""
    if type(stored) is not dict or not ordered:
        return stored
    result = {**ordered, **stored}
    if len(result) == len(stored):
        return result
    return {key: item for key, item in result.items() if key in stored}


def _for_scalar(plan: Plan, note: Note) -> Restore:
    """Returns `as_scalar` for one note, with a shortcut for the usual classes."""
    if plan.cls not in STANDARD or note.zone or note.argument:
        return functools.partial(as_scalar, plan, note)

    def restore(stored: Any) -> Any:
        try:
            return msgspec.convert(stored, plan.cls)
        except msgspec.ValidationError:
            return as_scalar(plan, note, stored)

    return restore


def as_scalar(plan: Plan, note: Note, stored: Any) -> Any:
    """Returns a scalar of a noted class, or `stored` itself if it has been edited so that it does not fit that."""
    if note.argument == UTF_8 and isinstance(stored, str) and plan.cls in (bytes, bytearray):
        return plan.cls(stored.encode())
    if plan.cls in (int, float) and type(stored) in (float, str):
        # pydantic writes a number as the declared type of its field.
        with suppress(ValueError):
            return plan.cls(stored)
    value = converted(plan, _in_days(stored) if plan.cls is timedelta else stored)
    return stored if value is INVALID else in_zone(value, note.zone)


def _in_days(duration: Any) -> Any:
    """Rewrites the years in a duration, which pydantic writes for 365 days and msgspec does not read."""
    if not isinstance(duration, str):
        return duration
    return re.sub(r"(\d+)Y(?:(\d+)D)?", lambda found: f"{int(found[1]) * 365 + int(found[2] or 0)}D", duration)


def as_container(cls: Any, note: Note, parts: Any) -> Any:
    """Returns a container of a noted class, or `parts` itself if they have been edited so that they do not fit it."""
    try:
        if cls is deque and isinstance(note.argument, int) and len(parts) <= note.argument:
            return deque(parts, note.argument)
        container = build_container(cls, parts)
    except TypeError:
        if hasattr(cls, "_fields"):
            raise Unfit(f"Expected the fields of a {cls.__name__}, got {len(parts)} items") from None
        return parts
    if isinstance(container, defaultdict):
        container.default_factory = classes.STANDARD_KINDS.get(str(note.argument))
    return container


@functools.lru_cache(maxsize=1024)
def named_tuple(kind: str, fields: str) -> type:
    """Returns a class for a named tuple whose own class was created at run time."""
    module, _, name = kind.partition(":")
    create: Any = namedtuple
    cls: type = create(name.rpartition(".")[2], fields, rename=True, module=module)
    return cls


def in_zone(value: Any, zone: str | None) -> Any:
    """Returns a time in its noted time zone, if that zone exists and has the stored offset at that time."""
    if zone is None or not isinstance(value, datetime | time):
        return value
    with suppress(KeyError, ValueError, OverflowError, OSError):
        if isinstance(value, time):
            return value.replace(tzinfo=ZoneInfo(zone))
        offset = value.utcoffset()
        for fold in (0, 1):
            local = value.replace(tzinfo=ZoneInfo(zone), fold=fold)
            # The stored offset is in minutes.
            if offset is not None and abs((local.utcoffset() or timedelta()) - offset) < _MINUTE:
                return local
    return value
