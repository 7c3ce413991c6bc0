"""The programs that send signals and messages to a job."""

from collections.abc import Collection
from dataclasses import replace
from functools import partial
from typing import Any

import rota
from tests.conformance.reruns.parts import Input
from tests.conformance.reruns.queues import Queue, TooSlow
from tests.conformance.reruns.recipes import LAST_INPUT

TICK = 10
"""The minutes between two turns of the senders and the operator."""


class Senders:
    """Delivers the input of one job, and checks the answers."""

    def __init__(self, queue: Queue, job_id: rota.JobId, inputs: list[Input]) -> None:
        self._queue = queue
        self._job = job_id
        self._unsent = list(inputs)
        self._delivered: list[tuple[Input, int]] = []

    def delivered(self) -> list[Input]:
        """Returns the input that the job has, each with the minute of its arrival."""
        # Input that was sent again days later has missed the same deadlines, and is in time for the same timeouts.
        return [replace(one, minute=min(minute, LAST_INPUT)) for one, minute in self._delivered]

    def send_again(self, signals: Collection[str]) -> None:
        """Repeats the signals that a retry discards, in their first order. A race starts again without its loser."""
        discarded = [one for one, _ in self._delivered if one.type == "signal" and one.name in signals]
        self._delivered = [(one, minute) for one, minute in self._delivered if one not in discarded]
        self._delivered = [(one, minute) for one, minute in self._delivered if one.behind not in signals]
        self._unsent = sorted(discarded + self._unsent, key=lambda one: one.minute)

    async def send_due(self, minute: int, *, slow_commits: bool) -> None:
        due = [one for one in self._unsent if one.minute <= minute]
        slow = [one for one in due if slow_commits and await self._is_last_chance(one, minute)]
        for one in due:
            if one not in slow:
                await self._send(one, minute, None)
        for one in slow:
            self._queue.world.note(f"the commit of {one.name} is slow")
            try:
                await self._queue.slow_commit(partial(self._send, one, minute), deadline=one.deadline)
            except TooSlow:
                self._delivered = [entry for entry in self._delivered if entry[0] != one]
                self._unsent = [*(other for other in self._unsent if other != one), one]

    async def _is_last_chance(self, one: Input, minute: int) -> bool:
        """Returns whether the job waits for a signal whose deadline passes before the next turn."""
        if one.deadline is None or not minute < one.deadline < minute + TICK:
            return False
        steps = await self._queue.app.steps(self._job)
        return any(step.name == one.name and step.state == "waiting" and not step.abandoned for step in steps)

    async def _send(self, one: Input, minute: int, conn: Any) -> None:
        app, world = self._queue.app, self._queue.world
        send = app.signal if one.type == "signal" else app.send
        self._unsent.remove(one)
        try:
            is_new = await send(self._job, one.name, one.value, conn=conn)
        except rota.SignalRefused as refusal:
            world.note(f"the {one.type} {one.name} is refused")
            if any(step.name == one.name and step.state == "cancelled" for step in await app.steps(self._job)):
                # As for an ended job, the sender repeats it, because a restart would wait for it again.
                self._unsent.append(one)
                return
            assert self._is_late(one), f"input that is in time is refused: {refusal}"
            return
        world.note(f"the {one.type} {one.name} brings {one.value}")
        assert is_new, f"the job has the {one.type} {one.name} already"
        is_current = self._job == getattr(self._queue.tasks, "running", None)
        assert not (is_current and one.name in world.lost), f"{one.name} is accepted after it has lost its race"
        self._delivered.append((one, minute))

    def _is_late(self, one: Input) -> bool:
        if one.deadline is not None:
            return self._queue.minute() > one.deadline
        return any(other.name == one.behind for other, _ in self._delivered)
