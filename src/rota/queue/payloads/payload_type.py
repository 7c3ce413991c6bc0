"""The type of a task's payload, as an enqueue uses it."""

import functools
from contextlib import suppress
from typing import Any, Final
from uuid import UUID

import msgspec
from msgspec.structs import replace

from rota.errors import PayloadError
from rota.queue.failures import JobFailure
from rota.queue.payloads import annotations, classes, merging, records
from rota.queue.payloads.note import Note, checksum_of
from rota.queue.payloads.noted import ReceivedJson, decoder, note_of, noted, with_its_notes
from rota.queue.payloads.plans import ANY, plan_of
from rota.queue.payloads.scalars import are_equal
from rota.queue.payloads.writer import PAYLOAD, Unreadable, check_keys, write
lazy from rota.queue.payloads.signatures import Signature, signature_of_payload
lazy from rota.queue.payloads.unknown_fields import find_unknown

_COUNTS: Final = {"id": UUID(int=0), "jobs": 0, "done": 0, "failed": 0, "cancelled": 0, "expired": 0}
"""A sample of the field `batch`, which the database adds to the payload of a batch's follow-up."""
ADDED_FIELDS: Final = frozenset({"batch", "due_at"})
"""The fields that Rota adds to the payload of a batch's follow-up, and of a pass. A task need not take them."""
FAILURE_FIELDS: Final = frozenset(JobFailure.__struct_fields__)
FAILURE_MARKS: Final = frozenset({"job_id", "fingerprint", "failed_at"})
"""A payload with these fields is a `JobFailure`."""


class PayloadType:
    """Encodes and checks values for the type that a handler takes.

    Attributes:
        task_names: The name and the `aliases` of its task, if that has any.
        has_upgrade: Whether stored payloads may have another form, which the task's `upgrade` converts.

    Raises:
        TypeError: JSON cannot be decoded into that type.
    """

    task_names: tuple[str, ...] = ()
    has_upgrade = False

    def __init__(self, annotation: Any) -> None:
        self.annotation = annotation
        self.plan = plan_of(annotation)
        self._decode = decoder(self.plan, catches_all=True)
        self._none = "null" if self.plan.takes_none else "{}"

    def encode(self, value: Any) -> str:
        """Returns the JSON text of a payload with its notes.

        Raises:
            PayloadError: A field cannot be stored, or would not arrive unchanged. The error has its path.
        """
        if value is None:
            return self._none
        try:
            return write(value, self.plan, PAYLOAD, what="payload")
        except Unreadable as error:
            # For the follow-up of a batch, the database will fill in the missing field.
            if error.text.startswith("{") and self._fits(_with_counts(error.text)):
                return error.text
            raise

    def encode_again(self, value: Any, received: ReceivedJson) -> str:
        """Like `encode`, for a job's next payload. What it has received and passes on is not converted again."""
        with suppress(PayloadError):
            if is_unchanged(value, self._decode(received)):
                return noted(received, received.note)
        return self.encode(value)

    @functools.cached_property
    def signature(self) -> Signature:
        """What a filter must know about the payload."""
        return signature_of_payload(self.plan)

    @functools.cached_property
    def version(self) -> str:
        """A checksum of the names and types in the payload, which is the same in each process."""
        return f"@{checksum_of(msgspec.to_builtins(self.signature.root))}"

    def check_text(self, text: str) -> None:
        """Raises `PayloadError` unless JSON text that an operator has entered arrives whole."""
        self._decode(text)
        check_keys(text, self.plan)

    def unknown_part(self, text: str) -> str | None:
        """Returns the path of an argument or a field in a stored payload that this code does not know, if any."""
        try:
            stored = msgspec.json.decode(str(text))
        except msgspec.DecodeError, RecursionError:
            return None
        if isinstance(stored, dict):
            added = FAILURE_FIELDS if stored.keys() >= FAILURE_MARKS else ADDED_FIELDS
            stored = {name: value for name, value in stored.items() if name not in added}
        return self._unknown_in(stored)

    def _unknown_in(self, stored: Any) -> str | None:
        return find_unknown(stored, self.plan)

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


def as_payload_type(declared: Any) -> PayloadType:
    """Returns the payload type of a kind, which may have declared that or an annotation."""
    return declared if isinstance(declared, PayloadType) else PayloadType(declared)


def check_entered(declared: Any, text: str) -> None:
    """Like `PayloadType.check_text`, for that or an annotation."""
    as_payload_type(declared).check_text(text)


def is_unchanged(value: Any, received: Any) -> bool:
    """Returns whether two values are equal, also in what `==` ignores, such as types and time zones."""
    if not are_equal(value, received):
        return False
    first, second = (with_its_notes(write(one, ANY, PAYLOAD, what="payload")) for one in (value, received))
    return first == second


def _with_counts(text: str) -> str:
    fields = msgspec.json.decode(str(text), type=dict[str, msgspec.Raw])
    return msgspec.json.encode({**fields, "batch": _COUNTS}).decode()


class _Undeclared(PayloadType):
    """The type for a task that this program does not declare. A record is sent as if that task declared its class."""

    def encode(self, value: Any) -> str:
        own = _own_type(value.__class__)
        if own is None:
            return super().encode(value)
        payload_type, on_class = own
        try:
            text = payload_type.encode(value)
        except Unreadable:
            # The handler may well take another class.
            return super().encode(value)
        if not on_class.bases:
            return text
        return noted(text, replace(note_of(text), type=on_class.type, bases=on_class.bases))


@functools.lru_cache(maxsize=1024)
def _own_type(cls: Any) -> tuple[PayloadType, Note] | None:
    """Returns the payload type of a record's class, and the note for a handler that declares one of its bases."""
    with suppress(TypeError):
        if annotations.is_record(cls):
            return PayloadType(cls), Note(type=records.name_of(cls), bases=classes.bases_of(cls))
    return None


UNDECLARED: Final = _Undeclared(Any)
