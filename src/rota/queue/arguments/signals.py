"""Checks and encodes the arguments of `app.signal` and `app.send`. The database checks the job and its steps."""

from functools import partial
from typing import Any, Final

from rota.errors import JobNotFound, PayloadError, SignalRefused
from rota.queue.job import Dedupe, Scope
from rota.queue.payloads.codec import check_text, encode
from rota.queue.payloads.plans import ANY
from rota.queue.payloads.writer import SIGNAL, write
from rota.queue.steps import NAME_LENGTH_MAX, RESULT_BYTES_MAX

UNREAD_MAX: Final = 10_000
"""The most unread messages of a job, and the most unreceived signals. Each new one counts those that are there."""
UNREAD_BYTES_MAX: Final = 32 * 1024 * 1024
"""The most JSON in either. A job's steps cannot hold more."""

_encode: Final = partial(encode, bytes_max=RESULT_BYTES_MAX, stored_max=RESULT_BYTES_MAX, as_text=True)


def encode_signal(name: Any, value: Any) -> str:
    """Returns the JSON text of a signal's value. Raises `SignalRefused` if the name or the value cannot be stored."""
    return _encoded("signal", name, value)


def encode_message(name: Any, value: Any, key: Any) -> str:
    """Like `encode_signal`, for a message with an optional idempotency key."""
    if key is not None:
        _check_name("message key", key)
    return _encoded("message", name, value)


def _encoded(what: str, name: Any, value: Any) -> str:
    _check_name(f"{what} name", name)
    try:
        return write(value, ANY, SIGNAL, what=f"value of {what} {name!r}", encode=_encode)
    except PayloadError as error:
        raise SignalRefused(str(error)) from None


def _check_name(what: str, name: Any) -> None:
    if not isinstance(name, str) or not 1 <= len(name) <= NAME_LENGTH_MAX:
        raise SignalRefused(f"Invalid {what} {name!r:.250}: use a string of 1 to {NAME_LENGTH_MAX} characters.")
    try:
        check_text(f"The {what} {name!r}", name)
    except PayloadError as error:
        raise SignalRefused(str(error)) from None


def unread_problem(what: str, values: list[str]) -> str | None:
    """Returns why a job cannot have these unread values, like the SQL function of this name."""
    if len(values) > UNREAD_MAX:
        return f"the job already has {UNREAD_MAX:,} {what}, which is the limit"
    if sum([len(value) if value.isascii() else len(value.encode()) for value in values]) > UNREAD_BYTES_MAX:
        return f"with it, the job's {what} would exceed the limit of {UNREAD_BYTES_MAX >> 20} MiB"
    return None


def no_holder(key: Dedupe) -> JobNotFound:
    """Returns the error for a signal or message to a key that no job holds."""
    hint = ""
    if key.scope is Scope.QUEUED:
        hint = " A job holds such a key only until it starts: to reach it later, enqueue it with rota.open_key."
    return JobNotFound(f"No job holds the {key.word} key {key.key!r}.{hint}")
