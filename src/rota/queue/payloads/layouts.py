"""What `survey` knows about the class of a record, and about the notes that all its instances share."""

import functools
from collections.abc import ItemsView, Sequence
from itertools import repeat
from operator import attrgetter, is_
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from rota.queue.payloads import classes, records
from rota.queue.payloads.codec import to_json
from rota.queue.payloads.note import ANY_VALUE, NO_NOTE, Note, checksum_of
from rota.queue.payloads.plans import ANY, Plan
from rota.queue.payloads.scalars import are_equal

type Fields = Sequence[tuple[str, str, Plan]]
"""The name, the key in JSON and the plan of some fields."""

_UNSET_VARIANTS_MAX: Final = 256
"""The most sets of given fields that are remembered for a model in one place."""


class Layout:
    """What the survey needs to know about a record's class for each column.

    Attributes:
        names: The fields that are stored.
        is_regular: Whether its instances have the same fields.
        has_code: Whether decoding an instance may change it.
    """

    def __init__(self, cls: Any) -> None:
        self.name = records.name_of(cls)
        self.names = records.stored_fields(cls)
        self.is_model = records.is_pydantic(cls)
        self.is_regular = not records.allows_extras(cls)
        self.has_hooks = records.has_hooks(cls)
        self.runs_code = ANY.of(cls).runs_code
        self.has_code = self.runs_code or not all(field.parameter for field in records.fields(cls).values())
        self.has_doubts = records.has_serializers(cls) or (not self.is_model and records.instructs_pydantic(cls))
        self.has_full_eq = records.compares_all_fields(cls)


layout_of: Final = functools.lru_cache(maxsize=1024)(Layout)


class Form:
    """What is the same for all records of a class in one place. The options are those of the survey there.

    Attributes:
        own: The note on each of them.
        fields: Those that may need a note.
        in_full: Whether the notes must suffice to build them without validation.
    """

    def __init__(self, cls: Any, plan: Plan, in_full: bool, as_input: bool, is_validated: bool) -> None:
        self.layout = layout = layout_of(cls)
        self.in_full = in_full = in_full or layout.runs_code or (layout.is_model and not is_validated)
        self.is_declared = cls in plan.classes and not plan.is_any
        own = Note(type=layout.name, bases=() if self.is_declared else classes.bases_of(cls))
        if plan.is_open and plan.allows(cls):
            own.kind = classes.kind_of(cls)
            if layout.is_model and cls.__pydantic_generic_metadata__["origin"]:
                own.argument = classes.description(cls)
        if in_full:
            own.rules = {name: records.field_rules(cls).get(name, 0) for name in layout.names}
            own.lacks_hooks = not layout.has_hooks
            if not is_validated and layout.runs_code:
                own.changed = dict.fromkeys(plan.of(cls).converted_fields & own.rules.keys(), ANY_VALUE)
        elif self.is_declared and not (layout.is_model or own.kind):
            own = NO_NOTE
        self.own = own
        plans = plan.of_class(cls).undeclared_fields if plan.is_any else plan.of_class(cls).fields
        fields = [(name, records.usual_key(cls, name, as_input=as_input), plans[name]) for name in layout.names]
        # The validation of a model checks its simple fields.
        self.fields: Fields = [one for one in fields if in_full or not (layout.is_model and one[2].needs_no_note)]
        self._by_given: dict[frozenset[str], tuple[ItemsView[str, Any], Note]] = {}

    def with_unset(self, models: Sequence[Any]) -> Note | list[Note]:
        """Returns `own` for some models, with the fields that were not given."""
        notes = []
        for model in models:
            given = frozenset(model.__pydantic_fields_set__)
            known = self._by_given.get(given)
            try:
                note = known[1] if known and known[0] <= model.__dict__.items() else None
            except Exception:  # A value such as a NumPy array may have no truth value.
                note = None
            notes.append(note or self._new_note(model, given))
        return notes[0] if len(notes) == 1 or all(map(is_, notes, repeat(notes[0]))) else notes

    def _new_note(self, model: Any, given: frozenset[str]) -> Note:
        """Returns the note on one model. An unset field that has its constant default gets that checksum."""
        cls: Any = type(model)
        unset = {name: field for name, field in records.fields(cls).items() if name not in given}
        constant = {name: field for name, field in unset.items() if not (field.is_generated or field.is_required)}
        defaults = {name: one.factory() if one.factory else one.default for name, one in constant.items()}
        checksums = dict.fromkeys(unset, ANY_VALUE)
        if self.layout.has_doubts:
            defaults = {}
        if not are_equal(defaults, {name: model.__dict__.get(name) for name in defaults}):
            return replace(self.own, unset=checksums)
        stored = records.as_object(cls, msgspec.json.decode(to_json(model))) if defaults else {}
        checksums |= {name: checksum_of(stored.get(records.key_of(cls, name, stored) or name)) for name in defaults}
        note = replace(self.own, unset=checksums)
        if len(self._by_given) < _UNSET_VARIANTS_MAX:
            self._by_given[given] = defaults.items(), note
        return note


form_of: Final = functools.lru_cache(maxsize=4096)(Form)


def field_of(values: Sequence[Any], name: str, layout: Layout) -> list[Any]:
    """Returns one field of each record, or None if it is not set."""
    try:
        if layout.is_model:
            return [value.__dict__[name] for value in values]
        return list(map(attrgetter(name), values))
    except AttributeError, KeyError:
        return [(records.fields_of(value) or {}).get(name) for value in values]
