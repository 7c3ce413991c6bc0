"""Checks the arguments and the result of `app.wake`."""

from typing import Any

from rota.errors import JobNotFound, PayloadError, StepError
from rota.model.ids import JobId
from rota.queue.payloads.codec import check_text
from rota.queue.steps import NAME_LENGTH_MAX


def checked_sleep_name(name: Any) -> str | None:
    """Returns the name of a sleep, or None for all sleeps. Raises `StepError` if no sleep can have that name."""
    if name is None:
        return None
    if not isinstance(name, str) or not 1 <= len(name) <= NAME_LENGTH_MAX:
        raise StepError(
            f"Invalid sleep name {name!r:.250}: use a string of 1 to {NAME_LENGTH_MAX} characters, or leave it out to "
            "end all sleeps."
        )
    try:
        check_text(f"The sleep name {name!r}", name)
    except PayloadError as error:
        raise StepError(str(error)) from None
    return name


def wake_result(ended: bool | None, job_id: JobId) -> bool:
    """Returns whether a sleep was ended. Raises `JobNotFound` for None."""
    if ended is None:
        raise JobNotFound(f"There is no job {job_id}. It may have ended longer ago than its retention.")
    return ended
