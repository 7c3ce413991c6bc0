"""Makes the `asyncio` timeouts around waiting calls survive a suspension.

Before the job is suspended, each timeout gets a sleep, which is named after a call that it covers. The stored order of
the calls makes a replay idle at the same point, where it finds the same name. The end of the sleep fires the timeout.

The sleep's turn is stored only if the handler goes on. If it fails instead, its next try has the whole time again.
"""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Iterator, Mapping
from contextlib import suppress
from hashlib import sha256
from typing import Any

from rota.errors import LeaseLost
from rota.queue.retry import WAIT_S_MAX
from rota.queue.steps import NAME_LENGTH_MAX, StepState, StepType
from rota.steps.io.call import Call
from rota.steps.io.task_activity import Origin, Task, Timer, lineage
from rota.steps.replay import Replay
from rota.steps.suspension import Suspended

SleepFor = Callable[[str, float], Coroutine[Any, Any, None]]


class Timeouts:
    """The sleeps that stand for the timeouts of one run. Its methods need all calls to be parked."""

    def __init__(self, replay: Replay, sleep: SleepFor) -> None:
        self._replay = replay
        self._sleep = sleep
        self._sleeps: dict[tuple[int, float], tuple[Timer, Task]] = {}
        self._names: dict[tuple[int, float], str] = {}
        self._seen: dict[str, list[Timer | None]] = {}
        """The timeouts that have covered each call, in order. None stands for one of a try that has failed."""

    def without_sleep(self, timers: list[Timer]) -> list[Timer]:
        """Returns the timeouts that a suspension would lose."""
        return [timer for timer in timers if timer.key not in self._sleeps]

    def sleep_of(self, timer: Timer) -> Task | None:
        """Returns the task that sleeps for a timeout, if any. The calls need not be parked."""
        return self._sleeps[timer.key][1] if timer.key in self._sleeps else None

    def name_of(self, timer: Timer) -> str | None:
        """Returns the name of the sleep for a timeout, if it has one."""
        return self._names.get(timer.key)

    def update(
        self, timers: list[Timer], calls: Collection[Call], created: Mapping[Task, Origin], *, suspends: bool
    ) -> bool:
        """Cancels the sleeps of the timeouts that have ended, and starts the stored ones, or with `suspends` all.

        Returns:
            Whether the calls are about to change.
        """
        loop, parked, changes = asyncio._get_running_loop(), {call.task for call in calls}, False
        for key, (timer, task) in list(self._sleeps.items()):
            changes |= not task.done() and task not in parked
            if not timer.is_active():
                del self._sleeps[key], self._names[key]
                if not task.done():
                    task.get_loop().call_soon_threadsafe(task.cancel)
                    changes = True
        for timer, call in _covering(self.without_sleep(timers), calls, created):
            name = self._name(timer, call.name)
            if suspends or self._replay.find(name, StepType.SLEEP) is not None:
                changes = True
                if loop is timer.task.get_loop():
                    self._sleeps[timer.key] = timer, asyncio.create_task(self._fire(timer, name))
                    self._names[timer.key] = name
        return changes

    def cancel(self) -> None:
        """Abandons the sleeps, once the handler has returned."""
        for _, task in self._sleeps.values():
            task.cancel()

    def _name(self, timer: Timer, covered: str) -> str:
        seen = self._seen.setdefault(covered, [])
        for index, other in enumerate(seen):
            if other is not None and other.key == timer.key:
                return sleep_name(covered, index)
        while True:
            step = self._replay.find(name := sleep_name(covered, len(seen)), StepType.SLEEP)
            if step is None or step.state is StepState.WAITING or step.turn is not None:
                seen.append(timer)
                return name
            self._replay.skip(step)
            seen.append(None)

    async def _fire(self, timer: Timer, name: str) -> None:
        # The handler's own calls report the end of the run.
        with suppress(Suspended, LeaseLost):
            await self._sleep(name, max(0.0, timer.left_s))
            timer.fire()


def sleep_name(covered: str, index: int) -> str:
    """Returns the name of the sleep for a timeout around a call, given how many have preceded it."""
    suffix = f" (asyncio timeout {index + 1})" if index else " (asyncio timeout)"
    if len(covered + suffix) > NAME_LENGTH_MAX:
        suffix = f"…{sha256(covered.encode()).hexdigest()[:8]}{suffix}"
    return covered[: NAME_LENGTH_MAX - len(suffix)] + suffix


def _covering(
    timers: list[Timer], calls: Collection[Call], created: Mapping[Task, Origin]
) -> Iterator[tuple[Timer, Call]]:
    """Yields the timeouts in a repeatable order, each with the call of its task, or else the latest one below it."""
    own = {call.task: call for call in calls if call.task is not None and not call.is_timeout}
    if not timers or not own:
        return
    ordered = sorted(own, key=lambda task: (own[task].type is not StepType.STEP, own[task].number))
    nearest = {above: own[task] for task in ordered for above in lineage(task, created)} | own
    ages = {task: age for age, task in enumerate(created)}
    for timer in sorted(timers, key=lambda timer: ages.get(timer.task, -1)):
        call = nearest.get(timer.task, own[ordered[-1]])
        # A timeout around a step that is retried limits each run.
        if call.type is not StepType.STEP and timer.left_s <= WAIT_S_MAX:
            yield timer, call
