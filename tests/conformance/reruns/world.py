"""The outside world, on which programs have their effects."""

from collections.abc import Awaitable, Callable
from enum import Enum
from typing import Any


class Moment(Enum):
    """When a fault can strike an action."""

    BEFORE_EFFECT = "before its effect"
    AFTER_EFFECT = "after its effect"
    AFTER_RECORD = "after its record"


def part_of(name: str) -> int:
    """Returns the number of the part that an action or a step belongs to, such as 2 for `2:flight`."""
    return int(name.partition(":")[0])


class World:
    """Stands in for the tables and services that jobs use. Each effect is idempotent, as the guide demands.

    Attributes:
        facts: The rows that are loaded, the flights that are booked, and so on.
        undone: The bookings that an undo has removed.
        finished: The actions that must not run again.
        repeated: Those that did.
        repeatable: The actions that may run any number of times.
        starts: The minute at which a child or a dependent first started.
    """

    def __init__(self, note: Callable[[str], None], reached: Callable[[str, Moment], Awaitable[None]]) -> None:
        self.note = note
        self.reached = reached
        self.facts: dict[str, Any] = {}
        self.undone: set[str] = set()
        self.finished: set[str] = set()
        self.repeated: list[str] = []
        self.repeatable: set[str] = set()
        self.starts: dict[str, float] = {}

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

    def allow_repeats(self, applies: Callable[[str], bool] = lambda _name: True) -> None:
        """Lets finished actions run once more."""
        self.finished = {name for name in self.finished if not applies(name)}

    async def _act(self, name: str, effect: Callable[[], None], *, repeatable: bool) -> None:
        await self.reached(name, Moment.BEFORE_EFFECT)
        self.note(f"{name} takes effect")
        if name in self.finished:
            self.repeated.append(name)
        effect()
        await self.reached(name, Moment.AFTER_EFFECT)
        if not repeatable and name not in self.repeatable:
            self.finished.add(name)
