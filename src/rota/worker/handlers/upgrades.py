"""Applies a task's `upgrade` function while a payload is decoded. Pure.

The stored payload never changes, so that an older worker can still run the job, and each run converts the same input.
"""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec
from msgspec.structs import replace

from rota.errors import PayloadError
from rota.queue.payloads.codec import encode
from rota.queue.payloads.note import NO_NOTE, Note
from rota.queue.payloads.noted import Decode, ReceivedJson, note_of, noted, standard_values
from rota.queue.payloads.scalars import are_equal
from rota.worker.completions.tracebacks import place_of
from rota.worker.handlers.task_arguments import Argument, Arguments, split_fields

type Upgrade = Callable[[dict[str, Any]], Mapping[str, Any]]


def upgrading(arguments: Arguments, upgrade: Upgrade, *, is_alias: bool) -> Decode:
    """Returns a decoder that converts the payloads that do not fit, and with `is_alias` those that do."""
    decode = arguments.decoder()

    def decode_upgraded(text: str) -> Any:
        if not is_alias or note_of(text).is_current:
            try:
                return decode(text)
            except PayloadError:
                pass
        return decode(_converted(text, arguments, upgrade))

    return decode_upgraded


def as_current(text: str) -> str:
    """Marks a payload that has the task's current parameters, although its job has a former name."""
    return noted(text, replace(note_of(text), is_current=True))


def _converted(text: str, arguments: Arguments, upgrade: Upgrade) -> str:
    """Returns the payload after the upgrade. A value that it passes on keeps its stored text and its notes."""
    try:
        stored = split_fields(str(text))
    except msgspec.DecodeError:
        raise arguments._not_an_object() from None
    given, unchanged = standard_values(text), standard_values(text)
    fields, notes = [], {}
    for name, value in _call(upgrade, dict(given), kind=arguments._kind).items():
        source = next((key for key in (name, *given) if key in given and given[key] is value), None)
        if source is not None and are_equal(value, unchanged[source]):
            part = noted(str(stored[source], "utf-8"), note_of(text).part(source))
        else:
            try:
                part = (arguments._find(name) or Argument(Any)).encode(value)
            except PayloadError as error:
                raise arguments._invalid(name, error) from None
        fields.append(f"{encode(name)}:{part}")
        notes[name] = note_of(part)
    converted, note = f"{{{','.join(fields)}}}", Note(parts=notes)
    if not isinstance(text, ReceivedJson):
        return noted(converted, note)
    received = _ReceivedUpgrade(converted, note)
    received.source = text
    return received


def _call(upgrade: Upgrade, given: dict[str, Any], *, kind: str) -> Mapping[str, Any]:
    try:
        returned = upgrade(given)
    except Exception as error:
        # Its message may quote an argument, and `rota doctor` prints this one.
        where = f" ({place})" if (place := place_of(error)) else ""
        raise PayloadError(f"The upgrade function of task {kind!r} raised {type(error).__name__}{where}.") from error
    if not isinstance(returned, Mapping) or not all(isinstance(name, str) for name in returned):
        raise PayloadError(
            f"The upgrade function of task {kind!r} returned {type(returned).__name__}: "
            "return a dict of the arguments by name."
        )
    return returned


class _ReceivedUpgrade(ReceivedJson):
    """A converted payload. The snapshots of its arguments are stored with its source, under keys of their own."""

    __slots__ = ("source",)
    source: ReceivedJson

    def part(self, key: str, text: str, note: Note = NO_NOTE) -> str:
        # A copy counts as a newer note even if it is empty.
        return self.source.part(f"$upgraded.{key}", text, replace(self.note.part(key) if note is NO_NOTE else note))
