"""Pauses of a kind, a queue, a tenant or all jobs.

Claims skip the paused jobs, and running jobs continue. A pause lasts until it is resumed, or until
its end time by the database's clock.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Final

from rota.errors import EnqueueError
from rota.formats.known_names import shown
from rota.formats.vocabulary import label
from rota.queue.payloads.codec import check_text

FOR_S_MAX: Final = 315_576_000.0
"""The longest timed pause: ten years. For an indefinite pause, leave out the duration."""
NOTE_CHARACTERS_MAX: Final = 500
NAMED_MAX: Final = 5
"""How many pauses one sentence names."""


class PauseScope(StrEnum):
    """What a pause applies to."""

    KIND = "kind"
    TENANT = "tenant"
    ALL = "all"
    QUEUE = "queue"


@dataclass(frozen=True, slots=True, order=True)
class PauseTarget:
    """The jobs of one task, queue or tenant, or all jobs. `name` is empty for all jobs."""

    scope: PauseScope
    name: str = ""

    @property
    def words(self) -> str:
        """Names the jobs: `the queue video`, or `all jobs`."""
        if self.scope is PauseScope.ALL:
            return "all jobs"
        return f"the {label(self.scope)} {shown(self.name)}"

    @property
    def subject(self) -> str:
        """Names the jobs at the start of a sentence: `Jobs of the queue video`, or `All jobs`."""
        return "All jobs" if self.scope is PauseScope.ALL else f"Jobs of {self.words}"


@dataclass(frozen=True, slots=True)
class Pause:
    """A pause. While it is in effect, workers claim none of the jobs that it applies to.

    Attributes:
        scope: What is paused: `kind`, `queue`, `tenant` or `all`.
        name: The name of the task, queue or tenant. Empty for `all`.
        note: The reason given for the pause, if any.
        paused_by: Who paused it.
        paused_at: When the pause began.
        until: When it ends automatically. None if it lasts until it is resumed.
    """

    scope: PauseScope
    name: str
    note: str | None
    paused_by: str
    paused_at: datetime
    until: datetime | None


@dataclass(frozen=True, slots=True)
class Paused:
    """A worker's view of the pauses. Claims enforce those of tenants and queues; the worker only notices changes."""

    all: bool = False
    kinds: frozenset[str] = frozenset()
    tenants: frozenset[str] = frozenset()
    queues: frozenset[str] = frozenset()

    def holds(self, kind: str) -> bool:
        """Returns whether this kind is paused."""
        return self.all or kind in self.kinds


NOTHING_PAUSED: Final = Paused()


def check(*, note: str | None, paused_by: str | None, for_s: float | None) -> None:
    """Validates the arguments of a pause.

    Raises:
        EnqueueError: An argument is invalid. The message names it.
    """
    for what, text in (("note", note), ("paused_by", paused_by)):
        if text is not None:
            check_text(what, text)
            if len(text) > NOTE_CHARACTERS_MAX:
                raise EnqueueError(f"{what} is too long: give at most {NOTE_CHARACTERS_MAX} characters.")
    # Written this way, the comparison also rejects NaN.
    if for_s is not None and not 0 < for_s <= FOR_S_MAX:
        raise EnqueueError(f"Invalid for_s={for_s!r}: use more than 0 seconds and at most ten years.")


def does_not_start(targets: Iterable[PauseTarget]) -> str:
    """Returns the note for a job that these pauses hold."""
    return f"It does not start during {describe_pauses(targets)}."


def describe_pauses(targets: Iterable[PauseTarget]) -> str:
    """Names one or more pauses: `the pause of the queue video`, `the pauses of all jobs and the tenant acme`."""
    names = [target.words for target in sorted(set(targets))]
    if len(names) == 1:
        return f"the pause of {names[0]}"
    if len(names) > NAMED_MAX:
        names[NAMED_MAX:] = [f"{len(names) - NAMED_MAX:,} more"]
    return f"the pauses of {', '.join(names[:-1])} and {names[-1]}"


def paused_of(entries: Iterable[str]) -> Paused:
    """Parses the pauses that a poll returns, such as `kind:thumbnail`, `tenant:acme` and `all:`."""
    named: dict[str, set[str]] = {scope: set() for scope in PauseScope}
    for entry in entries:
        scope, _, name = entry.partition(":")
        named[scope].add(name)
    return Paused(
        all=bool(named[PauseScope.ALL]),
        kinds=frozenset(named[PauseScope.KIND]),
        tenants=frozenset(named[PauseScope.TENANT]),
        queues=frozenset(named[PauseScope.QUEUE]),
    )
