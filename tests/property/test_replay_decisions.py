"""No replay contradicts a recorded decision, for random handlers that are interrupted at every write.

A handler lists everything that it observes, in order. After each construct it stores that list in a step, so a replay
that observes anything else gets a different list back. Steps and writes take other times in each run, in virtual time.
"""

import asyncio
import contextlib
import itertools
import logging
import selectors
from random import Random

import pytest
from msgspec import structs

import rota
from rota.queue.memory import steps as memory_steps
from rota.queue.steps import Rejected
from rota.steps import replay, turns
from rota.steps.io.branches import Branches
from rota.testing import in_memory
from rota.testing.steps import StepsOfRun

pytestmark = pytest.mark.ci

SEEDS = 16
RUN_S_MAX = 100
LEAVES = ("step", "step", "step", "sleep", "wait")
BLOCKS = ("sequence", "first", "wait_first", "as_completed", "timeout", "gather", "group", "try")


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    def __init__(self):
        class Selector(selectors.DefaultSelector):
            def select(_, timeout=None):
                self.now += timeout
                return []

        self.now = 0.0
        super().__init__(Selector())

    def time(self):
        return self.now


def generate(random, name="n", depth=0):
    """Returns a construct as its type, its name, a number of seconds and its parts."""
    kind = random.choice(BLOCKS if depth == 0 else LEAVES if depth == 2 else LEAVES + BLOCKS)
    parts = [generate(random, f"{name}{n}", depth + 1) for n in range(0 if kind in LEAVES else random.randint(2, 3))]
    return kind, name, random.uniform(0.5, 3), parts


class Run:
    """One run of a generated handler."""

    def __init__(self, ctx, history):
        self.ctx, self.history, self.seen = ctx, history, []
        self.random = Random(f"{history.seed} {ctx.job.lease.epoch}")

    async def block(self, node):
        name = node[1]
        try:
            value = await self.construct(*node)
        except asyncio.CancelledError as cancellation:
            if not cancellation.args and node[0] == "step":
                self.seen.append(f"{name} cancelled")
            raise
        self.seen.append(f"{name}: {value}")
        if node[0] not in LEAVES:
            await self.check(f"{name}!")
        return name

    async def check(self, name):
        seen = list(self.seen)

        async def record():
            return seen

        if (recorded := await self.ctx.step(name, record)) != seen and not self.history.has_crashed:
            self.history.contradictions.append((name, recorded, seen))

    async def work(self, name):
        await asyncio.sleep(self.random.uniform(0, 2))
        if self.random.random() < 0.25:
            raise ConnectionError
        return self.random.randrange(1000)

    async def construct(self, kind, name, seconds, parts):
        ctx = self.ctx
        match kind:
            case "step":
                return await ctx.step(name, self.work, name, max_tries=2, retry=rota.Fixed(seconds * 5))
            case "sleep":
                return await ctx.sleep(name, seconds * 10)
            case "wait":
                return await ctx.wait(name, timeout_s=seconds * 20)
            case "sequence":
                return [await self.block(part) for part in parts]
            case "first":
                return await ctx.first(**{part[1]: lambda part=part: self.caught(self.block(part)) for part in parts})
            case "wait_first":
                tasks = [asyncio.create_task(self.caught(self.block(part))) for part in parts]
                self.history.tasks += tasks
                done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                return [task in done for task in tasks]
            case "as_completed":
                tasks = [asyncio.create_task(self.caught(self.block(part))) for part in parts]
                self.history.tasks += tasks
                return [await result for result in asyncio.as_completed(tasks)]
            case "timeout":
                try:
                    return await asyncio.wait_for(self.block(parts[0]), seconds)
                except TimeoutError:
                    return "late", await self.block(parts[1])
            case "gather":
                return await asyncio.gather(*(self.caught(self.block(part)) for part in parts))
            case "group":
                return await self.caught(self.group(parts))
            case "try":
                return await self.caught(self.block(parts[0])) or await self.block(parts[1])

    async def group(self, parts):
        async with asyncio.TaskGroup() as group:
            for part in parts:
                group.create_task(self.block(part))
        return "all"

    async def caught(self, work):
        result = None
        with contextlib.suppress(rota.StepFailed):
            result = await work
        return result


class History:
    """One job, whose worker loses the lease before or after the write with the number `crash_at`."""

    def __init__(self, seed, crash_at):
        self.seed, self.crash_at, self.random = seed, crash_at, Random(seed)
        self.node = generate(self.random)
        self.writes, self.has_crashed, self.contradictions, self.tasks = 0, False, [], []

    async def handle(self, ctx):
        def hangs():
            self.contradictions.append("a run hangs")
            self.has_crashed = True
            calls = ctx._host.steps.branches.scheduler
            for call in list(calls.parked.values()):
                calls.release(call, rota.Fail("it hangs"))

        if self.contradictions:
            return
        watchdog = asyncio.get_running_loop().call_later(RUN_S_MAX, hangs)
        try:
            await self.run(ctx)
        finally:
            watchdog.cancel()

    async def run(self, ctx):
        self.has_crashed, one = False, Run(ctx, self)
        await one.caught(one.block(self.node))
        await one.check("last")
        await ctx.sleep("replay", 1000)

    async def write(self, store_write):
        self.writes += 2
        number = self.writes
        self.has_crashed |= self.crash_at == number - 2
        written = Rejected() if self.has_crashed else await store_write()
        self.has_crashed |= self.crash_at == number - 1
        await asyncio.sleep(self.random.uniform(0, 0.02))
        return Rejected() if self.has_crashed else written

    async def play(self, monkeypatch, *, replay_steps):
        app, write, must_stop = rota.App(settings=rota.Settings()), StepsOfRun.write, StepsOfRun.must_stop
        app.job("flow", max_tries=100, retry=rota.Fixed(0), lease_s=3600)(self.handle)
        with monkeypatch.context() as patch, in_memory(app, replay_steps=replay_steps) as queue:
            patch.setattr(StepsOfRun, "write", lambda *args, **kw: self.write(lambda: write(*args, **kw)))
            patch.setattr(StepsOfRun, "must_stop", lambda steps: self.has_crashed or must_stop(steps))
            job = await app.enqueue("flow")
            for name in waits_in(self.node):
                await queue.drain(for_s=self.random.uniform(0, 30))
                with contextlib.suppress(rota.SignalRefused):
                    await app.signal(job, name, name)
            await queue.drain(for_s=10_000)
            await asyncio.gather(*self.tasks, return_exceptions=True)
            row = queue.job(job.id)
        if row.state != "done":
            self.contradictions.append(row.last_error)
        return self


def waits_in(node):
    return [node[1]] if node[0] == "wait" else [name for part in node[3] for name in waits_in(part)]


def contradictions(seed, monkeypatch):
    """Yields what goes wrong without a crash, with a replay after each step, and with a crash at each point."""

    def play(crash_at=None, *, replay_steps=False):
        with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
            return runner.run(History(seed, crash_at).play(monkeypatch, replay_steps=replay_steps))

    straight = play()
    for history in itertools.chain([straight, play(replay_steps=True)], map(play, range(straight.writes))):
        yield from ((seed, history.crash_at, history.node, found) for found in history.contradictions)


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.ERROR)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("seed", [pytest.param(n, marks=() if n < 6 else pytest.mark.soak) for n in range(SEEDS)])
def test_no_replay_contradicts_a_recorded_decision(seed, monkeypatch):
    assert next(contradictions(seed, monkeypatch), None) is None


async def _stores_nothing(branches, *, blocking):
    branches.unstored.clear()


def _by_number(steps):
    return turns.Turns([structs.replace(step, turn=step.turn and step.number, after_turn=0) for step in steps])


MUTATIONS = {
    "outcomes follow the order of the calls": (replay, "Turns", _by_number),
    "outcomes do not wait for their turn": (Branches, "wait_for_turn", lambda *args, **options: asyncio.sleep(0)),
    "abandonments are not stored": (Branches, "store_order", _stores_nothing),
    "turns are not stored": (memory_steps, "_ordered", lambda step, write: structs.replace(step, abandoned=False)),
}


@pytest.mark.soak
@pytest.mark.parametrize("mutation", MUTATIONS)
def test_each_mutation_causes_a_contradiction(mutation, monkeypatch):
    monkeypatch.setattr(*MUTATIONS[mutation])
    assert any(True for seed in range(SEEDS) for _ in contradictions(seed, monkeypatch))
