"""Encodes a payload for a handler, and rejects it if the handler would not receive what was enqueued.

The check decodes the JSON text as the worker will, and compares the two values. A payload that consists only of JSON
values is stored exactly as it is, so it is not checked against the handler's type.
"""

import dataclasses
import functools
from collections import OrderedDict
from datetime import date, datetime
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations
from rota.queue.payloads.codec import MASKED, accepts_none, decoder, encode, is_plain, short_path
from rota.queue.payloads.differences import Difference, find_difference, find_loss

_SCALARS: Final = frozenset({str, int, float, bool, type(None), UUID, datetime, date, Decimal})
_COUNTS: Final = {"id": UUID(int=0), "jobs": 0, "done": 0, "failed": 0, "cancelled": 0, "expired": 0}


class PayloadType:
    """Encodes and checks payloads for the type that a handler takes.

    Raises:
        TypeError: JSON cannot be decoded into that type.
        NameError: One of its annotations cannot be resolved.
    """

    def __init__(self, annotation: Any) -> None:
        self._annotation = annotation
        self._decode = decoder(annotation, catches_all=True)
        self._none = "null" if accepts_none(annotation) else "{}"
        self._takes_json = annotation in (Any, dict, dict[str, Any])
        self._trusts_eq = _has_reliable_eq(annotation)

    def encode(self, value: Any) -> str:
        """Returns the JSON text of a payload.

        Raises:
            PayloadError: A field cannot be stored, or would not arrive unchanged. The error has its path.
        """
        if value is None:
            return self._none
        text, difference = self.try_encode(value)
        if difference is not None:
            raise _difference_error(difference)
        return text

    def try_encode(self, value: Any) -> tuple[str, Difference | None]:
        """Returns the JSON text of a payload, and the first way in which it would differ in the handler.

        Raises:
            PayloadError: The payload cannot be stored at all.
        """
        text = encode(value)
        if type(value) is dict and self._takes_json and _is_flat(value):
            return text, None
        if is_plain(value, text):
            return text, None
        if self._annotation is Any:
            return text, find_loss(value)
        difference = self._difference(value, text)
        if difference is not None:
            # The usual dump of a pydantic model has computed fields and aliases that its class may not read.
            other = encode(value, as_input=True)
            if other != text and self._difference(value, other) is None:
                return other, None
        return text, difference

    def for_batch(self, text: str) -> str:
        """Checks and returns the payload of a batch's follow-up. If it is an object, the database adds a field `batch`.

        Raises:
            PayloadError: The added field would make the payload invalid.
        """
        if text == "null":
            return "{}" if self._fits(_with_counts("{}")) else text
        if text.startswith("{") and self._fits(text) and not self._fits(_with_counts(text)):
            raise PayloadError(
                "The follow-up of a batch gets the counts in $.batch, which the handler's type does not accept: "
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

    def _difference(self, value: Any, text: str) -> Difference | None:
        try:
            got = self._decode(text)
        except PayloadError as error:
            if text.startswith("{") and self._fits(_with_counts(text)):
                # The follow-up of a batch: the database will fill in the missing field.
                return find_loss(value)
            reason = str(error).partition(f"{short_path(error.path)}: ")[2] or str(error)
            unfit = Difference(error.path, f"does not fit the handler's type: {reason.rstrip('.')}", of_type=True)
            # A masked secret or an excluded field is the better explanation.
            loss = find_loss(value)
            return unfit if loss is None or (loss.path == unfit.path and loss.reason != MASKED) else loss
        try:
            if self._trusts_eq and got == value:
                return None
        except (TypeError, ValueError, ArithmeticError, RecursionError):
            pass
        return find_difference(value, got, self._annotation)


def encode_for_unknown_handler(value: Any) -> str:
    """Returns the JSON text of a payload for a kind that this program does not declare.

    The handler may take either the payload's own class or plain JSON. A payload is therefore rejected only if it is
    wrong for both, or if its own class would change its values.

    Raises:
        PayloadError: The payload is rejected. The error has the path of the field.
    """
    if value is None:
        return "{}"
    own = _own_type(value.__class__)
    if own is None:
        return UNTYPED.encode(value)
    text, difference = own.try_encode(value)
    if difference is not None and difference.of_type:
        difference = find_loss(value)
    if difference is not None:
        raise _difference_error(difference)
    return text


@functools.lru_cache(maxsize=1024)
def _own_type(cls: type) -> PayloadType | None:
    try:
        return PayloadType(cls) if annotations.is_record(cls) else None
    except (TypeError, NameError):
        return None


def _is_flat(value: dict[Any, Any]) -> bool:
    """Returns whether this is a dict of scalars with string keys: the most common payload, and the fastest to check."""
    for key, item in value.items():  # noqa: SIM110 - all() takes twice as long
        if type(key) is not str or type(item) not in _SCALARS:
            return False
    return True


def _difference_error(difference: Difference) -> PayloadError:
    return PayloadError(
        f"The payload would not reach its handler unchanged: {short_path(difference.path)} {difference.reason}.",
        path=difference.path,
    )


def _with_counts(text: str) -> str:
    fields = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
    return msgspec.json.encode({**fields, "batch": _COUNTS}).decode()


def _has_reliable_eq(annotation: Any) -> bool:
    """Returns whether `==` on this type compares all data, so that equal values need no slower check."""
    return all(_compares_all(cls) for cls in annotations.classes_in(annotation))


def _compares_all(cls: Any) -> bool:
    if dataclasses.is_dataclass(cls) and not all(field.compare for field in dataclasses.fields(cls)):
        return False
    # The __eq__ of a Struct has no code, and that of a dataclass has code without a file.
    code = getattr(cls.__eq__, "__code__", None)
    if code is None or code.co_filename.startswith("<"):
        return cls is not OrderedDict
    return cls.__eq__.__module__.partition(".")[0] in ("pydantic", "pathlib", "uuid")


UNTYPED: Final = PayloadType(Any)
