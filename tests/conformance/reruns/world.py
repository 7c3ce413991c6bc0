"""The outside world, on which programs have their effects."""

from collections.abc import Awaitable, Callable
from enum import Enum
from typing import Any

import rota


class Moment(Enum):
    """When a fault can strike an action."""

    BEFORE_EFFECT = "before its effect"
    AFTER_EFFECT = "after its effect"
    BEFORE_COMMIT = "before its commit"
    AFTER_RECORD = "after its record"


def part_of(name: str) -> int:
    """Returns the number of the part that an action or a step belongs to, such as 2 for `2:flight`."""
    return int(name.partition(":")[0])


def is_page(name: str) -> bool:
    """Returns whether an action is recorded by the job's progress, and not by a step."""
    return ":page-" in name


class World:
    """Stands in for the tables and services that jobs use. Each effect is idempotent, as the guide demands.

    Attributes:
        facts: The rows that are loaded, the flights that are booked, and so on.
        undone: The bookings that an undo has removed.
        finished: The actions that must not run again.
        repeatable: The actions that may run any number of times.
        order: The actions of the current job, by the time at which each has last finished.
        lost: The signals that have lost a race.
        enqueued: The jobs that the program has enqueued, and that must run.
        ran: The jobs of that kind which have run.
        starts: The minute at which a child or a dependent first started.
        cancelled_at: The minute of a cancel, until the operator retries the job.
        cancelled_job: The job of that cancel.
        cancels_children: Whether that cancel includes the children.
        may_fail: Whether something has happened that may fail the job at once.
        has_gap: Whether a failover has lost a record in the current run.
        is_stopping: Whether the current run must stop, and so may not record what it finishes.
        violations: What must not have happened.
    """

    def __init__(self, note: Callable[[str], None], reached: Callable[[str, Moment], Awaitable[None]]) -> None:
        self.note = note
        self.reached = reached
        self.facts: dict[str, Any] = {}
        self.undone: set[str] = set()
        self.finished: set[str] = set()
        self.repeatable: set[str] = set()
        self.order: list[str] = []
        self.lost: set[str] = set()
        self.enqueued: dict[rota.JobId, str] = {}
        self.ran: set[rota.JobId] = set()
        self.starts: dict[str, float] = {}
        self.cancelled_at: float | None = None
        self.cancelled_job: rota.JobId | None = None
        self.cancels_children = False
        self.may_fail = False
        self.has_gap = False
        self.is_stopping = False
        self.violations: list[str] = []
        self._version = 0

    def begin_run(self, version: int) -> None:
        """Notes that the program starts or is replayed. A newer version does all the work again."""
        self.has_gap = self.is_stopping = False
        if version < self._version:
            self.violations.append(f"version {version} runs after version {self._version}")
        if version > self._version:
            self.note(f"version {version} starts")
            self._version = version
            for of_older_version in (self.finished, self.undone, self.order, self.lost):
                of_older_version.clear()

    async def put(self, name: str, value: Any, *, repeatable: bool = False) -> Any:
        """Stores a fact, and returns its value."""
        await self._act(name, lambda: self.facts.update({name: value}), repeatable=repeatable)
        return value

    async def truncate(self, name: str, *, repeatable: bool = False) -> None:
        """Deletes the facts of a part."""

        def delete() -> None:
            self.facts = {key: value for key, value in self.facts.items() if part_of(key) != part_of(name)}

        await self._act(name, delete, repeatable=repeatable)

    async def undo(self, booking: str) -> None:
        """Removes a booking, if it exists."""
        await self._act(f"{booking}-undo", lambda: self.remove(booking), repeatable=True)

    async def notify(self, name: str) -> None:
        """Acts without changing a fact."""
        await self._act(name, lambda: None, repeatable=True)

    def remove(self, booking: str) -> None:
        """Like `undo`, and no fault can strike it."""
        if booking in self.facts:
            del self.facts[booking]
            self.undone.add(booking)
            self.note(f"{booking} is undone")

    def bookings(self, version: int) -> list[str]:
        return [name for name, fact in self.facts.items() if fact == f"booked for version {version}"]

    def add_job(self, name: str, job_id: rota.JobId) -> None:
        """Notes the result of an enqueue. A replay must get the same job."""
        if job_id not in self.enqueued:
            self.enqueued[job_id] = name
            self.take_effect(name)
            self.finish(name)

    def forget_cancel(self) -> None:
        self.cancelled_at, self.cancels_children = None, False

    def take_effect(self, name: str) -> None:
        self.note(f"{name} takes effect")
        if name in self.finished:
            self.violations.append(f"finished work is repeated: {name}")

    def finish(self, name: str) -> None:
        """Notes that an action has nothing left to do, and that later ones may rely on it."""
        if name not in self.repeatable and not self.is_stopping:
            self.finished.add(name)
        # A lost lease can lose the progress, and not the later steps.
        if not is_page(name):
            self.order = [*(other for other in self.order if other != name), name]

    def allow_repeats(self, applies: Callable[[str], bool] = lambda _name: True) -> None:
        """Lets finished actions run once more."""
        self.finished = {name for name in self.finished if not applies(name)}

    async def _act(self, name: str, effect: Callable[[], None], *, repeatable: bool) -> None:
        await self.reached(name, Moment.BEFORE_EFFECT)
        self.take_effect(name)
        effect()
        await self.reached(name, Moment.AFTER_EFFECT)
        if not repeatable:
            self.finish(name)
