"""Declares the tasks that run a program."""

from itertools import product
from typing import Any, Final

import rota
from tests.conformance.reruns import plain
from tests.conformance.reruns.parts import Run, Stage
from tests.conformance.reruns.programs import KEYS, MAX_TRIES, NOTIFY, OnFailure, Program

TIMEOUT_S: Final = 3600
TASK_OPTIONS: Final = {"max_tries": MAX_TRIES, "retry": rota.Fixed(13 * 60), "lease_s": 3600}
"""Only a fault ends a timeout or a lease. The backoff is long enough for a duplicate to arrive."""


class Tasks:
    """The tasks of an app.

    Attributes:
        program: What they run.
        running: The job that has last run it.
    """

    program: Program
    running: rota.JobId

    def __init__(self, app: rota.App, stage: Stage) -> None:
        self._stage = stage

        @app.task(name="child", timeout_s=TIMEOUT_S, **TASK_OPTIONS)
        async def child(name: str) -> str:
            self._start_child(name)
            return await stage.world.put(name, f"result of {name}", repeatable=True)

        @app.task(name="mail")
        async def mail(name: str, parent: str | None) -> None:
            stage.world.ran.add(rota.current().id)
            # A newer version of a cancelled job has children of its own.
            if parent == str(stage.world.cancelled_job):
                self._start_child(name)

        @app.task(name="dependent")
        async def dependent() -> None:
            stage.world.note("the dependent starts")
            stage.world.starts.setdefault("dependent", stage.minute())

        @app.task(name="undo")
        async def undo(version: int) -> None:
            for booking in stage.world.bookings(version):
                stage.world.remove(booking)

        @app.task(name="after_failure")
        async def after_failure(failure: rota.JobFailure) -> None:
            if self.program.on_failure is OnFailure.UNDO_TASK:
                await undo(failure.payload["version"])

        async def async_workflow(version: int, pages: list[int]) -> list[Any]:
            return await self._run(version, pages)

        def plain_workflow(version: int, pages: list[int]) -> list[Any]:
            return plain.as_plain(self._run)(version, pages)

        self.dependent = dependent
        self._child = child
        self._mail = mail
        self._undo = undo
        self._workflows = {}
        for number, (is_plain, is_watched, compensates) in enumerate(product([False, True], repeat=3)):
            declare = app.task(
                name=f"workflow_{number}",
                timeout_s=None if is_plain else TIMEOUT_S,
                on_failure=after_failure if is_watched else None,
                compensate=compensates,
                **TASK_OPTIONS,
            )
            self._workflows[is_plain, is_watched, compensates] = declare(plain_workflow if is_plain else async_workflow)

    @property
    def workflow(self) -> Any:
        """The task of the program."""
        is_watched = self.program.on_failure in (OnFailure.UNDO_TASK, OnFailure.ALERT_TASK)
        return self._workflows[self.program.is_plain, is_watched, self.program.compensates]

    async def enqueue(self, version: int, pages: tuple[int, ...]) -> rota.JobId:
        job = await self.workflow.using(dedupe=KEYS.get(self.program.key)).aenqueue(version, list(pages))
        return job.id

    async def _run(self, version: int, pages: list[int]) -> list[Any]:
        run = Run(rota.current(), self._stage, self._child, self._mail, version, pages)
        self.running = run.ctx.id
        run.world.begin_run(version)
        try:
            return [await part.run(run) for part in self.program.parts]
        except rota.JobCancelled:
            if self.program.compensates:
                await _undo_in_steps(run)
            raise
        except rota.StepFailed, rota.JobFailed:
            match self.program.on_failure:
                case OnFailure.UNDO_STEPS:
                    await _undo_in_steps(run)
                case OnFailure.UNDO_ENQUEUE:
                    await plain.enqueue(self._undo, version)
                case OnFailure.NOTIFY_STEP:
                    await run.step(NOTIFY, run.world.notify, NOTIFY)
            raise

    def _start_child(self, name: str) -> None:
        world, minute = self._stage.world, self._stage.minute()
        world.starts.setdefault(name, minute)
        # A child that is due may be claimed while the cancel is under way.
        if world.cancels_children and minute > world.cancelled_at + 0.9:
            world.violations.append(f"{name} runs after its parent was cancelled with its children")


async def _undo_in_steps(run: Run) -> None:
    for booking in reversed(run.bookings):
        await run.step(f"{booking}-undo", run.world.undo, booking)
