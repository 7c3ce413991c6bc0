"""A handler with steps, written against the public API. What a job does follows from its id, so every replay agrees."""

import asyncio
from collections.abc import Awaitable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from random import Random
from typing import Any, Final

import rota
from rota.ids import JobId
from tests.simulation.step_checks import StepChecks

PARENT, CHILD = "order", "part"
SIMPLE: Final = ("step", "step", "step", "sleep", "wait")
AGAIN_UNTIL_EPOCH: Final = 8
"""Later runs never return `rota.Again`, so that every job ends."""


@dataclass(frozen=True, slots=True)
class Stage:
    """A part of a handler.

    Attributes:
        type: `step`, `sleep`, `wait`, `children`, or `gather` or `group` for stages that run concurrently.
        seconds: The length of a sleep, the timeout of a wait, or the sleep between spawning and joining children.
        tolerant: Whether the handler continues if the step or a child fails.
    """

    type: str
    name: str
    seconds: float | None
    tolerant: bool
    parts: tuple["Stage", ...] = ()


@lru_cache(maxsize=256)
def plan_of(job_id: JobId, kind: str) -> list[Stage]:
    """Returns the stages of a job."""
    random = Random(str(job_id))

    def stage(name: str, types: tuple[str, ...]) -> Stage:
        chosen = random.choice(types)
        count = 0 if chosen in SIMPLE else random.randint(2, 3)
        inner = (*SIMPLE, "children") if chosen in ("gather", "group") else ("step",)
        parts = tuple(stage(f"{name}.{number}", inner) for number in range(count))
        seconds = random.uniform(0, 12) if chosen == "sleep" or random.random() < 0.5 else None
        return Stage(chosen, name, seconds, random.random() < 0.7, parts)

    if kind == CHILD:
        return [stage(f"s{number}", SIMPLE) for number in range(random.randint(0, 2))]
    return [stage(f"s{number}", (*SIMPLE, "children", "children", "gather", "group")) for number in range(4)]


def signals_of(stages: Any) -> Iterator[str]:
    """Yields the names of the waits among these stages."""
    for stage in stages:
        yield from [stage.name] if stage.type == "wait" else signals_of(stage.parts)


class HandlerRun:
    """One run of the handler. It reports each call and its outcome to the checks."""

    def __init__(self, ctx: rota.Context, checks: StepChecks) -> None:
        self._ctx = ctx
        self._checks = checks
        self._lease = ctx.job.lease

    async def run(self) -> Any:
        job = self._ctx.job
        random = Random(f"{job.id} {self._lease.epoch}")
        for stage in plan_of(job.id, job.kind):
            await self._stage(stage)
            if random.random() < 0.02:
                raise RuntimeError("between two steps")
        if self._lease.epoch < AGAIN_UNTIL_EPOCH and random.random() < 0.1:
            return rota.Again(1.0)
        return f"{job.id} {self._lease.epoch}"

    async def _stage(self, stage: Stage) -> None:
        ctx, name = self._ctx, stage.name
        match stage.type:
            case "step":
                try:
                    await self._call(name, ctx.step(name, self._work, name, max_tries=2))
                except rota.StepFailed:
                    if not stage.tolerant:
                        raise
            case "sleep":
                await self._call(name, ctx.sleep(name, stage.seconds))
            case "wait":
                await self._call(name, ctx.wait(name, timeout_s=stage.seconds))
            case "children":
                children = [await self._call(part.name, ctx.spawn(part.name, CHILD)) for part in stage.parts]
                if stage.seconds is not None:
                    # Retention may delete the children in the meantime.
                    await self._call(f"{name}.pause", ctx.sleep(f"{name}.pause", stage.seconds))
                await self._call(name, ctx.join(name, children, check=not stage.tolerant))
            case "gather":
                await asyncio.gather(*map(self._stage, stage.parts), return_exceptions=stage.tolerant)
            case "group":
                async with asyncio.TaskGroup() as group:
                    for part in stage.parts:
                        group.create_task(self._stage(part))

    async def _call(self, name: str, call: Awaitable[Any]) -> Any:
        self._checks.calls(self._lease, name)
        try:
            value = await call
        except Exception as error:
            self._checks.raised(self._lease, name, error, must_stop=self._ctx._host.must_stop())
            raise
        self._checks.returned(self._lease, name, value)
        return value

    async def _work(self, name: str) -> str:
        self._checks.executes(self._lease, name, key=self._ctx.current_step.key)
        random = Random(f"{self._lease} {name}")
        await asyncio.sleep(random.uniform(0, 1.5))
        if random.random() < 0.25:
            raise RuntimeError("inside a step")
        return f"{name} {self._lease.epoch}"
