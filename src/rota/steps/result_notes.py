"""The notes that only the result of a step has. They share a JSON object with those of `queue.payloads.note`.

Each is stored under the path of a part that JSON has changed. Bytes stay Base64 text, which a program may decode, but
fail the job if they are used as if they were bytes. A path also names a subclass that the other notes do not restore,
as in all steps of release 0.4.0. The notes also keep the origin of op results; see `rota.steps.result_origins`.
"""

from base64 import b64encode
from contextlib import suppress
from typing import Any, Final, NoReturn

import msgspec

from rota.errors import PayloadError, StepError
from rota.queue.payloads.codec import class_decoder, encode, fields_of
from rota.queue.payloads.differences import find_losses, parts
from rota.queue.payloads.noted import note_of, with_snapshot
from rota.queue.payloads.scalars import are_equal
from rota.queue.payloads.subclasses import descendants, rebuilt
from rota.steps.replay import run_again
from rota.steps.result_origins import has_local_results, local_paths, mark_local
from rota.steps.results import Signature

_BYTES: Final = "bytes"
_COLLISION: Final = "colliding keys"
_LOCAL: Final = "local"
"""The key of the note on op results. A path starts with `$`."""


def notes_on(value: Any, text: str, signature: Signature, *, changed: bool) -> str | None:
    """Returns all notes for a result that is stored as `text`. `changed` says whether JSON has changed it."""
    note, by_path = note_of(text), dict[str, object]()
    with suppress(PayloadError):
        if changed:
            by_path |= _changes(value, signature.decode(str(text)))
    with suppress(PayloadError):
        if has_local_results(value) and (paths := local_paths(value, signature.decode(text))):
            by_path[_LOCAL] = paths
        if signature.type.runs_code and not are_equal(got := signature.decode(text), value):
            note = with_snapshot(text, got, signature.type.annotation)
    notes = msgspec.to_builtins(note) | by_path
    return msgspec.json.encode(notes).decode() if notes else None


def _changes(value: Any, got: Any) -> dict[str, str]:
    arrived = {path: part for path, part, _ in parts(got, "$", skip=())}
    notes = {loss.path: _COLLISION for loss in find_losses(value, in_models=False)}
    for path, part, in_record in parts(value, "$"):
        other = arrived.get(path)
        if isinstance(part, bytes | bytearray | memoryview):
            if not in_record and type(other) is str and other == b64encode(part).decode():
                notes[path] = _BYTES
        elif type(other) not in (type(part), dict) and fields_of(part) is not None:
            notes[path] = _name(type(part))
    return notes


def with_notes(name: str, got: Any, text: str, notes: str) -> Any:
    """Applies the notes of a step to its decoded result. One that does not fit the current code is ignored."""
    by_path = msgspec.json.decode(notes)
    local = by_path.pop(_LOCAL, None)

    def change(part: Any, stored: Any, path: str) -> Any:
        if (note := by_path.get(path)) is None:
            return part
        where = f"{path} in the result of step {name!r}"
        if note == _COLLISION:
            return _Lost(f"{where} has lost entries whose keys are equal in JSON. Use string keys, and {run_again()}")
        if note == _BYTES and type(part) is str:
            part = _Base64(part)
            part.problem = f"{where} was binary, and is Base64 text. Declare its type, as with type=bytes, and retry."
        elif fields_of(part) is not None:
            # The last of that name, because `slots=True` replaces a class.
            for cls in [cls for cls in descendants(type(part)) if _name(cls) == note][-1:]:
                try:
                    return class_decoder(cls)(encode(stored))
                except PayloadError, TypeError, NameError:
                    return part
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


class _Lost:
    """Stands for a mapping that has lost entries, and refuses every use."""

    def __init__(self, problem: str) -> None:
        self.problem = problem

    __len__ = __iter__ = __getitem__ = __eq__ = __hash__ = __str__ = get = keys = values = items = _refuse
