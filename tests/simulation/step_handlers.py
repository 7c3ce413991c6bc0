"""Handlers with steps, written against the public API. They report each call and its outcome to the checks."""

import asyncio
from collections.abc import Awaitable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any, Final

import rota
from tests.simulation.step_checks import Declined, StepChecks
from tests.simulation.step_message_checks import MessageChecks
from tests.simulation.step_patch_checks import PatchChecks
from tests.simulation.step_plans import CHILD, Stage, plan_of
from tests.simulation.step_wait_checks import TIMEOUT_S, WaitChecks

AGAIN_UNTIL_EPOCH: Final = 8
"""Later runs never return `rota.Again`, so that every job ends."""
TOPICS: Final = ("say", "edit")


@dataclass(frozen=True, slots=True)
class Observers:
    """The checks of one history."""

    steps: StepChecks
    patches: PatchChecks
    messages: MessageChecks
    waits: WaitChecks


class HandlerRun:
    """One run of a handler, on one version of the code."""

    def __init__(self, observers: Observers, version: int) -> None:
        self._ctx = rota.current()
        self._checks, self._patches, self._messages = observers.steps, observers.patches, observers.messages
        self._version = version
        self._lease = self._ctx.job.lease
        self._executing = observers.waits.executing(self._lease)
        self._called: set[str] = set()

    async def chat(self, topics: list[str], rounds: int) -> Any:
        """Answers messages until none comes in time, and then runs a last step."""
        self._checks.started(self._lease, rounds=rounds)
        is_hidden = Random(str(self._lease.job_id)).random() < 0.3
        for turn in map(str, range(3)):
            receive = self._receive(turn, topics)
            value = await (_behind_a_future(receive) if is_hidden else receive)
            self._messages.received(self._lease, turn, topics, value)
            await self._stage(Stage("step", f"{turn}.answer"))
            if value is None:
                return None
        return rota.Again(payload={"topics": topics, "rounds": rounds + 1})

    async def _receive(self, turn: str, topics: list[str]) -> int | None:
        if Random(f"{self._lease.job_id} {turn}").random() < 0.5:
            calls = {topic: partial(self._ctx.receive, f"{turn}.{topic}", topic) for topic in topics}
            return (await self._ctx.first(**calls, late=partial(self._ctx.sleep, f"{turn}.late", 3)))[1]
        receives = {topic: partial(self._ctx.receive, f"{turn}.{topic}", topic, timeout_s=3) for topic in topics}
        return await receives[topics[0]]() if len(topics) == 1 else (await self._ctx.first(**receives))[1]

    async def run(self) -> Any:
        """Follows the job's plan."""
        job = self._ctx.job
        self._patches.runs(self._lease, self._version)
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
            case "patch":
                is_patched = self._version in stage.versions and await self._patched(stage)
                await self._sequence(stage.parts[:1] if is_patched else stage.parts[1:])
            case _ if self._version not in stage.versions:
                pass
            case "sequence":
                await self._sequence(stage.parts)
            case "step" | "slow step":
                with suppress(Declined, *([rota.StepFailed] if stage.tolerant else [])):
                    await self._call(name, ctx.step(name, self._work, stage, max_tries=2, raises=Declined))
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
            case _:
                await self._in_tasks(stage)

    async def _in_tasks(self, stage: Stage) -> None:
        match stage.type:
            case "future":
                await _behind_a_future(self._sequence(stage.parts))
            case "ticker":
                async with asyncio.TaskGroup() as group:
                    ticker = group.create_task(self._tick())
                    work = self._sequence(stage.parts)
                    await (group.create_task(work) if stage.tolerant else work)
                    ticker.cancel()
            case "gather":
                await asyncio.gather(*map(self._stage, stage.parts), return_exceptions=stage.tolerant)
            case "group":
                async with asyncio.TaskGroup() as group:
                    for part in stage.parts:
                        group.create_task(self._stage(part))

    async def _sequence(self, stages: tuple[Stage, ...]) -> None:
        for stage in stages:
            await self._stage(stage)

    async def _tick(self) -> None:
        while True:
            await asyncio.sleep(1)
            self._ctx.progress()

    async def _patched(self, patch: Stage) -> bool:
        self._patches.asks(self._lease, patch, called=self._called)
        self._called.add(patch.marker)
        answer = await self._ctx.patched(patch.marker)
        self._patches.answered(self._lease, patch, answer=answer)
        return answer

    async def _call(self, name: str, call: Awaitable[Any]) -> Any:
        self._called.add(name)
        self._checks.calls(self._lease, name)
        try:
            value = await call
        except Exception as error:
            self._checks.raised(self._lease, name, error, must_stop=self._ctx._host.steps.services.must_stop())
            raise
        self._checks.returned(self._lease, name, value)
        return value

    async def _work(self, stage: Stage) -> str:
        name = stage.name
        self._checks.executes(self._lease, name, key=self._ctx.current_step.key)
        random = Random(f"{self._lease} {name}")
        self._executing.add(name)
        try:
            await asyncio.sleep(random.uniform(0, 2 * TIMEOUT_S if stage.type == "slow step" else 1.5))
        finally:
            self._executing.discard(name)
        if random.random() < 0.25:
            raise RuntimeError("inside a step")
        if random.random() < 0.1:
            raise Declined(epoch=self._lease.epoch)
        return f"{name} {self._lease.epoch}"


async def _behind_a_future(work: Coroutine[Any, Any, Any]) -> Any:
    """Waits for a task as many libraries do, so that nothing shows what the caller is waiting for."""
    task, ended = asyncio.create_task(work), asyncio.get_running_loop().create_future()
    task.add_done_callback(lambda _: ended.done() or ended.set_result(None))
    try:
        await ended
    finally:
        task.cancel()
    return task.result()
