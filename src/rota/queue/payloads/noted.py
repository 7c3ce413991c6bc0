"""`NotedJson`, the JSON text of a value together with its notes. Every decoder of `codec` applies them."""

from collections.abc import Callable
from typing import Any, Self

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations, records
from rota.queue.payloads.codec import SelfDecoding, encode
from rota.queue.payloads.dict_order import in_order
from rota.queue.payloads.note import NO_NOTE, Note, Snapshot, checksum_of, format_notes, parse_notes
from rota.queue.payloads.note_reader import from_notes, restore
from rota.queue.payloads.note_writer import note_on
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
    """JSON text that a job decodes again in each replay. Decoding it takes a snapshot, if its type needs one."""

    __slots__ = ("_parts", "_stored")
    _parts: dict[str, "ReceivedJson"]
    _stored: Note

    def __new__(cls, text: str, note: Note) -> Self:
        """Takes the text and its stored note."""
        self = super().__new__(cls, text)
        self.note, self._stored, self._parts = note, note, {}
        return self

    def decoded(self, decode: Callable[[str], Any], annotation: Any) -> Any:
        """Returns the value, given the decoder for plain text."""
        value = super().decoded(decode, annotation)
        self.note = with_snapshot(self, value, annotation)
        return value

    def part(self, key: str, text: str, note: Note = NO_NOTE) -> str:
        """Returns the text of one field, whose snapshot belongs to this value. `note` is the field's newer note."""
        own = self.note.part(key)
        note = own if note is NO_NOTE else msgspec.structs.replace(note, snapshot=own.snapshot)
        return self._parts.setdefault(key, ReceivedJson(text, note))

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
    return text.note if isinstance(text, NotedJson) else NO_NOTE


def notes_of(text: str | None) -> str | None:
    """Returns the notes of JSON text as they are stored."""
    return format_notes(text.note) if isinstance(text, NotedJson) else None


def with_its_notes(text: str | None) -> tuple[str | None, str | None]:
    """Returns plain text and its notes, for a statement or another process."""
    return (str(text), format_notes(text.note)) if isinstance(text, NotedJson) else (text, None)


def json_values(text: str) -> Any:
    """Decodes JSON text without a type, with the keys in their noted order."""
    return in_order(msgspec.json.decode(str(text)), note_of(text))


def with_snapshot(text: str, value: Any, annotation: Any) -> Note:
    """Returns the note with which every later run decodes `text` as `value`."""
    note = note_of(text)
    if not (records.runs_code(annotation) or records.runs_code(type(value))):
        return note
    source, fields = checksum_of(msgspec.json.decode(str(text))), _fields_checksum(annotation)
    if note.snapshot is not None and (note.snapshot.source, note.snapshot.fields) == (source, fields):
        return note
    try:
        received = encode(value, as_input=True)
    except PayloadError:
        # The value has a part without a JSON form, which only validation can create.
        received = str(text)
    final = note_on(value, received, in_jsonb=False, valid_as=annotation, is_final=True)
    snapshot = Snapshot(source, fields, final)
    if checksum_of(msgspec.json.decode(received)) != source:
        snapshot.text, snapshot.is_partial = received, not are_equal(value, from_notes(received, final, annotation))
    return msgspec.structs.replace(note, snapshot=snapshot)


@annotations.cached
def _fields_checksum(annotation: Any) -> int:
    classes = filter(annotations.is_record, annotations.classes_in(annotation))
    return checksum_of(sorted(f"{cls.__name__}.{name}" for cls in classes for name in annotations.of_fields(cls)))
