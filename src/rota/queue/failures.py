"""Why tries fail: the stored description of a failure, its fingerprint, and the payload of an `on_failure` job.

Failures of one kind with the same class and cause have the same fingerprint, and form an error group.
"""

import re
from datetime import datetime
from typing import Any, Final
from uuid import UUID
lazy import hashlib

from msgspec import Struct

from rota.formats.hints import ROTA
from rota.queue.payloads.codec import cut_text

PAYLOAD_BYTES_MAX: Final = 1024 * 1024
"""The largest payload that is copied to an `on_failure` job. The copy is made while the completion holds its locks."""
CHAIN_MAX: Final = 3
"""The most `on_failure` jobs that follow from one another. It ends a loop through the kinds of several programs."""
INVALID_PAYLOAD: Final = "InvalidPayload"
"""Stands in for the exception class of a job whose payload does not fit its task."""
MESSAGE_CHARS_MAX: Final = 200
"""How much of a message decides its group. The end of a long message tends to be data."""

_QUOTED: Final = re.compile(r"""(?<!\w)(?:'[^']*'|"[^"]*")""")
_VARIABLE: Final = re.compile(r"(?<![!-~])(?:[!-~]*[0-9@/#][!-~]*|[a-f]{8,}(?![a-z]))")
_PLACEHOLDERS: Final = re.compile(r"#(?:[\s,]*#)+")


class Failure(Struct, frozen=True, gc=False):
    """What is stored about a failed try besides its one-line error.

    Attributes:
        error_class: The exception's class with its module, or a name such as `Stalled` for a failure without one.
        cause: Text that is equal for failures with the same cause. Only its hash is stored.
        traceback: The formatted traceback, redacted and truncated.
        step: The step or join that has raised the exception.
    """

    error_class: str | None
    cause: str = ""
    traceback: str | None = None
    step: str | None = None


class JobFailure(Struct, frozen=True):
    """The payload of an `on_failure` job: the job that has failed for good, and why.

    Attributes:
        job_id: The id of the failed job.
        kind: The same as `task`.
        tenant: Its tenant, if any.
        payload: Its payload as plain JSON values, or None if `payload_omitted` is set.
        error: The error of its last try, in one line.
        error_class: The class of that error, such as `ValueError`, `httpx.ConnectError` or `LeaseExpired`.
        fingerprint: The error group, as shown by `rota errors`.
        tries: The number of tries that it made.
        failed_at: When it failed.
        payload_omitted: Whether the payload was left out because it has more than 1 MiB of JSON.
    """

    job_id: UUID
    kind: str
    tenant: str | None = None
    payload: Any = None
    error: str = ""
    error_class: str | None = None
    fingerprint: str = ""
    tries: int = 1
    failed_at: datetime | None = None
    payload_omitted: bool = False

    @property
    def task(self) -> str:
        """The name of the failed job's task."""
        return self.kind


def message_pattern(message: str) -> str:
    """Returns a message with `#` in place of quoted text, numbers, ids, paths, URLs and email addresses."""
    text = _QUOTED.sub("#", " ".join(cut_text(message[: 10 * MESSAGE_CHARS_MAX]).split()))
    return _PLACEHOLDERS.sub("#", _VARIABLE.sub("#", text))[:MESSAGE_CHARS_MAX]


def from_message(error_class: str | None, message: str) -> Failure:
    """Describes a failure that has no traceback, so that its message is all that tells causes apart."""
    return Failure(error_class, message_pattern(message))


def fingerprint(kind: str, failure: Failure) -> str:
    """Returns the 16 hex digits that identify a failure's group. The SQL function of this name computes the same."""
    return hashlib.sha256(f"{kind}\n{failure.error_class or ''}\n{failure.cause}".encode()).hexdigest()[:16]


def parse_fingerprint(text: str) -> str:
    """Returns a fingerprint as it is stored, given one as a user typed it.

    Raises:
        ValueError: The text is not a fingerprint.
    """
    cleaned = text.strip().strip("\ufeff").lower()
    if not re.fullmatch(r"[0-9a-f]{16}", cleaned):
        raise ValueError(f"Invalid error group {text[:40]!r}: use the 16 hex digits that `{ROTA} errors` shows.")
    return cleaned
