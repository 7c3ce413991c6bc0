"""Decides which stored work does not fit a program's code, and reports it in groups, for `rota doctor APP`."""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final, NamedTuple

from rota.formats.hints import ROTA
from rota.formats.text import visible
from rota.queue.fleet.origins import Module, Origins
from rota.queue.job import MESSAGE_KIND
from rota.queue.monitor.health import Check, Level
from rota.queue.payloads.misfits import value_misfits
from rota.settings import WEBHOOK_KIND

GROUPS_MAX: Final = 50
"""The most groups of misfits in a report. The rest is only counted."""
_SHARED_PREFIXES: Final = (WEBHOOK_KIND, "celery.")
"""Different programs declare these tasks."""
_REMOVED: Final = "the program has no such task"


class Source(Enum):
    """Where a payload is stored. The value is the subject of its checks, and the noun for one and for several."""

    JOB = ("jobs", "open job", "open jobs")
    SCHEDULE = ("schedules", "stored schedule", "stored schedules")
    BATCH = ("batches", "follow-up of a batch", "follow-ups of batches")

    def counted(self, number: int) -> str:
        """Formats a number of them: `2 open jobs`."""
        _, one, several = self.value
        return f"{number:,} {one if number == 1 else several}"


class Work(NamedTuple):
    """A stored call of a task. `name` identifies its job, schedule or batch, and `payload` has its notes."""

    source: Source
    name: str
    kind: str
    payload: str
    is_pass_run: bool = False
    is_celery: bool = False


@dataclass(frozen=True, slots=True)
class Code:
    """The program that is checked.

    Attributes:
        misfits: For each name of a task, the function that returns why a payload does not fit, or None.
        passes: The names of its schedules.
        origins: The modules of its app.
        is_celery: Whether it runs Celery's tasks.
        aliases: The former names of each task that has any.
    """

    misfits: Mapping[str, Callable[[str], str | None]]
    passes: Collection[str]
    origins: Origins
    is_celery: bool = False
    aliases: Mapping[str, Sequence[str]] = frozendict()


class Restriction(Enum):
    """What an operator has set for one name of a task. The value is the subject of its checks, its verb and command."""

    PAUSE = ("pauses", "is paused", "pause")
    OVERRIDE = ("limits", "has overridden limits", "limit")


def escaped_restrictions(code: Code, restricted: Mapping[Restriction, Collection[str]]) -> list[Check]:
    """Returns a problem for each pause or override of a former name that the task's current name lacks."""
    checks = []
    for restriction, names in restricted.items():
        about, verb, command = restriction.value
        for name, aliases in code.aliases.items():
            if name in names or (restriction is Restriction.PAUSE and name in code.passes):
                continue  # A schedule takes its pause along.
            for alias in filter(names.__contains__, aliases):
                words = f"{alias} {verb}, which does not apply to its new name {name}"
                advice = f"Do the same for the new name with `{ROTA} {command} {name}`, or undo it for {alias}."
                checks.append(Check(about, Level.PROBLEM, visible(words), visible(advice)))
    return checks


def tasks_of_others(code: Code, apps: Mapping[str, Sequence[Module]]) -> dict[str, str]:
    """Returns the tasks that another program has declared last, each with the module of that program's app.

    Two programs cannot share a task. So the app of any task that this code has is its own, under a former name.
    """
    own = [Origins(tuple(app), ()) for kind, app in apps.items() if kind in code.misfits and not _is_shared(kind)]
    own.append(code.origins)
    return {kind: app[0].name for kind, app in apps.items() if app and not any(one.has_app(app) for one in own)}


def _is_shared(kind: str) -> bool:
    return kind.startswith(_SHARED_PREFIXES)


class _Group(NamedTuple):
    source: Source
    kind: str
    reason: str
    advice: str


class CodeFit:
    """Collects the findings about one database. `apps` has the app that declared each task last."""

    def __init__(self, code: Code, apps: Mapping[str, Sequence[Module]]) -> None:
        self._code = code
        self._others = tasks_of_others(code, apps)
        self._checked = Counter[Source]()
        self._skipped = Counter[tuple[Source, str]]()
        self._counts = Counter[_Group]()
        self._examples: dict[_Group, str] = {}
        self._unlisted = 0
        self._jobs: dict[str, Work] = {}
        self._counted: set[tuple[str, str]] = set()

    def add(self, page: Sequence[Work]) -> list[str]:
        """Checks a page. Returns the IDs of the jobs whose values `add_values` checks before the next page."""
        self._jobs, self._counted = {}, set()
        for work in page:
            if work.is_pass_run and work.kind not in self._code.passes:
                continue  # The new workers cancel it.
            if (misfit := self._code.misfits.get(work.kind)) is None:
                self._add_unknown(work)
                continue
            self._checked[work.source] += 1
            if reason := misfit(work.payload):
                self._record(work, reason, "Accept the stored arguments, or convert them with upgrade=function.")
            if work.source is Source.JOB:
                self._jobs[work.name] = work
        return list(self._jobs)

    def add_values(self, values: Sequence[tuple[str, str, str]]) -> None:
        """Checks step results, signals and messages, each given as the ID of its job, its text and its notes."""
        advice = "Keep the class importable under its stored name, and give each new field a default."
        for job_id, text, notes in values:
            for reason in sorted(value_misfits(text, notes)):
                if (job_id, reason) not in self._counted:
                    self._counted.add((job_id, reason))
                    self._record(self._jobs[job_id], f"in a step result, signal or message, {reason}", advice)

    def _add_unknown(self, work: Work) -> None:
        if work.kind in (WEBHOOK_KIND, MESSAGE_KIND):
            return
        if work.kind in self._others:
            self._skipped[work.source, f"the app in {self._others[work.kind]}"] += 1
        elif work.is_celery and not self._code.is_celery:
            self._skipped[work.source, "a Celery app"] += 1
        else:
            advice = (
                f'If you have renamed it, add aliases=["{work.kind}"]. If it belongs to another program, start a '
                "worker of that program. Otherwise keep the task until nothing uses it."
            )
            self._record(work, _REMOVED, advice)

    def _record(self, work: Work, reason: str, advice: str) -> None:
        group = _Group(work.source, work.kind, reason, advice)
        if group not in self._counts and len(self._counts) >= GROUPS_MAX:
            self._unlisted += 1
            return
        self._counts[group] += 1
        self._examples.setdefault(group, work.name)

    def checks(self) -> list[Check]:
        """Returns a problem for each group, the largest first, and then what was left out or has passed."""
        checks = []
        for group, count in self._counts.most_common():
            example = self._examples[group] if count == 1 else f"such as {self._examples[group]}"
            words = f"{group.source.counted(count)} of {group.kind} will not fit: {group.reason} ({example})"
            checks.append(Check(group.source.value[0], Level.PROBLEM, visible(words), visible(group.advice)))
        if self._unlisted:
            checks.append(Check("jobs", Level.PROBLEM, f"{self._unlisted:,} more findings are not listed"))
        for (source, owner), count in self._skipped.items():
            checks.append(Check(source.value[0], Level.NOTE, visible(f"skipped {source.counted(count)} of {owner}")))
        with_problems = {group.source for group in self._counts}
        for source in Source:
            if source not in with_problems and not self._unlisted and (source is Source.JOB or self._checked[source]):
                words = f"checked {source.counted(self._checked[source])} against the code"
                checks.append(Check(source.value[0], Level.OK, words))
        return checks
