"""Says why a stored value does not fit this program's code, without quoting the value.

The answers appear in the logs of a deploy, which more people can read than the jobs.
"""

import re
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from rota.errors import PayloadError
from rota.queue.payloads import annotations, classes, records
from rota.queue.payloads.note import ANY_VALUE, DECLARED, Note, parse_notes
from rota.queue.payloads.noted import Decode, decoder, note_of, noted
from rota.queue.payloads.plans import plan_of

_NAME: Final = r"\w{1,80}"
_REASONS: Final = (
    (rf"^Task .* has no parameter '({_NAME})'", r"the task has no parameter \1"),
    (rf"^Invalid arguments .* missing a required argument: '({_NAME})'\.$", r"the argument \1 is missing"),
    (r"^The payload of task .* must be an object", "the payload is not an object"),
    (r"^The upgrade function of task '.*' ((?:raised|returned) .*)\.$", r"the upgrade function \1"),
    (r"It has a ([\w.:]{1,200}), which this process has not imported", r"the class \1 is not imported"),
)
"""Patterns for the messages of decoders, and what may be repeated of each."""
_DETAILS: Final = (
    (rf"Object missing required field `({_NAME})`\.$", r"the field \1 is missing"),
    (rf"\.({_NAME}): Field required\.$", r"the field \1 is missing"),
    (rf" lacks the field `({_NAME})`\.$", r"the field \1 is missing"),
    (r"Expected `([a-z |]+)`, got `([a-z]+)`\.$", r"expected \1, got \2"),
    (r"Input should be a valid ([a-z]+)", r"expected a valid \1"),
    (r"Object contains unknown field|Extra inputs are not permitted", "it has an unknown field"),
    (r"Invalid enum value", "it is not one of the choices"),
)
"""The same for messages about a part of a value."""


def misfit_of(decode: Decode, text: str, *, whole: str = "the payload") -> str | None:
    """Returns why `decode` refuses JSON text, or None if it does not. `whole` names the value."""
    try:
        decode(text)
    except PayloadError as error:
        return _reason(error, whole)
    except Exception as error:
        return f"decoding {whole} raised {type(error).__name__}"
    return None


def _reason(error: PayloadError, whole: str) -> str:
    if reason := _translated(str(error), _REASONS):
        return reason
    # A deeper part of the path may be the key of a dict.
    field = re.match(rf"\$\.({_NAME})", error.path)
    invalid = f"{field[1]} in {whole} is invalid" if field else f"{whole} is invalid"
    detail = _translated(str(error), _DETAILS)
    return f"{invalid}: {detail}" if detail else invalid


def _translated(message: str, patterns: tuple[tuple[str, str], ...]) -> str | None:
    for pattern, template in patterns:
        if found := re.search(pattern, message):
            return found.expand(template)
    return None


def value_misfits(text: str, notes: str) -> set[str]:
    """Checks a value against the classes in its notes, and a step's result against the type that it had then."""
    value = noted(text, parse_notes(notes))
    described = msgspec.json.decode(notes).get(DECLARED)
    if described is None or (declared := classes.from_description(described)) is None:
        # A declared class that is gone may have a successor that fits.
        return class_misfits(value)
    name = declared.__name__ if isinstance(declared, type) else "value"
    reason = misfit_of(partial(_decode_as, declared), value, whole=f"a stored {name}")
    return {reason} if reason else class_misfits(value)


def class_misfits(text: str) -> set[str]:
    """Checks a value against the classes that its notes name."""
    whole = note_of(text)
    return set(_check(whole, msgspec.json.decode(str(text)), whole))


def _check(note: Note, stored: Any, whole: Note) -> Iterator[str]:
    if stored is None or note.lost or classes.is_local(note):
        return
    if missing := _missing_class(note, is_required=whole.is_required):
        yield f"the class {missing} is not imported"
        return
    cls = classes.class_of_note(note) if note.kind else classes.imported_class(note.type or "")
    if cls is not None and annotations.is_record(cls):
        if note is not whole:
            # A part has no checksum of its own, without which a validator could not be overridden as in the whole.
            checksum = None if whole.checksum is None else ANY_VALUE
            note = replace(note, checksum=checksum, is_new=whole.is_new, is_required=whole.is_required)
        part = noted(msgspec.json.encode(stored).decode(), note)
        if reason := misfit_of(partial(_decode_as, Any if note.kind else cls), part, whole=f"a stored {cls.__name__}"):
            yield reason
    elif isinstance(stored, list):
        for index, item in enumerate(stored):
            yield from _check(note.part(index), item, whole)
    elif isinstance(stored, dict):
        for key, item in stored.items():
            yield from _check(note.part(key), item, whole)
            if note.keys is not None:
                yield from _check(note.keys.part(key), key, whole)


def _decode_as(annotation: Any, text: str) -> Any:
    return decoder(plan_of(annotation, True), finds_subclasses=True)(text)


def _missing_class(note: Note, *, is_required: bool) -> str | None:
    """Returns the name of a class that no annotation declares, and that a worker would not find."""
    if note.kind and ":" in note.kind:
        is_needed = is_required or not classes.is_foreign(note.kind)
        return note.kind if is_needed and classes.class_of_note(note) is None else None
    bases = [base for base in map(classes.imported_class, note.bases) if base is not None]
    if not bases:
        return None
    classes.import_if_lazy((note.type or "").partition(":")[0])
    subclasses = {records.name_of(cls) for base in bases for cls in classes.descendants(base)}
    return None if note.type in subclasses else note.type
