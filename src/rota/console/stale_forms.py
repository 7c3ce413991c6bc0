"""Refuses a form if the thing that it edits has changed since the user saw it.

The page puts `fingerprint(facts)` into the form's hidden field `seen`. The operation locks the stored thing, passes
its facts to `check_seen`, and writes in the same transaction.
"""

import hashlib
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from rota.console.problems import Problem
from rota.console.views import Page

FIELD: Final = "seen"
"""The parameter's name. For an error in this field, the console's script offers to load the current values."""

Seen = Annotated[
    str, Meta(max_length=64, description="Set by the console's forms, to detect a change by another user.")
]

SeenJobs = Annotated[
    str, Meta(description="From the preview. A cancel or a delete that would end further jobs is refused.")
]


class AskAgain(Problem):
    """Refuses an outdated confirmation. The API returns the error, and a form shows `page`, the current confirmation.

    If the page's value `back` is None, it becomes the path to which the form would have returned.
    """

    def __init__(self, message: str, page: Page) -> None:
        super().__init__(409, message, field=FIELD)
        self.page = page


def fingerprint(facts: object) -> str:
    """Returns a digest of the values that a form can change. None stands for a thing that does not exist.

    Pass only what the user may see, with its masks, because a short secret can be guessed from its digest. Leave out
    what changes without an edit, such as a last login.
    """
    encoded = msgspec.json.encode(facts, order="sorted", enc_hook=str.__str__)
    return hashlib.sha256(encoded).hexdigest()[:32]


def check_seen(seen: str | None, facts: object, *, subject: str) -> None:
    """Raises a `Problem` unless the stored facts are those that the user saw.

    Args:
        seen: The form's fingerprint. An API client that sends none is not checked.
        facts: What `fingerprint` takes, read under the lock of the write.
        subject: Starts the message, such as "This schedule".
    """
    if seen is None or seen == fingerprint(facts):
        return
    if facts is None:
        raise Problem(409, f"{subject} no longer exists, so nothing was changed.", field=FIELD)
    raise changed(subject, event="was created" if seen == fingerprint(None) else "has changed")


def changed(subject: str, *, event: str = "has changed") -> Problem:
    """Returns the error for a form whose subject is not what the user saw."""
    advice = "Check the current values, then try again."
    return Problem(409, f"{subject} {event} since you opened this page, so nothing was changed. {advice}", field=FIELD)
