"""Plans an operator's pause or resume, and words its consequences. The command, the console and the API share this."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from rota.formats.durations import duration
from rota.formats.known_names import closest, meant, shown
from rota.formats.typed_names import trimmed
from rota.formats.vocabulary import label
from rota.queue.pause import Pause, PauseScope, PauseTarget, describe_pauses

JOBS_READ_MAX: Final = 5000
"""The most jobs that a plan reads to count them or to find names, so that a backlog cannot delay a pause."""


@dataclass(frozen=True, slots=True)
class Backlog:
    """The queued jobs of a pause's target.

    Attributes:
        jobs: Their number. If that is `JOBS_READ_MAX`, there may be more.
        held: How many of them other pauses hold.
        held_by: These pauses. If there are no jobs, the pauses that would hold a new one.
    """

    jobs: int = 0
    held: int = 0
    held_by: tuple[PauseTarget, ...] = ()

    @property
    def words(self) -> str:
        """Counts the jobs: `3 queued jobs`."""
        if self.jobs >= JOBS_READ_MAX:
            return f"at least {self.jobs:,} queued jobs"
        return f"{self.jobs:,} queued {'job' if self.jobs == 1 else 'jobs'}"

    @property
    def still_held(self) -> str | None:
        """Says what keeps the jobs from starting without the target's own pause, if anything does."""
        if not self.held_by:
            return None
        pauses = describe_pauses(self.held_by)
        if not self.jobs:
            return f"New jobs are still held by {pauses}."
        return f"Of {self.words}, {self.held:,} {'is' if self.held == 1 else 'are'} still held by {pauses}."


@dataclass(frozen=True, slots=True)
class Naming:
    """The target that a typed name stands for.

    Attributes:
        target: The target.
        is_known: Whether a worker, a schedule or a job has its name.
        similar: Another name in use that may have been meant.
    """

    target: PauseTarget
    is_known: bool = True
    similar: str | None = None

    @property
    def warning(self) -> str | None:
        """Says why a pause may miss the jobs that were meant, if there is a reason."""
        scope, name = label(self.target.scope), self.target.name
        hint = "" if self.similar is None else f" Did you mean {shown(self.similar)}?"
        if not self.is_known:
            return f"Unknown {scope} {name!r}: no worker, schedule or recent job has it.{hint}"
        if hint:
            return f"The {scope} {name!r} has a space or an invisible character in its name.{hint}"
        return None


@dataclass(frozen=True, slots=True)
class PauseRequest:
    """A pause that an operator asks for.

    Attributes:
        target: What to pause, with the name as it was typed.
        paused_by: The operator.
        note: The reason. None keeps that of an existing pause.
        for_s: How long it lasts. None: until it is resumed.
        replace: An existing pause gets exactly this note and this end.
    """

    target: PauseTarget
    paused_by: str
    note: str | None = None
    for_s: float | None = None
    replace: bool = False


@dataclass(frozen=True, slots=True)
class PauseFacts:
    """What a pause of one target depends on. `existing` is its pause in effect at the database's time `now`."""

    naming: Naming
    backlog: Backlog
    existing: Pause | None
    now: datetime


@dataclass(frozen=True, slots=True)
class PausePlan:
    """What a pause does.

    Attributes:
        facts: The state before it.
        note: The note that is stored.
        for_s: How long it lasts. None: until it is resumed.
        refusal: Why it needs `replace`, if it does. Nothing is changed then.
    """

    facts: PauseFacts
    note: str | None
    for_s: float | None
    refusal: str | None = None

    @property
    def outcome(self) -> str:
        """Describes the pause once it is in effect."""
        facts = self.facts
        target, end = facts.naming.target, _describe_end(self.for_s)
        if facts.naming.is_known:
            words = f"{target.subject} are paused {end}. The pause holds {facts.backlog.words}. Running jobs continue."
        else:
            words = f"No job is held yet. Future jobs of {target.words} are paused {end}."
        if facts.existing is None:
            return words
        kept = " The note stays." if self.note and self.note == facts.existing.note else ""
        return f"{words} It replaces {_describe_existing(facts.existing, facts.now)}.{kept}"


@dataclass(frozen=True, slots=True)
class Resumed:
    """The result of a resume. `ended` is None if the target was not paused, and `similar` may then name what is."""

    target: PauseTarget
    ended: Pause | None
    backlog: Backlog
    similar: str | None = None

    @property
    def hint(self) -> str:
        """Returns ` Did you mean X?`, or an empty string."""
        return "" if self.similar is None else f" Did you mean {shown(self.similar)}?"


def name_target(typed: PauseTarget, known: Collection[str]) -> Naming:
    """Finds the target that a typed name stands for, given the names in use in its scope."""
    if typed.scope is PauseScope.ALL:
        return Naming(typed)
    name = meant(typed.name, known)
    target = PauseTarget(typed.scope, name)
    if name not in known:
        return Naming(target, is_known=False, similar=closest(name, known))
    bare = trimmed(name)
    return Naming(target, similar=bare if bare != name and bare in known else None)


def name_paused(typed: PauseTarget, pauses: Sequence[Pause]) -> Naming:
    """Finds the pause that a typed name stands for."""
    return name_target(typed, [one.name for one in pauses if one.scope is typed.scope])


def plan_pause(request: PauseRequest, facts: PauseFacts) -> PausePlan:
    """Plans a pause. Without `replace`, an existing pause may only last longer, and keeps another operator's note."""
    existing = facts.existing
    if existing is None or request.replace:
        return PausePlan(facts, request.note, request.for_s)
    note = request.note or existing.note
    losses = []
    if existing.note and note != existing.note and request.paused_by != existing.paused_by:
        losses.append("replace its note")
    if _ends_sooner(request.for_s, existing, facts.now):
        losses.append("end it sooner")
    if not losses:
        return PausePlan(facts, note, request.for_s)
    refusal = (
        f"{facts.naming.target.subject} are already held by {_describe_existing(existing, facts.now)}. "
        f"Nothing was changed, because this would {' and '.join(losses)}."
    )
    return PausePlan(facts, note, request.for_s, refusal)


def _ends_sooner(for_s: float | None, existing: Pause, now: datetime) -> bool:
    if for_s is None:
        return False
    return existing.until is None or now + timedelta(seconds=for_s) < existing.until


def _describe_existing(pause: Pause, now: datetime) -> str:
    left_s = None if pause.until is None else (pause.until - now).total_seconds()
    note = f', with the note "{pause.note}"' if pause.note else ""
    return f"the pause that {pause.paused_by} set ({_describe_end(left_s)}{note})"


def _describe_end(for_s: float | None) -> str:
    return "until resumed" if for_s is None else f"for the next {duration(for_s)}"
