"""The notes that only the result of a step has. They share a JSON object with those of `queue.payloads.note`.

One names the declared type. One keeps the origin of op results; see `rota.steps.result_origins`.

Releases before 0.8 also wrote a note under the path of each part that JSON had changed. Their bytes stay Base64 text,
which a program may decode, but fail the job if they are used as if they were bytes. A path also names a subclass that
the other notes do not restore.
"""

from contextlib import suppress
from typing import Any, Final, NoReturn

import msgspec

from rota.errors import PayloadError, StepError
from rota.queue.payloads import annotations
from rota.queue.payloads.class_changes import has_added_fields
from rota.queue.payloads.classes import descendants, description
from rota.queue.payloads.decoders import INVALID, converted
from rota.queue.payloads.losses import Lost
from rota.queue.payloads.note import DECLARED, Note, parse_notes
from rota.queue.payloads.noted import note_of, noted, with_snapshot
from rota.queue.payloads.plans import Plan, plan_of
from rota.queue.payloads.records import fields_of
from rota.queue.payloads.scalars import are_equal
from rota.queue.payloads.subclasses import has_subclasses, rebuilt
from rota.queue.steps import Step
from rota.steps.replay import run_again
from rota.steps.result_origins import has_local_results, local_paths, mark_local
from rota.steps.results import Signature, decode_result

_BYTES: Final = "bytes"
_COLLISION: Final = "colliding keys"
_LOCAL: Final = "local"
"""The key of the note on op results. A path starts with `$`."""


def notes_on(value: Any, text: str, signature: Signature) -> str | None:
    """Returns all notes for a result that is stored as `text`."""
    note, local = note_of(text), []
    with suppress(PayloadError):
        if has_local_results(value):
            local = local_paths(value, signature.decode(text))
        if _may_be_input(value, note, signature.plan) and not are_equal(got := signature.decode(text), value):
            note = with_snapshot(text, got, signature.plan)
    notes = msgspec.to_builtins(note)
    if local:
        notes[_LOCAL] = local
    if signature.plan.record_classes and (declared := _declared(signature.plan)):
        notes[DECLARED] = declared
    return msgspec.json.encode(notes).decode() if notes else None


@annotations.cached
def _declared(plan: Plan) -> Any:
    return description(plan.annotation)


def _may_be_input(value: Any, note: Note, plan: Plan) -> bool:
    """Returns whether validators, default factories or the choice of a subclass may still change a result."""
    if plan.runs_code:
        return note.valid_as is None
    if not plan.record_classes:
        return False
    has_dicts = type(value) is dict or (type(value) is list and dict in map(type, value))
    return has_dicts and has_subclasses(plan)


def result_of(step: Step, signature: Signature) -> Any:
    """Decodes the result of a step that is done. Raises `StepError` if it does not fit the type."""
    text = step.result or "null"
    result = decode_result(step.name, noted(text, parse_notes(step.notes)), signature.decode)
    return result if step.notes is None else with_notes(step.name, result, text, step.notes)


def may_gain_fields(step: Step, plan: Plan) -> bool:
    """Returns whether a class in a stored result may generate the value of a field that was added since."""
    return plan.runs_code or parse_notes(step.notes).has_undeclared_class()


def notes_on_added_fields(step: Step, result: Any, plan: Plan) -> str | None:
    """Returns the notes with which later runs get the same values for added fields, unless those are stored."""
    text = step.result or "null"
    if not has_added_fields(text, result):
        return None
    stored = noted(text, parse_notes(step.notes))
    snapshot = with_snapshot(stored, result, plan).snapshot
    if snapshot is note_of(stored).snapshot:
        return None
    return msgspec.json.encode(msgspec.json.decode(step.notes or "{}") | {"snapshot": snapshot}).decode()


def with_notes(name: str, got: Any, text: str, notes: str) -> Any:
    """Applies the notes of a step to its decoded result. One that does not fit the current code is ignored."""
    by_path = msgspec.json.decode(notes)
    local = by_path.pop(_LOCAL, None)

    def change(part: Any, stored: Any, path: str) -> Any:
        if (note := by_path.get(path)) is None:
            return part
        where = f"{path} in the result of step {name!r}"
        if note == _COLLISION:
            problem = f"{where} has lost entries whose keys are equal in JSON. Use string keys, and {run_again()}"
            return Lost(problem, StepError)
        if note == _BYTES and type(part) is str:
            part = _Base64(part)
            part.problem = f"{where} was binary, and is Base64 text. Declare its type, as with type=bytes, and retry."
        elif fields_of(part) is not None:
            # The last of that name, because `slots=True` replaces a class.
            for cls in [cls for cls in descendants(type(part)) if _name(cls) == note][-1:]:
                subclass = converted(plan_of(cls, True), stored)
                return part if subclass is INVALID else subclass
        return part

    if any(key.startswith("$") for key in by_path):
        got = rebuilt(got, msgspec.json.decode(text), change)
    if local:
        mark_local(got, local)
    return got


def _name(cls: type) -> str:
    return f"{cls.__module__}.{cls.__qualname__}"


def _refuse(value: Any, *_: Any, **__: Any) -> NoReturn:
    raise StepError(value.problem)


class _Base64(str):
    """Base64 text. It refuses the operations that would silently give another answer than the bytes."""

    __slots__ = ("problem",)
    problem: str

    __len__ = __iter__ = __getitem__ = __bytes__ = decode = split = rsplit = splitlines = lower = upper = _refuse
    __hash__ = str.__hash__

    def __bool__(self) -> bool:
        return self != ""

    def __eq__(self, other: object) -> bool:
        return _refuse(self) if isinstance(other, bytes | bytearray) else str.__eq__(self, other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def strip(self, chars: str | None = None, /) -> str:
        return _refuse(self) if chars is None else str.strip(self, chars)

    def rstrip(self, chars: str | None = None, /) -> str:
        return _refuse(self) if chars is None else str.rstrip(self, chars)
