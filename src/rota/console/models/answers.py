"""The forms with which a user answers the waits and receives of a job."""

from collections.abc import Sequence
from datetime import datetime
from typing import Final, NamedTuple

from rota.console.stale_forms import fingerprint
from rota.queue.monitor.waits import Waiting, WaitType

FORMS_MAX: Final = 10
"""The most waits of one type that get a form of their own. The user types the name of any other."""


class AnswerForm(NamedTuple):
    """The name of the signal or the message that a form sends, and the fingerprint of its wait."""

    name: str
    seen: str


def wait_facts(name: str, since: datetime | None) -> object:
    """Returns what tells a wait from a later one of the same name."""
    return name, since


def answer_forms(waits: Sequence[Waiting], wait_type: WaitType) -> list[AnswerForm]:
    """Returns one form for each name. Of several receives with one topic, the first gets the next message."""
    forms: dict[str, AnswerForm] = {}
    for wait in waits:
        if wait.type is wait_type and wait.name is not None and len(forms) < FORMS_MAX:
            forms.setdefault(wait.name, AnswerForm(wait.name, fingerprint(wait_facts(wait.name, wait.since))))
    return list(forms.values())
