"""Applies a task's `upgrade` function while a payload is decoded. Pure.

The stored payload never changes, so that an older worker can still run the job, and each run converts the same input.
"""

from collections.abc import Callable, Mapping, Set
from contextlib import suppress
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
    """Returns a decoder that converts the payloads that do not fit the named parameters, and with `is_alias` all."""
    decode = arguments.decoder()

    def decode_upgraded(text: str) -> Any:
        if _may_be_current(text, arguments, is_alias=is_alias):
            try:
                return decode(text)
            except PayloadError:
                pass
        return decode(_converted(text, arguments, upgrade))

    return decode_upgraded


def upgraded_text(text: str, *, arguments: Arguments, upgrade: Upgrade, is_alias: bool) -> str:
    """Returns the text that `upgrading` decodes."""
    if _may_be_current(text, arguments, is_alias=is_alias):
        with suppress(PayloadError):
            arguments.decoder()(text)
            return text
    return _converted(text, arguments, upgrade)


def _may_be_current(text: str, arguments: Arguments, *, is_alias: bool) -> bool:
    return note_of(text).is_current or not (is_alias or arguments.has_extra(text))


def as_current(text: str) -> str:
    """Marks a payload that has the task's current parameters, although its job has a former name."""
    # With a class of its own, it does not merge with the former arguments of a duplicate.
    return noted(text, replace(note_of(text), is_current=True, merge_class="@current"))


def _converted(text: str, arguments: Arguments, upgrade: Upgrade) -> str:
    """Returns the payload after the upgrade. A value that it passes on keeps its stored text and its notes."""
    try:
        stored = split_fields(str(text))
    except msgspec.DecodeError:
        raise arguments._not_an_object() from None
    given, unchanged = standard_values(text), standard_values(text)
    fields, notes = [], {}
    returned = _call(upgrade, dict(given), kind=arguments._kind)
    _check_nothing_lost(text, unchanged, returned, upgrade, kind=arguments._kind)
    for name, value in returned.items():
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


def _check_nothing_lost(
    text: str, stored: Mapping[str, Any], returned: Mapping[str, Any], upgrade: Upgrade, *, kind: str
) -> None:
    """Raises `PayloadError` if a payload has an argument under two names, and the upgrade has overwritten one."""
    removed = stored.keys() - returned.keys()
    if not removed:
        return

    def is_same_without(left_out: Set[str], name: str) -> bool:
        given = {key: value for key, value in standard_values(text).items() if key not in left_out}
        with suppress(PayloadError, KeyError):
            return are_equal(_call(upgrade, given, kind=kind)[name], returned[name])
        return False

    for name, value in stored.items():
        if name in removed or value in (None, [], {}) or are_equal(value, returned[name]):
            continue
        # A conversion depends on the stored value. A replacement depends on the removed arguments instead.
        if is_same_without({name}, name) and not is_same_without(removed, name):
            raise PayloadError(
                f"The upgrade function of task {kind!r} overwrites the stored argument {name[:80]!r} with a former "
                "one, which this job has too. Combine the two there, or discard the stored one with `del`."
            )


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
