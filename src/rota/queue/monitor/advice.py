"""Advice that is a command on a terminal, and a button in the console."""

from typing import Literal, Self

from rota.formats.hints import ROTA

# The console's remedies.html has a button for each action and each page.
Action = Literal["retry", "run_now", "skip", "wake", "cancel", "force_cancel", "resume", "reset_limits"]
Page = Literal["job", "steps", "limits", "key", "key_limit", "due_jobs", "running_jobs", "target", "runners"]


class Remedy:
    """An action or a page of the console, and its parameters."""

    def __init__(self, name: Action | Page, /, **values: object) -> None:
        self.name = name
        self.values = values


class Advice(str):
    """A text that names commands. Terminals and JSON treat it as any other string.

    Attributes:
        remedies: What the console offers instead of the commands.
        note: What the console shows instead of the text. It is empty if the buttons say it all.
    """

    remedies: tuple[Remedy, ...]
    note: str

    def __new__(cls, text: str, *remedies: Remedy, note: str = "") -> Self:
        """Attaches the remedies and the note to the text."""
        advice = super().__new__(cls, text)
        advice.remedies = remedies
        advice.note = note
        return advice


def see_job(job_id: object) -> Advice:
    """Refers to the explanation of another job."""
    return Advice(f"{ROTA} jobs why {job_id}", Remedy("job", id=job_id))
