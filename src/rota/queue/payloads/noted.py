"""`NotedJson`, the JSON text of a value together with its notes, and `decoder`, which applies them."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Self

import msgspec
from msgspec.structs import replace

from rota.errors import PayloadError
from rota.queue.payloads import annotations, records
from rota.queue.payloads.class_changes import has_added_fields
from rota.queue.payloads.codec import encode
from rota.queue.payloads.decoders import Unfit, decoder_of, does_not_fit, explained, needs_pydantic
from rota.queue.payloads.note import NO_NOTE, Note, Snapshot, checksum_of, format_notes, parse_notes
from rota.queue.payloads.note_reader import from_notes, read_json, restore
from rota.queue.payloads.plans import Plan, plan_of
from rota.queue.payloads.received import Received
from rota.queue.payloads.revalidation import Revalidation
from rota.queue.payloads.scalars import are_equal
from rota.queue.payloads.subclasses import has_subclasses, with_subclasses
from rota.queue.payloads.survey import Survey

type Decode = Callable[[str], Any]


class CustomPayload(ABC):
    """A payload type that is an object with a decoder of its own, instead of an annotation."""

    @abstractmethod
    def decoder(self) -> Decode:
        """Returns a function that decodes stored JSON, or raises `PayloadError`."""

    @abstractmethod
    def runs_code(self) -> bool:
        """Returns whether decoding may call a validator or a default factory."""


class NotedJson(str):
    """JSON text that has notes. Only `str(text)` can be sent to the database or to another process."""

    __slots__ = ("note",)
    note: Note

    def decoded(self, decode: Decode, plan: Plan) -> Any:
        """Returns the value, given the decoder for plain text."""
        return restore(str(self), self.note, decode, plan)

    def part(self, key: str, text: str) -> str:
        """Returns the text of one field with its notes."""
        return noted(text, self.note.part(key))


class ReceivedJson(NotedJson):
    """JSON text that a job decodes again in each replay. Decoding it takes a snapshot, if its type needs one.

    Attributes:
        received: Gets each value that is decoded from this text or its parts.
    """

    __slots__ = ("_parts", "_stored", "received")
    received: Received
    _parts: dict[str, ReceivedJson]
    _stored: Note

    def __new__(cls, text: str, note: Note, received: Received | None = None) -> Self:
        """Takes the text and its stored note."""
        self = super().__new__(cls, text)
        self.note = note
        self._stored = note
        self._parts = {}
        self.received = received or Received()
        return self

    def decoded(self, decode: Decode, plan: Plan) -> Any:
        """Returns the value, given the decoder for plain text."""
        value = super().decoded(decode, plan)
        self.note = with_snapshot(self, value, plan)
        self.received.add(self, self.note)
        return value

    def part(self, key: str, text: str, note: Note = NO_NOTE) -> str:
        """Returns the text of one field, whose snapshot belongs to this value. `note` is the field's newer note."""
        part_note = self.note.part(key)
        if note is not NO_NOTE:
            part_note = replace(note, snapshot=part_note.snapshot)
        return self._parts.setdefault(key, ReceivedJson(text, part_note, self.received))

    def new_notes(self) -> str | None:
        """Returns the notes that must be stored before a step depends on the value, or None if they are."""
        parts = {key: part.note for key, part in self._parts.items() if part.note is not part._stored}
        if not parts and self.note is self._stored:
            return None
        return format_notes(replace(self.note, parts=self.note.parts | parts))


def noted(text: str, notes: Note | str | None) -> str:
    """Returns JSON text with its stored or parsed notes, if it has any."""
    if notes is None or notes == NO_NOTE:
        return str(text)
    both = NotedJson(text)
    both.note = parse_notes(notes) if isinstance(notes, str) else notes
    return both


def note_of(text: str | None) -> Note:
    """Returns the note of JSON text, which may be empty."""
    if isinstance(text, NotedJson):
        return text.note
    return NO_NOTE


def notes_of(text: str | None) -> str | None:
    """Returns the notes of JSON text as they are stored."""
    if isinstance(text, NotedJson):
        return format_notes(text.note)
    return None


def with_its_notes(text: str | None) -> tuple[str | None, str | None]:
    """Returns plain text and its notes, for a statement or another process."""
    if isinstance(text, NotedJson):
        return str(text), format_notes(text.note)
    return text, None


def decoder(
    of_type: Any, *, catches_all: bool = False, finds_subclasses: bool = False, is_part: bool = False
) -> Decode:
    """Returns a function that decodes JSON text and applies its notes, or raises `PayloadError` with the path.

    Args:
        of_type: An annotation, its plan, or a `CustomPayload`.
        catches_all: Whether unexpected exceptions from the type's own code also become a `PayloadError`. A worker
            passes False: there such an exception is a failed try, and the next try may succeed.
        finds_subclasses: Whether an object without notes becomes the subclass that has exactly its fields.
        is_part: Whether the text is one argument, in which `{}` never stands for a missing payload.

    Raises:
        TypeError: JSON cannot be decoded into this type at all.
    """
    if isinstance(of_type, CustomPayload):
        return of_type.decoder()
    plan = of_type if isinstance(of_type, Plan) else plan_of(of_type)
    validate = decoder_of(plan)
    guess = with_subclasses(validate, plan) if finds_subclasses else validate

    def decode(text: str) -> Any:
        try:
            if not isinstance(text, NotedJson):
                return guess(text)
            return text.decoded(validate if _names_classes(text.note) else guess, plan)
        except Exception as error:
            # A job that was enqueued without a payload has `{}`.
            if plan.takes_none and text == "{}" and not is_part and not note_of(text).type:
                return None
            invalid = explained(error)
            if invalid is None and not catches_all:
                raise
            raise invalid or does_not_fit(f"its own code raised {type(error).__name__}") from None

    return decode


def _names_classes(note: Note) -> bool:
    return bool(note.type or note.part(0).type)


def runs_code(payload_type: Any) -> bool:
    """Returns whether decoding an annotation or a `CustomPayload` may call a validator or a default factory."""
    return payload_type.runs_code() if isinstance(payload_type, CustomPayload) else plan_of(payload_type).runs_code


def json_values(text: str) -> Any:
    """Decodes JSON text as JSON values, with the keys in their noted order."""
    return read_json(str(text), note_of(text), standard_classes=False)


def standard_values(text: str) -> Any:
    """Decodes a value of another program. Its standard classes are restored, and its own arrive as JSON values."""
    return read_json(str(text), note_of(text), standard_classes=True)


def whole_note(
    note: Note, survey: Survey, text: str, *, valid_as: Plan | None, is_final: bool, is_required: bool = True
) -> Note:
    """Adds the attributes of a whole value to its note. `valid_as` is a type that returns the value as it is."""
    # If the annotation runs code, text that it accepts today may fail its validation later.
    may_expire = valid_as is not None and valid_as.runs_code
    if may_expire or survey.has_rules:
        rules = records.rules_checksum(valid_as.source) if valid_as and may_expire else None
        note = replace(note, checksum=checksum_of(msgspec.json.decode(text)), valid_as=rules, is_final=is_final)
    return replace(note, is_new=True, is_required=is_required) if survey.is_new else note


def with_snapshot(text: str, value: Any, plan: Plan) -> Note:
    """Returns the note with which every later run decodes `text` as `value`, until its classes change."""
    note = note_of(text)
    if not _may_vary(text, value, plan):
        return note
    try:
        received = encode(value, as_input=True)
    except PayloadError:
        # The value has a part without a JSON form, which only validation can create.
        received = str(text)
    stored = msgspec.json.decode(received)
    source = checksum_of(msgspec.json.decode(str(text)))
    used = checksum_of(stored)
    fields = _fields_checksum(plan)
    old = note.snapshot
    if old is not None and (old.source, old.fields, old.note.checksum) == (source, fields, used):
        return note
    survey = Survey(in_jsonb=False, as_input=True, in_full=True)
    final = survey.note(value, plan)
    is_exact = not (survey.has_doubts or needs_pydantic(plan))
    if not is_exact:
        final = Revalidation(survey, is_finished=True, is_received=True).note(final, value, stored, value, plan)
    final = whole_note(final, survey, received, valid_as=None if plan.has_serializer else plan, is_final=True)
    snapshot = Snapshot(source, fields, final)
    if used != source:
        snapshot.text = received
        snapshot.is_partial = not is_exact and not _is_complete(value, received, final, plan)
    return replace(note, snapshot=snapshot)


def _may_vary(text: str, value: Any, plan: Plan) -> bool:
    """Returns whether another run could decode a text as another value, although no class has changed."""
    if plan.runs_code or (not plan.is_any and plan_of(type(value)).runs_code):
        return True
    note = note_of(text)
    if note.has_undeclared_class():
        return has_added_fields(str(text), value)
    if _names_classes(note) or not has_subclasses(plan):
        return False
    # Its fields may have chosen a subclass, which the next worker need not have imported.
    survey = Survey(in_jsonb=False)
    return survey.note(value, plan).has_undeclared_class()


def _is_complete(value: Any, text: str, note: Note, plan: Plan) -> bool:
    """Returns whether a value can be restored from its own text. Trying that is slow and runs its validators again."""
    with suppress(PayloadError, Unfit):
        return are_equal(value, from_notes(text, note, plan))
    return False


@annotations.cached
def _fields_checksum(plan: Plan) -> int:
    names = [f"{cls.__name__}.{field}" for cls in plan.record_classes for field in annotations.of_fields(cls)]
    return checksum_of(sorted(names))
