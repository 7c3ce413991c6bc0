"""Validates a job or a limit that a person types into a form, or sends to the admin API."""

from collections.abc import Collection
from typing import Any, Final

import msgspec

from rota.errors import EnqueueError, PayloadError, SettingsError
from rota.formats import exact_json
from rota.queue.admin.actions import BUILT_IN_PREFIX, is_built_in, is_periodic
from rota.queue.job import JobRow
from rota.queue.limits import FLEET_LIMIT_MAX, Limits, Override
from rota.queue.payloads.codec import PAYLOAD_BYTES_MAX, check_size, encode
from rota.queue.payloads.extent import DEPTH_MAX
from rota.queue.payloads.payload_type import check_entered

NOT_ENDED: Final = "Only a failed, cancelled or expired job can be corrected. Cancel a queued or running job first."
NOT_ORDINARY: Final = "The payload of a scheduled run, a runner's job or one of Rota's own jobs cannot be corrected."
_SHORTER_WHEN_STORED: Final = {
    " ": 1,
    "\n": 1,
    "\r": 1,
    "\t": 1,
    "\\/": 1,
    "\\u": 5,
    "e+": 5,
    "e-": 5,
    "E+": 5,
    "E-": 5,
}
"""The most characters that whitespace, an escape and an exponent lose when they are stored."""


class NumbersTooLarge(PayloadError):
    """The numbers of a value alone exceed its size limit, once they are written without exponents."""


def check_length(text: str) -> None:
    """Raises `PayloadError` for JSON that is certain to exceed the size limit. Parsing takes 25 times its size."""
    if len(text) <= PAYLOAD_BYTES_MAX:
        return
    size = len(text) - sum(saved * text.count(part) for part, saved in _SHORTER_WHEN_STORED.items())
    if size > PAYLOAD_BYTES_MAX:
        raise PayloadError(
            f"The payload has at least {size:,} bytes of JSON; at most {PAYLOAD_BYTES_MAX:,} are allowed. "
            "Store the bytes elsewhere and put their address here."
        )


def check_kind(kind: str, *, passes: Collection[str], run_now: str = "Run now on the Schedules page") -> None:
    """Raises `EnqueueError` if jobs of this kind cannot be enqueued by hand. Built-in handlers trust their input."""
    if is_built_in(kind):
        raise EnqueueError(f"Tasks that begin with {BUILT_IN_PREFIX!r} are Rota's own, and cannot be enqueued by hand.")
    if kind in passes:
        raise EnqueueError(f"{kind} runs on a schedule. To start it, use {run_now}.")


def is_ordinary(job: JobRow) -> bool:
    """Returns whether the application has enqueued a job for its workers, so that it can be copied and corrected."""
    return job.place == "worker" and not is_built_in(job.kind) and not is_periodic(job.kind, job.dedupe_key)


def check_limits(kind: str, limits: Override) -> None:
    """Raises `SettingsError` unless an operator may set these limits for this kind."""
    if is_built_in(kind):
        raise SettingsError(f"The task {kind} is Rota's own, and its limits cannot be changed.")
    if limits.worker is not None and not 1 <= limits.worker <= FLEET_LIMIT_MAX:
        raise SettingsError(f"The override of {kind} has limit={limits.worker}; give 1 to {FLEET_LIMIT_MAX:,}.")
    for holds, fault in Limits(limits.fleet, rate=limits.rate).faults():
        if not holds:
            raise SettingsError(f"The override of {kind} {fault}.")


def payload_text(data: bytes, payload_type: Any, *, numbers_bytes_max: int = PAYLOAD_BYTES_MAX) -> str:
    """Returns the text to store for a JSON payload, once it is known to fit the handler's type. Every digit stays.

    Raises:
        PayloadError: It cannot be stored, or does not fit. The message has the path of the field.
    """
    try:
        # The size comes first, because msgspec is slow to parse floats with large exponents.
        text = _written_out(data, bytes_max=numbers_bytes_max)
        check_size(text, what="payload")
        exact_json.check_keys(data)
        encode(msgspec.json.decode(data))
    except RecursionError:
        raise PayloadError(f"The payload is nested over {DEPTH_MAX} levels deep.") from None
    except ValueError as error:
        raise PayloadError(f"The payload cannot be read: {error}.") from None
    check_entered(payload_type, text)
    return text


def _written_out(data: bytes, *, bytes_max: int) -> str:
    """Returns compact JSON without exponents. Raises `NumbersTooLarge` as soon as the limit is passed."""
    size = 0

    def counted(token: str) -> msgspec.Raw:
        nonlocal size
        size += len(number := _exact_number(token))
        if size > bytes_max:
            raise NumbersTooLarge(
                f"The payload has over {bytes_max:,} bytes of JSON when stored without exponents, which is the limit. "
                "Send the numbers as strings."
            )
        return number

    return msgspec.json.encode(msgspec.json.Decoder(float_hook=counted).decode(data)).decode()


def _exact_number(token: str) -> msgspec.Raw:
    if "e" not in token.lower() and token.partition(".")[2].strip("0"):
        return msgspec.Raw(token)
    # This refuses a number that looks like an ID, and that the handler would read as another one.
    number = exact_json.number_of(token)
    # Without a fraction, jsonb would store an integer.
    digits = f"{number:f}" if number or "e" not in token.lower() else "0"
    return msgspec.Raw(digits if "." in digits else f"{digits}.0")
