"""Checks and encodes the arguments of `app.signal`. The database checks the job and its steps."""

from typing import Any

from rota.errors import PayloadError, SignalRefused
from rota.queue.payloads.codec import MASKED, check_text, encode, short_path
from rota.queue.payloads.differences import find_loss
from rota.queue.steps import NAME_LENGTH_MAX, RESULT_BYTES_MAX


def encode_signal(name: Any, value: Any) -> str:
    """Returns the JSON text of a signal's value. Raises `SignalRefused` if the name or the value cannot be stored."""
    if not isinstance(name, str) or not 1 <= len(name) <= NAME_LENGTH_MAX:
        raise SignalRefused(f"Invalid signal name {name!r:.250}: use a string of 1 to {NAME_LENGTH_MAX} characters.")
    what = f"value of signal {name!r}"
    try:
        check_text(f"The signal name {name!r}", name)
        # A wait may decode it into the same pydantic model.
        text = encode(value, what=what, bytes_max=RESULT_BYTES_MAX, as_input=True)
    except PayloadError as error:
        raise SignalRefused(str(error)) from None
    if "*****" in text and (loss := find_loss(value)) is not None and loss.reason == MASKED:
        raise SignalRefused(f"The {what} cannot be stored: {short_path(loss.path)} {MASKED}.")
    return text
