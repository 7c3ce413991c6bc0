"""The rule for stored values: the reader gets the value or a documented conversion, or the writer learns its path.

Notes keep what the JSON text cannot show. A payload whose text lacks some of its data is refused. The result of a
finished step, and bytes that arrive as text, only warn.

The check decodes the JSON text as the reader will, and compares the two values. How much it can refuse depends on what
the writer knows: `PayloadType` has the reader's type, `encode_for_unknown_handler` only the value's own class, and
`encode_output` no reader at all. A value that consists only of JSON values is stored exactly as it is, without a check.
"""

import dataclasses
import functools
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from datetime import datetime
from itertools import chain
from typing import Any, Final, get_args, get_origin
from uuid import UUID

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations, merging
from rota.queue.payloads.adapters import Adapter
from rota.queue.payloads.changes import warn_once
from rota.queue.payloads.codec import (
    INVALID,
    MASKED,
    accepts_none,
    decoder,
    encode,
    is_plain,
    needs_adapter,
    short_path,
)
from rota.queue.payloads.dict_order import note_on_json, note_on_keys
from rota.queue.payloads.differences import (
    SCALARS,
    Difference,
    count_records,
    find_base64,
    find_differences,
    find_losses,
    find_unreadable,
)
from rota.queue.payloads.lost_types import warn_of_lost_types
from rota.queue.payloads.note_writer import Use, note_on
from rota.queue.payloads.noted import note_of, noted
from rota.queue.payloads.records import is_pydantic, runs_code
from rota.queue.payloads.scalars import ATOMS

Write = Callable[..., str]
"""`encode`, with the options for the place where a value is stored."""

_SIMPLE: Final = tuple(SCALARS - {datetime})
"""The scalars that need no notes. A datetime may need one on its time zone."""
_COUNTS: Final = {"id": UUID(int=0), "jobs": 0, "done": 0, "failed": 0, "cancelled": 0, "expired": 0}
"""A sample of the field `batch`, which the database adds to the payload of a batch's follow-up."""


class PayloadType:
    """Encodes and checks values for the type that a handler takes. `decode` replaces the type's usual decoder.

    With `kind`, `encode` issues a `PayloadWarning` for a value that loses its type. Its path starts with `root`.

    Raises:
        TypeError: JSON cannot be decoded into that type.
        NameError: One of its annotations cannot be resolved.
    """

    takes_base64 = True
    """Whether bytes that arrive as text are accepted."""

    def __init__(
        self,
        annotation: Any,
        decode: Callable[[str], Any] | None = None,
        adapter: Adapter | None = None,
        *,
        kind: str | None = None,
    ) -> None:
        self.kind = kind
        self.root = "$"
        self.annotation = annotation
        self._adapter = adapter or Adapter(annotation)
        self._decode = decode or decoder(annotation, catches_all=True, adapter=self._adapter)
        self._needs_adapter = needs_adapter(annotation)
        self._none = "null" if accepts_none(annotation) else "{}"
        self._takes_json = annotation in (Any, dict, dict[str, Any])
        self._trusts_eq = _has_reliable_eq(annotation)
        self._records = list(filter(annotations.is_record, annotations.classes_in(annotation)))
        self.runs_code = runs_code(annotation)
        self._is_simple = not self.runs_code and _is_simple(annotation)

    def has_subclasses(self) -> bool:
        """Returns whether a value may contain a subclass of a declared class."""
        return any(map(type.__subclasses__, self._records))

    def encode(self, value: Any) -> str:
        """Returns the JSON text of a payload.

        Raises:
            PayloadError: A field cannot be stored, or would not arrive unchanged. The error has its path.
        """
        if value is None:
            return self._none
        if type(value) is dict and self._takes_json and _is_flat(value, ATOMS):
            return _with_order(value, encode(value))
        decoded: dict[str, Any] = {}
        text, difference = self.try_encode(value, encode, what="payload", decoded=decoded)
        if difference is not None:
            if not (difference.is_base64 and self.takes_base64):
                raise refusal("payload", difference)
            warn_once(describe("payload", difference))
        if decoded and self.kind is not None and decoded.get(text, value) is not value:
            warn_of_lost_types(value, decoded[text], self.annotation, kind=self.kind, root=self.root)
        return text

    def try_encode(
        self, value: Any, write: Write, *, what: str, finished: bool = False, decoded: dict[str, Any] | None = None
    ) -> tuple[str, Difference | None]:
        """Returns the JSON text of a value with its notes, and the first way in which it would differ in the handler.

        Args:
            finished: Whether the value is the result of a step, which is stored as text. Minor differences are then
                left out, except that it does not fit the type.
            decoded: Receives the handler's value for each JSON text that was tried, or `value` if they are equal.

        Raises:
            PayloadError: The value cannot be stored at all.
        """
        decoded = {} if decoded is None else decoded
        if self._needs_adapter:
            return self._adapted(value, write, what=what, finished=finished, decoded=decoded)
        try:
            text = write(value, what=what)
        except PayloadError:
            if not self._adapter.fills_gap:
                raise
            return self._adapted(value, write, what=what, finished=finished, decoded=decoded)
        if type(value) is dict and self._takes_json and _is_flat(value):
            if not _is_flat(value, ATOMS):
                decoded[text] = self._decode(text)
            if not finished:
                text = _with_order(value, text)
            return text, None
        if is_plain(value, text):
            if not finished and not self._is_simple:
                text = noted(text, note_on_json(value))
            return text, None
        difference = self._difference(value, text, finished=finished, decoded=decoded)
        if difference is None or self.annotation is Any:
            return self._with_notes(value, text, difference, finished=finished, decoded=decoded)

        # The usual dump of a pydantic model has computed fields and aliases that its class may not read.
        other = write(value, what=what, as_input=True)
        if other != text:
            left = self._difference(value, other, finished=finished, decoded=decoded)
            only_other_fits = finished and not self._fits(text) and self._fits(other)
            # Of all differences, only bytes that arrive as text may be accepted.
            is_better = left is None or (left.is_base64 and not difference.is_base64)
            if only_other_fits or is_better:
                return self._with_notes(value, other, left, finished=finished, decoded=decoded)
        if not self._fits(text) and self._adapter.fills_gap:
            return self._adapted(value, write, what=what, finished=finished, decoded=decoded)
        return self._with_notes(value, text, difference, finished=finished, decoded=decoded)

    def _with_notes(
        self, value: Any, text: str, difference: Difference | None, *, finished: bool, decoded: dict[str, Any]
    ) -> tuple[str, Difference | None]:
        """Adds the notes to a text that has this difference without them, and returns the difference that is left."""
        if self._is_simple and not self.has_subclasses():
            return text, difference
        valid_as = self.annotation if difference is None else Any
        use = Use.REPLAYED if finished else Use.PAYLOAD
        note = note_on(value, text, use, again=decoded.get(text, INVALID), valid_as=valid_as)
        if difference is None:
            return noted(text, note), None
        left = self._difference(value, noted(text, note), finished=finished, decoded={})
        is_required = left is None and not finished
        return noted(text, msgspec.structs.replace(note, is_required=is_required)), left

    def _adapted(
        self, value: Any, write: Write, *, what: str, finished: bool, decoded: dict[str, Any]
    ) -> tuple[str, Difference | None]:
        """Returns the valid JSON form from which pydantic restores the most records, or raises `PayloadError`."""
        records = count_records(value)
        # The texts that arrive unchanged, each with the number of records that the reader gets from it.
        accepted: dict[str, int] = {}
        # The first text that arrives unchanged only with its notes.
        restorable = None
        errors = []
        # pydantic leaves out the fields of a subclass, which the value's usual form has.
        for form in chain(self._adapter.dumps(value), [value]):
            try:
                text = write(form, what=what, as_input=True)
            except PayloadError as error:
                errors.append(error)
                continue
            difference = self._difference(value, text, finished=finished, decoded=decoded)
            if difference is None:
                # Where a type allows any value, a record that it does not recognize in this form arrives as a dict.
                accepted[text] = records
                with suppress(PayloadError):  # The follow-up of a batch still lacks a field.
                    accepted[text] = count_records(self._decode(text))
                if accepted[text] >= records:
                    break
                continue
            text, difference = self._with_notes(value, text, difference, finished=finished, decoded=decoded)
            if difference is None:
                restorable = restorable or text
            else:
                errors.append(refusal(what, difference))
        if accepted:
            best = max(accepted, key=accepted.__getitem__)
            return self._with_notes(value, best, None, finished=finished, decoded=decoded)
        if restorable is None:
            raise errors[0]
        return restorable, None

    def merge_rules(self, value: Any) -> merging.Rules:
        """Returns the rules by which a merge key combines this payload with an earlier one."""
        return merging.rules_for(self.annotation, value)

    def for_batch(self, text: str) -> str:
        """Checks and returns the payload of a batch's follow-up. If it is an object, the database adds a field `batch`.

        Raises:
            PayloadError: The added field would make the payload invalid.
        """
        if text == "null":
            if self._fits(_with_counts("{}")):
                return "{}"
            return text
        if text.startswith("{") and self._fits(text) and not self._fits(_with_counts(text)):
            raise PayloadError(
                "The follow-up of a batch gets the counts in $.batch, which the task's type does not accept: "
                "add the field `batch: rota.BatchCounts | None = None`.",
                path="$.batch",
            )
        return text

    def _fits(self, text: str) -> bool:
        try:
            self._decode(text)
        except PayloadError:
            return False
        return True

    def _difference(self, value: Any, text: str, *, finished: bool, decoded: dict[str, Any]) -> Difference | None:
        """Decodes a text as the reader will, and returns the first way in which the result differs from the value."""
        try:
            got = self._decode(text)
        except PayloadError as error:
            return self._why_unfit(value, text, error, finished=finished)
        try:
            if self._trusts_eq and got == value:
                decoded[text] = value
                return None
        except TypeError, ValueError, ArithmeticError, AttributeError, RecursionError:
            pass
        decoded[text] = got
        if self.annotation is Any:
            # Of all that a model leaves out, only a masked secret is not minor.
            may_have_secret = "*****" in text
            changes = find_losses(value, in_models=may_have_secret or not finished)
        else:
            changes = find_differences(value, got, self.annotation)
        return _first(chain(changes, find_base64(value, got)), finished=finished)

    def _why_unfit(self, value: Any, text: str, error: PayloadError, *, finished: bool) -> Difference | None:
        """Returns the difference that best explains why the reader's type refuses a text."""
        loss = _first(find_losses(value), finished=finished)
        if text.startswith("{") and self._fits(_with_counts(text)):
            # The follow-up of a batch: the database will fill in the missing field.
            return loss
        # A masked secret or an excluded field is the better explanation.
        if loss is not None and (loss.path != error.path or loss.reason == MASKED):
            return loss
        after_path = str(error).partition(f"{short_path(error.path)}: ")[2]
        reason = after_path or str(error)
        return Difference(error.path, f"does not fit the task's type: {reason.rstrip('.')}", of_type=True, minor=True)


def encode_for_unknown_handler(value: Any) -> str:
    """Returns the JSON text of a payload for a kind that this program does not declare.

    The handler may take either the payload's own class or plain JSON. A payload is therefore rejected only if it is
    wrong for both, or if its own class would change its values.

    Raises:
        PayloadError: The payload is rejected. The error has the path of the field.
    """
    if value is None:
        return "{}"
    payload_type = _own_type(value.__class__) or UNTYPED
    text, difference = payload_type.try_encode(value, encode, what="payload")
    if difference is not None and difference.of_type:
        difference = _first(find_losses(value))
    if difference is not None:
        raise refusal("payload", difference)
    if type(text) is str:  # It has no notes.
        return text
    # The handler may well take another class.
    return noted(text, msgspec.structs.replace(note_of(text), is_required=False))


def encode_job_result(value: Any) -> str:
    """Like `encode_output`, with the notes."""
    if type(value) in ATOMS:
        return encode(value, what="result")
    if type(value) is dict and _is_flat(value, ATOMS):
        return _with_order(value, encode(value, what="result"))
    text = encode(value, what="result")
    if is_plain(value, text):
        return noted(text, note_on_json(value))
    _check_output(value, text, what="result", whole_models=False)
    return noted(text, note_on(value, text, Use.JOB_RESULT))


def encode_sent(value: Any, write: Write, *, what: str) -> str:
    """Like `encode_output`, for a signal or message with its notes. It also refuses what a worker would discard."""
    text = encode_output(value, write, what=what, whole_models=True)
    if is_plain(value, text):
        return text
    difference = _first(find_unreadable(value))
    if difference is not None:
        raise refusal(what, difference)
    return noted(text, note_on(value, text, Use.SIGNAL))


def _with_order(flat: dict[str, Any], text: str) -> str:
    """Adds the note on the order of the keys to the text of a dict of scalars."""
    if len(flat) <= 1:
        return text
    return noted(text, note_on_keys(tuple(flat)))


def encode_output(value: Any, write: Write = encode, *, what: str = "result", whole_models: bool = False) -> str:
    """Returns the JSON text of a job's result, a signal or an event, whose reader chooses the type.

    Raises:
        PayloadError: The value has no JSON form, its keys collide, or with `whole_models`, a model has a secret.
    """
    text = write(value, what=what)
    if type(value) in SCALARS:
        return text
    if type(value) is dict and _is_flat(value):
        return text
    _check_output(value, text, what=what, whole_models=whole_models)
    return text


def _check_output(value: Any, text: str, *, what: str, whole_models: bool) -> None:
    """Refuses colliding keys and secrets, and warns about any other data that the text lacks."""
    if whole_models:
        if is_plain(value, text):
            return
    elif not _may_repeat_keys(text):
        return
    for loss in find_losses(value, in_models=whole_models):
        if loss.is_collision or loss.reason == MASKED:
            raise refusal(what, loss)
        warn_once(describe(what, loss))


def _may_repeat_keys(text: str) -> bool:
    """Returns whether decoding drops a string from JSON text. This is ten times faster than searching the value."""
    try:
        rewritten = msgspec.json.encode(msgspec.json.decode(text))
    except msgspec.DecodeError, RecursionError:
        return True
    return rewritten.count(b'"') != text.count('"')


def _first(differences: Iterable[Difference], *, finished: bool = False) -> Difference | None:
    """Returns the difference to report. For finished work, minor ones do not count."""
    if not finished:
        return next(iter(differences), None)
    major = [one for one in differences if not one.minor]
    # Only a secret is refused then, so no other difference may hide it.
    for difference in major:
        if difference.reason == MASKED:
            return difference
    return next(iter(major), None)


@functools.lru_cache(maxsize=1024)
def _own_type(cls: type) -> PayloadType | None:
    """Returns the payload type for the class of a record, if msgspec can decode it."""
    with suppress(TypeError, NameError):
        if annotations.is_record(cls) and not needs_adapter(cls):
            return PayloadType(cls)
    return None


def _is_flat(value: dict[Any, Any], scalars: Collection[object] = SCALARS) -> bool:
    """Returns whether this is a dict of scalars with string keys: the most common payload, and the fastest to check."""
    for key, item in value.items():  # noqa: SIM110 - all() takes twice as long
        if type(key) is not str or type(item) not in scalars:
            return False
    return True


def describe(what: str, difference: Difference) -> str:
    """Returns the message about a value that changes."""
    return f"The {what} would not arrive unchanged: {short_path(difference.path)} {difference.reason}."


def refusal(what: str, difference: Difference) -> PayloadError:
    """Returns the error for a value that must not be stored."""
    return PayloadError(describe(what, difference), path=difference.path)


def _with_counts(text: str) -> str:
    fields = msgspec.json.decode(str(text), type=dict[str, msgspec.Raw])
    return msgspec.json.encode({**fields, "batch": _COUNTS}).decode()


def _is_simple(annotation: Any, outer: tuple[type, ...] = ()) -> bool:
    """Returns whether a type has no place for a mapping, a model or a time zone, which need notes.

    `outer` are the types that contain this one. A type that contains itself does not count as simple.
    """
    for one in annotations.alternatives(annotation):
        inner: Iterable[Any] = [item for item in get_args(one) if item is not ...]
        is_typed_collection = bool(inner) and get_origin(one) in (list, tuple, set, frozenset)
        if isinstance(one, type) and annotations.is_record(one) and not is_pydantic(one):
            inner = annotations.of_fields(one).values() or [Any]
        elif not is_typed_collection and one not in _SIMPLE:
            return False
        if one in outer or not all(_is_simple(each, (*outer, one)) for each in inner):
            return False
    return True


def _has_reliable_eq(annotation: Any) -> bool:
    """Returns whether `==` on this type compares all data, so that equal values need no slower check."""
    return all(_compares_all(cls) for cls in annotations.classes_in(annotation))


def _compares_all(cls: Any) -> bool:
    if dataclasses.is_dataclass(cls) and not all(field.compare for field in dataclasses.fields(cls)):
        return False
    if not all(field.eq and field.eq_key is None for field in getattr(cls, "__attrs_attrs__", ())):
        return False
    # The __eq__ of a Struct has no code, and that of a dataclass has code without a file.
    code = getattr(cls.__eq__, "__code__", None)
    if code is None or code.co_filename.startswith("<"):
        return True
    return cls.__eq__.__module__.partition(".")[0] in ("pydantic", "pathlib", "uuid")


UNTYPED: Final = PayloadType(Any)
