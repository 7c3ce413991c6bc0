"""`NotedJson`, the JSON text of a value together with its notes. Every decoder of `codec` applies them."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Self

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations, records
from rota.queue.payloads.codec import SelfDecoding, encode
from rota.queue.payloads.dict_order import in_order
from rota.queue.payloads.note import NO_NOTE, Note, Snapshot, checksum_of, format_notes, parse_notes
from rota.queue.payloads.note_reader import from_notes, restore
from rota.queue.payloads.note_writer import Use, note_on
from rota.queue.payloads.received import Received
from rota.queue.payloads.scalars import are_equal


class NotedJson(SelfDecoding):
    """JSON text that has notes. Only `str(text)` can be sent to the database or to another process."""

    __slots__ = ()

    def decoded(self, decode: Callable[[str], Any], annotation: Any) -> Any:
        """Returns the value, given the decoder for plain text."""
        return restore(str(self), self.note, decode, annotation)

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

    def decoded(self, decode: Callable[[str], Any], annotation: Any) -> Any:
        """Returns the value, given the decoder for plain text."""
        value = super().decoded(decode, annotation)
        self.note = with_snapshot(self, value, annotation)
        self.received.add(self, self.note)
        return value

    def part(self, key: str, text: str, note: Note = NO_NOTE) -> str:
        """Returns the text of one field, whose snapshot belongs to this value. `note` is the field's newer note."""
        part_note = self.note.part(key)
        if note is not NO_NOTE:
            part_note = msgspec.structs.replace(note, snapshot=part_note.snapshot)
        return self._parts.setdefault(key, ReceivedJson(text, part_note, self.received))

    def new_notes(self) -> str | None:
        """Returns the notes that must be stored before a step depends on the value, or None if they are."""
        parts = {key: part.note for key, part in self._parts.items() if part.note is not part._stored}
        if not parts and self.note is self._stored:
            return None
        return format_notes(msgspec.structs.replace(self.note, parts=self.note.parts | parts))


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


def json_values(text: str) -> Any:
    """Decodes JSON text without a type, with the keys in their noted order."""
    return in_order(msgspec.json.decode(str(text)), note_of(text))


def with_snapshot(text: str, value: Any, annotation: Any) -> Note:
    """Returns the note with which every later run decodes `text` as `value`, until its classes change."""
    note = note_of(text)
    if not (records.runs_code(annotation) or records.runs_code(type(value))):
        return note
    try:
        received = encode(value, as_input=True)
    except PayloadError:
        # The value has a part without a JSON form, which only validation can create.
        received = str(text)
    source = checksum_of(msgspec.json.decode(str(text)))
    used = checksum_of(msgspec.json.decode(received))
    fields = _fields_checksum(annotation)
    old = note.snapshot
    if old is not None and (old.source, old.fields, old.note.checksum) == (source, fields, used):
        return note
    sent = msgspec.structs.replace(note, snapshot=None)
    is_as_sent = sent.checksum == source == used and sent.valid_as == records.rules_checksum(annotation)
    if is_as_sent and _describes(sent, value):
        # Reusing the sender's note saves a walk over a large value.
        final = msgspec.structs.replace(sent, is_final=True, merge_rules=None)
    else:
        final = note_on(value, received, Use.REPLAYED, again=value, valid_as=annotation)
    snapshot = Snapshot(source, fields, final)
    if used != source:
        snapshot.text = received
        snapshot.is_partial = not _is_complete(value, received, final, annotation)
    return msgspec.structs.replace(note, snapshot=snapshot)


def _describes(note: Note, value: Any) -> bool:
    """Returns whether a note has the class and today's rules of a record, or of the records in a list."""
    if type(value) is list:
        # If all items share one note, the first stands for the others.
        items = value if note.parts else value[:1]
        return all(_describes(note.part(index), item) for index, item in enumerate(items))
    cls = value.__class__
    return note.type == records.name_of(cls) and note.rules.items() <= records.field_rules(cls).items()


def _is_complete(value: Any, text: str, note: Note, annotation: Any) -> bool:
    """Returns whether a value can be restored from its own text. Trying that is slow and runs its validators again."""
    classes = filter(annotations.is_record, annotations.classes_in(annotation))
    if note.valid_as is not None and _has_all_fields(note, {records.name_of(cls): cls for cls in classes}):
        return True
    with suppress(PayloadError):
        return are_equal(value, from_notes(text, note, annotation))
    return False


def _has_all_fields(note: Note, classes: dict[str, Any]) -> bool:
    cls = classes.get(note.type or "")
    declared = records.fields(cls) if cls else {}
    if note.rules.keys() != declared.keys():
        return False
    return all(_has_all_fields(part, classes) for part in (note.each, *note.parts.values()) if part)


@annotations.cached
def _fields_checksum(annotation: Any) -> int:
    names = []
    for cls in annotations.classes_in(annotation):
        if annotations.is_record(cls):
            names += [f"{cls.__name__}.{field}" for field in annotations.of_fields(cls)]
    return checksum_of(sorted(names))
