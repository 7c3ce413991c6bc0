"""Tracks the asyncio tasks of a handler that a step's failure has not reached, for `rota.queue.history.retry_plan`.

A failure reaches the task that called the step, the tasks above it, and any that start afterwards. The others only
carry on, like the next item behind a semaphore, until they handle an exception or are cancelled.
"""

import sys
from collections.abc import Mapping

from rota.steps.io.task_activity import Origin, Task, lineage


class Bystanders(dict[Task, int]):
    """Maps each such task to the turn of the first failure that it has missed."""

    def step_failed(self, task: Task | None, turn: int, created: Mapping[Task, Origin]) -> None:
        """Records that `task` receives a failure. From a thread, which is None, it may reach any task."""
        self.update((new, turn) for new in set(created).difference(self) if created[new].parent is not None)
        for reached in list(self) if task is None else lineage(task, created):
            self.pop(reached, None)

    def missed_turn(self, task: Task) -> int | None:
        """Returns that turn for the current task, if it is still a bystander."""
        if sys.exception() is not None or task.cancelling():
            self.pop(task, None)
        return self.get(task)
