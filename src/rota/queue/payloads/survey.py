"""Writes the notes on a value, in one walk along the plan of its type. It calls none of the value's own code.

The walk takes a *column* at a time: all the values that have the same place, such as one field of every record in a
list. So its cost in Python depends on the structure of a value, and hardly on its size.
"""

import functools
import math
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from datetime import UTC, date, datetime, time, timezone
from decimal import Decimal
from itertools import chain, islice, repeat
from operator import is_not
from types import NoneType
from typing import Any, Final
from uuid import UUID

import msgspec
from msgspec.structs import replace

from rota.errors import PayloadError
from rota.queue.payloads import classes, records
from rota.queue.payloads.codec import encode, is_secret, parts, to_json
from rota.queue.payloads.dict_order import note_on_keys
from rota.queue.payloads.layouts import Fields, Layout, field_of, form_of, layout_of
from rota.queue.payloads.note import DEPTH_MAX, NO_NOTE, Note, note_on_parts
from rota.queue.payloads.plans import ANY, Plan, Shape
from rota.queue.payloads.scalars import ATOMS, STANDARD, are_equal, to_builtin

type Notes = Note | list[Note]
"""The note that all values of a column share, or one for each."""

_ABSENT: Final = frozenset({NoneType, msgspec.UnsetType})
_PLAIN: Final = ATOMS | _ABSENT
_SCALARS: Final = frozenset({Decimal, UUID, date, datetime})
_BINARY: Final = (bytes, bytearray, memoryview)
_ZONED: Final = (datetime, time)
_WITH_ARGUMENT: Final = (deque, defaultdict)
_COLUMNS_MIN: Final = 4
"""With fewer rows than this, all cells of the same type form one column."""


class Survey:
    """One walk over a value.

    Args:
        in_jsonb: Whether the value is stored as jsonb, which reorders keys.
        as_input: The option of `encode`.
        in_full: Whether all notes must suffice to build their records without validation. Otherwise only those on
            records that run code do.
        checks_keys: Whether a key is lost if its dict is meant for a class without such a field.
        is_validated: Whether the value will be validated. Otherwise every field that code may change counts as changed.

    Attributes:
        is_json: Whether the value consists only of JSON values.
        has_rules: Whether a record can be built without validation.
        is_new: Whether a note has a class or a loss, which the previous release does not read.
        kinds: The classes that only a note names.
        has_losses: Whether a part is lost.
        to_validate: The columns of the outermost records that their class may change or refuse.
        has_undeclared: Whether one of them is not of its declared class.
        has_code: Whether decoding a record may change it.
        has_doubts: Whether the JSON of a part comes from code that may lose data.
        trusts_eq: Whether `==` compares all data of the records.
    """

    def __init__(
        self,
        *,
        in_jsonb: bool,
        as_input: bool = False,
        in_full: bool = False,
        checks_keys: bool = False,
        is_validated: bool = True,
    ) -> None:
        self.in_jsonb = in_jsonb
        self.as_input = as_input
        self.in_full = in_full
        self.checks_keys = checks_keys
        self.is_validated = is_validated
        self.has_rules = self.is_new = self.has_losses = self.has_code = self.has_doubts = self.has_undeclared = False
        self.is_json = self.trusts_eq = True
        self.to_validate: list[Sequence[Any]] = []
        self.kinds: list[Any] = []
        # Where the walk is: in a model, in a dict that is input for one, and in a record of `to_validate`.
        self._in_model = self._for_model = self._in_validated = False

    def note(self, value: Any, plan: Plan) -> Note:
        """Returns the note on a whole value."""
        notes = self._column([value], plan, 0, self.in_full or plan.runs_code)
        return notes if isinstance(notes, Note) else notes[0]

    def lost(self, reason: str) -> Note:
        """Returns the note on a part that does not arrive."""
        self.has_losses = self.is_new = True
        return Note(lost=reason)

    def _column(self, values: Sequence[Any], plan: Plan, depth: int, in_full: bool) -> Notes:
        """Returns the notes on values of the same declared type. `in_full` is the option for these values."""
        present = {type(values[0])} if len(values) == 1 else set(map(type, values))
        cls: Any = type(values[0]) if len(present) == 1 else None
        if cls in _SCALARS and cls in plan.classes and not plan.is_open:
            # This is the usual case, which needs none of the decisions below.
            self.is_json = False
            note = _note_on_scalar(cls, None) if in_full else NO_NOTE
            return self._in_zones(note, values) if cls in _ZONED else note
        if self._in_model and float in present:
            # pydantic may write NaN as null.
            floats = values if cls is float else [value for value in values if type(value) is float]
            self.has_doubts |= not all(map(math.isfinite, floats))
        if present <= _PLAIN and not (plan.is_open and str in present and _has_rivals(plan, str)):
            return NO_NOTE
        if len(present) == 1:
            return self._of_class(values, plan, depth, in_full)
        if len(present - _ABSENT) == 1:
            # Only a loss changes a null, so it can share that of the others.
            others = [value for value in values if type(value) not in _ABSENT]
            notes = self._of_class(others, plan, depth, in_full)
            if isinstance(notes, Note) and not self.has_losses:
                return notes
            rest = iter(_listed(notes))
            return [NO_NOTE if type(value) in _ABSENT else next(rest) for value in values]
        return _grouped(values, map(type, values), lambda same: self._column(same, plan, depth, in_full))

    def _of_class(self, values: Sequence[Any], plan: Plan, depth: int, in_full: bool) -> Notes:
        """Like `_column`, for values of one class."""
        cls: Any = type(values[0])
        shape = _shape_of_values(cls)
        self.is_json &= cls is dict or cls is list or cls is str
        if shape is Shape.SCALAR:
            return self._scalars(values, plan, depth, in_full)
        if depth > DEPTH_MAX:
            return [self._too_deep(value, plan) for value in values]
        if shape is Shape.ARRAY:
            return self._arrays(values, plan, depth + 1, in_full)
        if shape is Shape.MAPPING and not (self._in_model or self._for_model) and _reads_bytes_as_text(plan):
            self._for_model = True
            notes = self._of_class(values, plan, depth, in_full)
            self._for_model = False
            return notes
        describe = self._records if shape is Shape.RECORD else self._mappings
        if len(values) == 1 or (shape is Shape.RECORD and layout_of(cls).is_regular):
            return describe(values, plan, depth + 1, in_full)
        keys = list(map(tuple, values if shape is Shape.MAPPING else map(_fields, values)))
        if keys.count(keys[0]) == len(keys) and (shape is Shape.RECORD or _are_strings(keys[0])):
            return describe(values, plan, depth + 1, in_full)
        # Keys such as 1 and 1.0 are equal, but need other notes.
        typed_keys = [one if _are_strings(one) else index for index, one in enumerate(keys)]
        return _grouped(values, typed_keys, lambda same: describe(same, plan, depth + 1, in_full))

    def _too_deep(self, value: Any, plan: Plan) -> Note:
        if not any(part.is_open for part in plan.reached()):
            return NO_NOTE
        if all(type(part) in (dict, list) for _, part in parts(value)):
            return NO_NOTE
        return self.lost("depth")

    def _kind(self, cls: Any, plan: Plan) -> str | None:
        """Returns the `kind` for values of a class, if their annotation allows it but would not restore it."""
        if not plan.is_open or not plan.allows(cls):
            return None
        if cls not in plan.classes:
            cls = classes.restored_class(cls)
        if cls is None:
            self.has_doubts = True
            return None
        if cls in (dict, list, str) and not _has_rivals(plan, cls):
            return None
        self.is_new = True
        self.kinds.append(cls)
        return classes.kind_of(cls)

    # Scalars

    def _scalars(self, values: Sequence[Any], plan: Plan, depth: int, in_full: bool) -> Notes:
        cls: Any = type(values[0])
        if classes.restored_class(cls) is not cls and cls not in plan.classes:
            plain = list(map(_to_plain, values))
            if all(map(is_not, plain, values, strict=True)):
                return self._column(plain, plan, depth, in_full)
        is_model_input = self._for_model and not self._in_model
        if issubclass(cls, _BINARY) and not plan.is_any and (is_model_input or _takes_only_text(plan)):
            return self.lost("base64")
        if classes.restored_class(cls) is None or (self._in_model and issubclass(cls, _BINARY)):
            self.has_doubts = True
        note = _note_on_scalar(cls if in_full else None, self._kind(cls, plan))
        return self._in_zones(note, values) if issubclass(cls, _ZONED) else note

    def _in_zones(self, note: Note, values: Sequence[Any]) -> Notes:
        zones = [value.tzinfo for value in values]
        if len(zones) == 1 or (len(set(map(type, zones))) == 1 and zones.count(zones[0]) == len(zones)):
            return self._in_zone(note, zones[0])
        notes = [self._in_zone(note, zone) for zone in zones]
        return notes[0] if notes.count(notes[0]) == len(notes) else notes

    def _in_zone(self, note: Note, zone: Any) -> Note:
        if zone is UTC or zone is None:
            return note
        if type(zone) is timezone and zone.utcoffset(None).total_seconds() % 60:
            return self.lost("changed")  # JSON has an offset in minutes.
        name = _zone_name(zone)
        return note if name is None else replace(note, zone=name)

    # Containers

    def _own_note(self, values: Sequence[Any], plan: Plan) -> Notes:
        """Returns what is noted on containers of one class besides their parts."""
        cls: Any = type(values[0])
        kind = self._kind(cls, plan)
        if issubclass(cls, _WITH_ARGUMENT):
            notes = [Note(kind=kind, argument=_argument_of(value)) for value in values]
            self.is_new |= any(note.argument is not None for note in notes)
            return notes
        if kind is None:
            return NO_NOTE
        if hasattr(cls, "_fields") and classes.has_local_part(cls):
            # Database drivers create such a class for each query.
            return Note(kind=kind, argument=" ".join(cls._fields))
        return Note(kind=kind)

    def _arrays(self, values: Sequence[Any], plan: Plan, depth: int, in_full: bool) -> Notes:
        own = self._own_note(values, plan)
        is_table = isinstance(values[0], tuple) and len(values) > len(values[0])
        if plan.has_fields or is_table:
            lengths = list(map(len, values))
            if lengths.count(lengths[0]) != len(lengths):
                return _grouped(values, lengths, lambda same: self._arrays(same, plan, depth, in_full))
            columns = {}
            for index, column in enumerate(zip(*values, strict=True)):
                columns[str(index)] = self._column(column, plan.item(index), depth, in_full)
            return _rows(own, columns, len(values))
        items = values[0] if len(values) == 1 and type(values[0]) is list else list(chain.from_iterable(values))
        notes = self._column(items, plan.item(), depth, in_full)
        if isinstance(notes, Note):
            return own if notes is NO_NOTE else _each_of(own, lambda note: replace(note, each=notes))
        rest = iter(notes)
        rows = zip(_listed(own), map(len, values), strict=False)
        return [note_on_parts(note, map(str, range(length)), list(islice(rest, length))) for note, length in rows]

    def _mappings(self, values: Sequence[Any], plan: Plan, depth: int, in_full: bool) -> Notes:
        """Returns the notes on mappings that have the same keys."""
        first = values[0]
        own = self._own_note(values, plan)
        keys = tuple(first)
        on_keys = None
        if not _are_strings(keys):
            self.is_json = False
            given, keys = keys, _stored_keys(keys)
            if len(keys) != len(given):
                return [self._collision(value) for value in values]
            self.has_doubts |= self._in_model and plan.keys.is_any
            on_keys = self._on_keys(given, keys, plan.keys, depth)
        # msgspec writes an OrderedDict in the order in which its keys were added.
        order = keys if isinstance(first, OrderedDict) else ()
        if self.in_jsonb and not order:
            order = note_on_keys(keys).order
        if order or on_keys:
            own = _each_of(own, lambda note: replace(note, order=order, keys=on_keys))
        read = dict.values if isinstance(first, dict) and not isinstance(first, OrderedDict) else type(first).values
        if plan.has_fields or len(values) >= _COLUMNS_MIN:
            known = _known_keys(plan) if self.checks_keys else None
            columns: dict[str, Notes] = {}
            for key, column in zip(keys, zip(*map(read, values), strict=True), strict=True):
                if known is not None and key not in known:
                    columns[key] = self.lost("unknown")
                else:
                    columns[key] = self._column(column, plan.entry(key), depth, in_full)
            return _rows(own, columns, len(values))
        notes = self._column(list(chain.from_iterable(map(read, values))), plan.entry(), depth, in_full)
        if notes is NO_NOTE:
            return own
        rest = iter(_listed(notes))
        rows = islice(_listed(own), len(values))
        return [note_on_parts(note, keys, list(islice(rest, len(keys)))) for note in rows]

    def _on_keys(self, given: Sequence[Any], stored: Sequence[str], plan: Plan, depth: int) -> Note | None:
        """Returns the note whose parts describe the keys of a mapping."""

        def describe(same: Sequence[Any]) -> Notes:
            # Unlike values, numbers become strings as keys.
            cls: Any = type(same[0])
            if cls in (int, float):
                return _note_on_scalar(None, self._kind(cls, plan))
            plain = list(map(_to_plain, same))
            if type(plain[0]) in (int, float) and classes.restored_class(cls) is not cls:
                return describe(plain)
            return self._column(same, plan, depth, False)

        notes = _grouped(given, map(type, given), describe)
        note = note_on_parts(NO_NOTE, stored, list(islice(_listed(notes), len(given))))
        if note is NO_NOTE:
            return None
        self.is_new = True
        return note

    def _collision(self, mapping: Any) -> Note:
        """Returns the note on a mapping whose keys become the same string. Their order decides which stays."""
        backwards = dict(reversed(list(mapping.items())))
        loses_values = msgspec.json.decode(to_json(mapping)) != msgspec.json.decode(to_json(backwards))
        return self.lost("collision" if loses_values else "changed")

    # Records

    def _records(self, values: Sequence[Any], plan: Plan, depth: int, in_full: bool) -> Notes:
        """Returns the notes on records of one class that have the same fields."""
        cls: Any = type(values[0])
        form = form_of(cls, plan, in_full, self.as_input, self.is_validated)
        layout, fields, in_full = form.layout, form.fields, form.in_full
        self.has_rules |= in_full
        was_in_record = self._in_validated
        if not was_in_record and (layout.is_model or layout.has_code or layout.has_doubts):
            self.to_validate.append(values)
            self._in_validated = True
        self.has_code |= layout.has_code
        self.has_doubts |= layout.has_doubts
        self.trusts_eq &= layout.has_full_eq
        if not form.is_declared:
            self.has_undeclared = True
            # pydantic may write only the fields of the declared class.
            self.has_doubts |= self._in_model and not plan.is_any
        if form.own.kind or form.own.bases:
            self.is_new = True
            self.kinds.append(cls)
        own = form.with_unset(values) if layout.is_model else form.own
        if not layout.is_regular:
            own, fields = self._with_extras(own, fields, values[0], layout)

        was_in_model = self._in_model
        self._in_model |= layout.is_model
        columns: dict[str, Notes] = {}
        for name, key, field in fields:
            notes = self._column(field_of(values, name, layout), field, depth, in_full)
            if notes is not NO_NOTE:
                columns[key] = notes
        self._in_model, self._in_validated = was_in_model, was_in_record
        if layout.has_hooks and not self.is_validated:
            own = [self._with_attributes(note, value) for note, value in zip(_listed(own), values, strict=False)]
        return _rows(own, columns, len(values)) if columns else own

    def _with_attributes(self, note: Note, record: Any) -> Note:
        """Notes what the hooks of a record may have derived from its fields, if they will not run again to show it."""
        attributes = records.attributes_of(record)
        # Only numbers are noted like this, because text may be a secret.
        are_numbers = all(type(value) in (bool, int, float, Decimal) for value in attributes.values())
        if not are_numbers or getattr(record, "__pydantic_private__", None):
            self.has_doubts = True
        elif attributes:
            return replace(note, attributes={name: noted_attribute(value) for name, value in attributes.items()})
        return note

    def _with_extras(self, own: Notes, fields: Fields, model: Any, layout: Layout) -> tuple[Notes, Fields]:
        """Adds the fields that the class of a model does not name."""
        extras = list(model.model_extra or ())
        if not extras:
            return own, fields
        rules = dict.fromkeys(extras, 0)
        order = note_on_keys((*layout.names, *extras)).order if self.in_jsonb else ()
        own = _each_of(own, lambda note: replace(note, rules=note.rules and note.rules | rules, order=order))
        return own, [*fields, *((name, name, ANY) for name in extras)]


@functools.lru_cache(maxsize=1024)
def _shape_of_values(cls: type) -> Shape:
    shape = ANY.of(cls).shape
    return Shape.SCALAR if shape is Shape.ANY else shape


def noted_attribute(value: Any) -> tuple[Any, Note] | None:
    """Returns the entry in `attributes` of a note: the JSON and the note of a value, or None if they lose it."""
    try:
        stored = msgspec.json.decode(encode(value))
    except PayloadError:
        return None
    if type(value) not in STANDARD and not are_equal(value, stored):
        return None
    # Under this plan, a scalar gets its `type` and no `kind`.
    return stored, Survey(in_jsonb=False, in_full=True).note(value, ANY.of(int))


def _zone_name(zone: Any) -> str | None:
    """Returns the IANA name of a `ZoneInfo`, or of a zone of dateutil, which knows only its file."""
    file = getattr(zone, "_filename", "").rpartition("zoneinfo/")[2]
    return getattr(zone, "key", None) or (file if file[:1].isalpha() else None)


def _fields(record: Any) -> dict[str, Any]:
    return records.fields_of(record) or {}


@functools.lru_cache(maxsize=1024)
def _note_on_scalar(cls: Any, kind: str | None) -> Note:
    if cls is None and kind is None:
        return NO_NOTE
    return Note(type=None if cls is None else records.name_of(cls), kind=kind)


def _to_plain(value: Any) -> Any:
    """Converts a lazy string, a NumPy value or a subclass of a scalar to the equal standard value."""
    if isinstance(value, memoryview):
        return bytes(value)
    return value if is_secret(value) else to_builtin(value)


@functools.lru_cache(maxsize=1024)
def _has_rivals(plan: Plan, cls: type) -> bool:
    """Returns whether a union has another member that a JSON object, array or string may fit."""
    if len(plan.members) == 1 or cls not in plan.classes:
        return False
    if cls is str:
        return any(member.shape is Shape.SCALAR and member.cls not in (*ATOMS, object) for member in plan.members)
    shapes = (Shape.MAPPING, Shape.RECORD) if cls is dict else (Shape.ARRAY,)
    return any(member.shape in shapes and member.cls is not cls for member in plan.members)


@functools.lru_cache(maxsize=1024)
def _known_keys(plan: Plan) -> set[str] | None:
    """Returns the keys that the records in a plan have, or None if it also takes others, or leaves them to pydantic."""
    known = set()
    for member in plan.members:
        if member.shape in (Shape.ANY, Shape.MAPPING) or records.instructs_pydantic(member.cls):
            return None
        if member.shape is Shape.RECORD:
            known |= {*member.by_key, getattr(getattr(member.cls, "__struct_config__", None), "tag_field", "")}
    return known or None


def _takes_only_text(plan: Plan) -> bool:
    return plan.allows(str) and not any(map(plan.allows, _BINARY))


@functools.lru_cache(maxsize=1024)
def _reads_bytes_as_text(plan: Plan) -> bool:
    """Returns whether a dict is input for a model that would take Base64 for the bytes themselves."""
    models: list[Any] = [cls for cls in plan.classes if records.is_pydantic(cls) and not plan.allows(dict)]
    return any(cls.model_config.get("val_json_bytes") != "base64" for cls in models)


def _argument_of(container: Any) -> int | str | None:
    """Returns the limit of a deque, or the name of a defaultdict's factory if that is a standard class."""
    if isinstance(container, deque):
        return container.maxlen
    factory = container.default_factory
    return classes.kind_of(factory) if factory in classes.STANDARD_KINDS.values() else None


def _are_strings(keys: Sequence[Any]) -> bool:
    return set(map(type, keys)) <= {str}


def _stored_keys(keys: Sequence[Any]) -> tuple[str, ...]:
    """Returns the distinct strings that keys become. Those that only pydantic can write get their usual text."""
    try:
        return tuple(msgspec.json.decode(to_json(dict.fromkeys(keys))))
    except TypeError:
        return tuple(dict.fromkeys(map(str, keys)))


# Combining notes


def _listed(notes: Notes) -> Iterable[Note]:
    return repeat(notes) if isinstance(notes, Note) else notes


def _each_of(notes: Notes, change: Callable[[Note], Note]) -> Notes:
    """Changes each note once, because those that stay the same object are faster to compare."""
    if isinstance(notes, Note):
        return change(notes)
    changed: dict[int, Note] = {}
    return [changed.get(id(note)) or changed.setdefault(id(note), change(note)) for note in notes]


def _grouped(values: Sequence[Any], keys: Iterable[Hashable], describe: Callable[[list[Any]], Notes]) -> Notes:
    """Describes the values that have the same key together."""
    places: defaultdict[Hashable, list[int]] = defaultdict(list)
    for place, key in enumerate(keys):
        places[key].append(place)
    notes = [NO_NOTE] * len(values)
    for same in places.values():
        described = describe([values[place] for place in same])
        if described is not NO_NOTE:
            for place, note in zip(same, _listed(described), strict=False):
                notes[place] = note
    return notes[0] if notes.count(notes[0]) == len(notes) else notes


def _rows(own: Notes, columns: Mapping[str, Notes], count: int) -> Notes:
    """Returns the notes on some records or containers, given those on themselves and those on each of their parts."""
    noted = {key: notes for key, notes in columns.items() if notes is not NO_NOTE}
    if not noted:
        return own
    if list not in map(type, noted.values()):
        return _each_of(own, lambda note: replace(note, parts=noted))
    rows = []
    for note, *cells in islice(zip(_listed(own), *map(_listed, noted.values()), strict=False), count):
        own_parts = {key: cell for key, cell in zip(noted, cells, strict=True) if cell is not NO_NOTE}
        rows.append(replace(note, parts=own_parts) if own_parts else note)
    return rows
