"""Sends the tasks of one scenario to one cluster, and collects what became of them."""

import time
from contextlib import suppress
from dataclasses import dataclass
from random import Random

from celery import states

from tests.integration.programs import until

LOST_S = 20.0
"""A task counts as lost if it has no result this long after the broker has dropped it."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The end of one task. `result` is "right", the name of its exception, or else its wrong value or its state."""

    result: str
    runs: int
    errbacks: int


class Trial:
    """One scenario on one broker. Trials with the same name and seed draw the same values.

    Attributes:
        facts: What is compared: the outcome of each task by its ID, and the scenario's own observations.
        interrupted: The tasks that ran on a worker when it was killed.
    """

    def __init__(self, cluster, name, seed):
        self.cluster, self.name, self.random = cluster, name, Random(f"{seed} {name}")
        self.facts, self.interrupted = {}, set()
        self._queues = {}

    def send(self, queue, task=None, *, gated=False, eta=None, expires=None, **kwargs):
        """Sends a task, and returns its ID. A gated task runs until `open_gate`."""
        app, task = self.cluster.app, task or self.random.choice(["early", "late"])
        task_id = f"{self.name}-{len(self._queues)}-{task}"
        self._queues[task_id] = queue
        kwargs["gate"] = self.name if gated else None
        options = {"queue": queue, "eta": eta, "expires": expires, "link_error": app.signature("errback")}
        app.send_task(task, kwargs=kwargs, task_id=task_id, **options)
        return task_id

    def open_gate(self):
        (self.cluster.folder / self.name).touch()

    def starts(self, ids):
        """Returns the starts of these tasks, in their order."""
        return [one for one in self.cluster.events() if one["event"] == "start" and one["id"] in ids]

    def wait_for_starts(self, ids):
        until(lambda: {one["id"] for one in self.starts(ids)} == set(ids), f"{ids} start")

    def count_starts(self, ids, *, expected, timeout_s):
        """Waits for a number of starts, and returns how many there were."""
        with suppress(AssertionError):
            until(lambda: len(self.starts(ids)) >= expected, "the starts", timeout_s=timeout_s)
        return len(self.starts(ids))

    def finish(self):
        """Lets all tasks end."""
        self.open_gate()
        broker, queues = self.cluster.broker, list(set(self._queues.values()))
        pending, deadline = self._queues.keys() - self.interrupted, time.monotonic() + LOST_S

        def ended():
            nonlocal pending, deadline
            if broker.open_tasks(queues) & self._queues.keys():
                deadline = time.monotonic() + LOST_S
                return False
            pending = {one for one in pending if self._result(one) in states.UNREADY_STATES}
            return not pending or time.monotonic() > deadline

        until(ended, f"the tasks of {self.name} end on {broker.name}")

    def record_outcomes(self):
        """Called after the workers have stopped, so that it also counts a late second run."""
        events = [(one["event"], one["id"]) for one in self.cluster.events()]
        for one in self._queues:
            self.facts[one] = Outcome(self._result(one), events.count(("start", one)), events.count(("errback", one)))

    def _result(self, task_id):
        meta = self.cluster.app.backend.get_task_meta(task_id, cache=False)
        if meta["status"] == states.SUCCESS:
            return "right" if meta["result"] == task_id else repr(meta["result"])
        return type(meta["result"]).__name__ if meta["status"] == states.FAILURE else meta["status"]
