"""Applies an action to all jobs that match a filter: counts them, asks for confirmation, and reports the outcomes."""

import asyncio
import sys
import threading
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

import click
import msgspec
from click.exceptions import Exit

from rota.app import App
from rota.cli.queue.filters import Selection
from rota.cli.queue.progress import progress_bar
from rota.errors import RotaError, SettingsError
from rota.formats.vocabulary import label
from rota.io import terminal
from rota.io.actor import current_actor
from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.actions import APPLIES_TO, CHANGES, REFUSALS, Action, ActionOutcome, ActionResult, Actor
from rota.queue.admin.consequences import (
    NO_EFFECTS,
    AffectedJob,
    Consequence,
    SideEffects,
    consequences,
    refusals,
    side_effect,
)
from rota.queue.history.retry_plan import NO_CHOICE, StepChoice
from rota.queue.job import ENDED, State
from rota.queue.monitor.search import SearchFilter
from rota.settings import Settings
lazy from rota.cli import messages
lazy from rota.cli.queue.names import warn_about_unknown_kinds
lazy from rota.cli.runtime import on_signals
lazy from rota.queue.admin.bulk import selection
lazy from rota.queue.admin.io.matching import MatchingJobs

INTERRUPTED: Final = 130
HARMLESS: Final = frozenset({ActionOutcome.STATE_CHANGED, ActionOutcome.NOT_FOUND})
"""The outcomes of jobs that stopped matching while the command ran. They do not make it fail."""
_LABELS: Final = {
    Action.RETRY: "Retrying",
    Action.CANCEL: "Cancelling",
    Action.DELETE: "Deleting",
    Action.MOVE: "Moving",
}


@dataclass
class _Findings:
    """What the command has found out besides its counts: before the action, and from its results."""

    consequences: list[Consequence] = field(default_factory=list)
    effects: SideEffects = NO_EFFECTS


@dataclass(frozen=True)
class FilterCommand:
    """One use of `rota jobs retry`, `move`, `cancel` or `delete` with a filter."""

    action: Action
    job_filter: Selection
    settings: Settings
    as_json: bool
    reason: str | None = None
    to_queue: str | None = None
    choice: StepChoice = NO_CHOICE
    _findings: _Findings = field(default_factory=_Findings, init=False)

    def run(self, *, yes: bool, dry_run: bool) -> None:
        """Carries out the command.

        Raises:
            SettingsError: The action applies to none of the states, or confirmation cannot be asked for.
            Exit: The user declined, a job was refused, or a signal stopped the command.
        """
        actor = Actor(current_actor(), tenant=None)
        selected, counts = asyncio.run(self._count(actor))
        total = counts.total()
        if not self.as_json:
            self._print_counts(counts)
            self._print_plan()
        if dry_run or not total:
            self._report(counts, Counter(), dry_run=dry_run)
            return
        if not yes:
            # No event loop runs here, because it would hold back a Ctrl-C until the user has answered.
            self._confirm(counts)
        outcomes = Counter[ActionOutcome]()
        try:
            finished = asyncio.run(self._apply(selected, actor, total, outcomes))
        except RotaError:
            done = sum(outcomes[outcome] for outcome in CHANGES)
            if done:
                messages.warn(f"Stopped after {_jobs(done)}. Run the command again for the rest.", as_json=self.as_json)
            raise
        self._report(counts, outcomes, interrupted=not finished)
        if not finished:
            raise Exit(INTERRUPTED)
        if any(outcome not in CHANGES and outcome not in HARMLESS for outcome in outcomes):
            raise Exit(1)

    async def _count(self, actor: Actor) -> tuple[SearchFilter, Counter[State]]:
        """Returns the filter as of now, and the matching jobs by state."""
        async with App(settings=self.settings) as app:
            store = await app._store()
            now = await store.clock()
            wanted = (await self.job_filter.with_all_kinds(store.database)).as_search(now=now)
            if self.action is Action.RETRY:
                # The --since of a retry is about when a job ended, not when it was added.
                wanted = replace(wanted, since=None, ended_since=wanted.since)
            selected = selection(self.action, wanted, actor=actor, as_of=now)
            if selected is None:
                states = ", ".join(map(label, APPLIES_TO[self.action]))
                message = f"--state selects no job to {self.action}: use {states}."
                if self.action is Action.DELETE:
                    message += " Cancel a running job before you delete it."
                raise SettingsError(message)
            jobs = MatchingJobs(store.database, self.action, selected, actor=actor)
            ends_jobs = self.action in (Action.CANCEL, Action.DELETE)
            ending: list[JobId] = []
            refused: dict[AffectedJob, ActionOutcome] = {}
            counts = Counter[State]()
            with progress_bar("Counting", total=None, hidden=self.as_json) as advance:
                async for state, ids in jobs.by_state():
                    counts[state] += await self._count_page(store.database, ids)
                    advance(len(ids))
                    if ends_jobs and state not in ENDED:
                        ending += ids
                    if self.action is Action.DELETE:
                        refused |= await jobs.refused(ids)
            if ends_jobs:
                self._findings.consequences = refusals(refused) + consequences(await jobs.cancel_plans(ending))
            named = self.job_filter.jobs.kinds or ()
            if not counts.total() or len(named) > 1:
                await warn_about_unknown_kinds(store.database, named, as_json=self.as_json)
            without_zeros = +counts
            return selected, without_zeros

    async def _count_page(self, database: Database, ids: list[JobId]) -> int:
        """Returns how many of these matching jobs count. A subclass also collects what its plan needs."""
        return len(ids)

    def _print_plan(self) -> None:
        """Prints what the user should know besides the counts."""
        print_consequences(self._findings.consequences)

    async def _finish(self, database: Database, actor: Actor, outcomes: Counter[ActionOutcome]) -> None:
        """Runs after the last matching job."""

    def _tally(self, outcomes: Counter[ActionOutcome], results: list[ActionResult]) -> None:
        outcomes.update(result.outcome for result in results)

    def _print_counts(self, counts: Counter[State]) -> None:
        if not counts:
            terminal.out.print("No matching jobs.", soft_wrap=True)
            return
        by_state = ", ".join(f"{count:,} {label(state)}" for state, count in counts.items())
        terminal.out.print(f"Found {_jobs(counts.total())}: {by_state}.", soft_wrap=True)

    def _confirm(self, counts: Counter[State]) -> None:
        jobs = _jobs(counts.total())
        queued = counts[State.QUEUED]
        if self.action is Action.DELETE and queued:
            verb = "has" if queued == 1 else "have"
            jobs += f", of which {queued:,} {verb} yet to run"
        if self.to_queue is not None:
            jobs += f" to the queue {self.to_queue}"
        if self.as_json or not sys.stdin.isatty():
            raise SettingsError(f"This would {self.action} {jobs}: add --yes to confirm.")
        question = f"{self.action.capitalize()} {jobs}?"
        if self.action is Action.DELETE:
            question += " This cannot be undone."
        if not click.confirm(question, err=True):
            raise Exit(1)

    async def _apply(self, selected: SearchFilter, actor: Actor, total: int, outcomes: Counter[ActionOutcome]) -> bool:
        """Adds the outcome of each job to `outcomes`. Returns False if a signal stopped it between two transactions."""
        stopping = asyncio.Event()
        task = asyncio.current_task()
        assert task is not None

        def stop() -> None:
            # The first signal lets the current transaction finish, and the second does not.
            if stopping.is_set():
                task.cancel()
            stopping.set()

        if threading.current_thread() is threading.main_thread():
            on_signals(stop)
        try:
            async with App(settings=self.settings) as app:
                jobs = MatchingJobs(await app._database(), self.action, selected, actor=actor)
                chunks = jobs.apply(reason=self.reason, to_queue=self.to_queue, choice=self.choice)
                with progress_bar(_LABELS[self.action], total=total, hidden=self.as_json) as advance:
                    async for results in chunks:
                        self._tally(outcomes, results)
                        self._findings.effects = self._findings.effects.plus(results)
                        advance(len(results))
                        if stopping.is_set():
                            return False
                await self._finish(await app._database(), actor, outcomes)
        except asyncio.CancelledError:
            return False
        return True

    def _summary(
        self, counts: Mapping[State, int], outcomes: Counter[ActionOutcome], **flags: bool
    ) -> dict[str, object]:
        effects = self._findings.effects
        findings = {
            "consequences": msgspec.to_builtins(self._findings.consequences),
            "dependents_cancelled": effects.dependents + effects.later_dependents,
        }
        summary = {"matched": sum(counts.values()), "states": counts, "outcomes": outcomes, **flags}
        return summary | {name: value for name, value in findings.items() if value}

    def _print_outcomes(self, outcomes: Counter[ActionOutcome]) -> None:
        for outcome in ActionOutcome:
            if outcome in outcomes:
                words = CHANGES.get(outcome) or f"skipped: {REFUSALS[outcome]}"
                words += side_effect(outcome, outcomes[outcome], self._findings.effects)
                terminal.out.print(f"{outcomes[outcome]:,} {words}", soft_wrap=True)

    def _report(
        self,
        counts: Counter[State],
        outcomes: Counter[ActionOutcome],
        *,
        dry_run: bool = False,
        interrupted: bool = False,
    ) -> None:
        if self.as_json:
            terminal.print_json(self._summary(counts, outcomes, dry_run=dry_run, interrupted=interrupted))
            return
        if counts and not dry_run:
            self._print_outcomes(outcomes)
        if interrupted:
            terminal.out.print("Interrupted. Run the command again for the rest.")
        elif dry_run and counts:
            terminal.out.print("Dry run: nothing was changed.")
        elif counts and not outcomes:
            terminal.out.print("Nothing was changed, because the jobs have stopped matching.")


def print_consequences(found: Iterable[Consequence]) -> None:
    """Prints one line for each consequence of a cancellation or a deletion."""
    for consequence in found:
        terminal.out.print(terminal.plain(str(consequence)), soft_wrap=True)


def _jobs(count: int) -> str:
    noun = "job" if count == 1 else "jobs"
    return f"{count:,} {noun}"
