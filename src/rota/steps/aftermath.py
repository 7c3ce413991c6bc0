"""Records what a task does after it has received a failure. That may be an undo, which a manual retry must know of."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from msgspec import Struct

from rota.errors import StepFailed
from rota.model.ids import JobId
from rota.queue.steps import has_reached

UNDO_JOBS_MAX: Final = 100
"""The most jobs that are stored with one run. A plan names only the first few."""


class Aftermath(Struct):
    """The failures of one run, and their consequences. A child process sends it with its final message.

    Attributes:
        unfollowed: The turns of the failures after which no step has been stored yet.
        headlines: For each step that has raised `StepFailed`, the part of that message which is about the step.
        undo_jobs: The jobs that the task has enqueued after a failure.
        has_failure: Whether it has received one.
    """

    unfollowed: list[int] = []
    headlines: dict[str, str] = {}
    undo_jobs: list[JobId] = []
    has_failure: bool = False

    def received(self, name: str, turn: int, error: BaseException | None = None) -> None:
        """Records that the task receives the failure of a step or a join."""
        self.has_failure = True
        self.unfollowed.append(turn)
        if isinstance(error, StepFailed):
            self.headlines[name] = " ".join(str(error).removesuffix(error.error).split())

    def followed_by(self, *, after_turn: int, missed_turn: int | None) -> list[int]:
        """Returns the failures that a new step is the first to follow. With any, it is stored before it runs."""
        turns = self.unfollowed.copy()
        return [turn for turn in turns if has_reached(turn, after_turn=after_turn, missed_turn=missed_turn)]

    def stored(self, followed: Iterable[int]) -> None:
        """Records that a step has been stored after these failures, so that further steps need no extra write."""
        for turn in followed:
            with suppress(ValueError):  # Another branch has followed it too.
                self.unfollowed.remove(turn)

    def enqueued(self, ids: Iterable[JobId], *, handles_error: bool) -> None:
        """Records the jobs that the task has enqueued outside a step."""
        if self.has_failure or handles_error:
            self.undo_jobs = list(dict.fromkeys([*self.undo_jobs, *ids]))[:UNDO_JOBS_MAX]

    def quoted_step(self, error: str) -> str | None:
        """Returns the first step whose failure an error of the task repeats, as `rota.Fail(str(failure))` does."""
        places = {name: error.find(headline) for name, headline in self.headlines.items()}
        quoted = [name for name, place in places.items() if place >= 0]
        return min(quoted, key=places.__getitem__, default=None)
