"""Simulates jobs with steps, sleeps, signals, children and `after`, while retention deletes the jobs that have ended.

The workers, the network and the faults are those of `history`. Late and duplicated requests are the writes of former
holders. The seed selects one of the `WORKLOADS`:

- `order`: steps, sleeps, signals and children, also concurrently.
- `billing`: rolling deployments add markers, add steps and remove steps.
- `chat`: senders enqueue a job with a key and send it a message, also while it ends.
- `agent`: jobs, most with a timeout, wait behind a bare future or beside a ticker, on workers with one slot.
"""

import json
import logging
from functools import partial
from random import Random
from typing import Final
from unittest.mock import patch

import rota
from rota.queue.history.retention import Rule
from rota.queue.job import ENDED, NewJob, State, open_key, replace_key
from rota.queue.memory.handover import StandbyEnqueue
from rota.worker.io.execution.steps import idle_runs
from tests.simulation.checks import Checks
from tests.simulation.history import FAULTS_S, Faults, Summary, play
from tests.simulation.scripts import Program, Script
from tests.simulation.step_checks import StepChecks
from tests.simulation.step_handlers import TOPICS, HandlerRun, Observers
from tests.simulation.step_message_checks import MessageChecks, Sent
from tests.simulation.step_patch_checks import PatchChecks
from tests.simulation.step_plans import AGENT, CHANGING, CHAT, CHILD, PARENT, VERSIONS, plan_of, signals_of
from tests.simulation.step_server import StepServer
from tests.simulation.step_wait_checks import SLOTS, TIMEOUT_S, WaitChecks
from tests.simulation.world import RELIABLE, Network, World

WORKLOADS: Final = (PARENT, CHANGING, CHAT, AGENT)
ENQUEUES: Final = {PARENT: 8, CHANGING: 5, CHAT: 24, AGENT: 6}
CHATS: Final = {"ann": TOPICS[:1], "bob": TOPICS}
"""The key of each conversation, and its topics."""
SIGNAL_EVERY_S: Final = 0.7
PRUNE_EVERY_S: Final = 5.0
COROUTINE: Final = Script("coroutine", (), reports_progress=True, returned=None, raises=False)


def run(seed: int) -> Summary:
    """Simulates one history. Raises an `AssertionError` if an invariant is violated."""
    world = World(Random(seed), Network(repeated=0.1, lost_request=0.03))
    checks, kind = Checks(world), workload_of(seed)
    steps = StepChecks(world, checks)
    observers = Observers(steps, PatchChecks(steps), MessageChecks(world, steps), WaitChecks(world, steps))
    checks.program = _program(kind, observers, version=0)
    outside = Outside(world, observers)
    more = {
        "retry from a step": outside.retry_from_step,
        "retry a child": outside.retry_child,
        "wake early": outside.wake_early,
    }
    faults = Faults(world, checks, [], checks.program, more, partial(StepServer, waits=observers.waits))
    if kind == AGENT:
        # A lost claim also delays a job, so slots are checked only on a reliable network.
        world.network = world.random.choice((world.network, RELIABLE))
        observers.waits.sample(faults.started)
    if kind == CHAT:
        for _ in range(ENQUEUES[kind]):
            world.after(world.random.uniform(0, FAULTS_S + 20), outside.enqueue_and_send)
    else:
        for _ in range(ENQUEUES[kind]):
            world.after(world.random.uniform(0, FAULTS_S * 0.5), partial(outside.enqueue, kind))
        outside.send_signals()
    if kind == CHANGING:
        for version, at_s in enumerate(sorted(world.random.uniform(5, FAULTS_S) for _ in range(1, VERSIONS)), 1):
            world.after(at_s, partial(_deploy, faults, _program(kind, observers, version=version)))
    outside.prune()
    logging.disable(logging.WARNING)
    try:
        with patch.object(idle_runs, "lease_clock", lambda: world.now_s):
            summary = play(seed, faults, jobs=ENQUEUES[kind])
        observers.messages.ended()
        return summary
    finally:
        for server in faults.started:
            server.shut_down()
        logging.disable(logging.NOTSET)


def workload_of(seed: int) -> str:
    """Returns the kind of the jobs that a history enqueues."""
    return WORKLOADS[seed % len(WORKLOADS)]


def _program(kind: str, observers: Observers, *, version: int) -> Program:
    app = rota.App()
    options = {"limit": 3, "lease_s": 10, "heartbeat_s": 2, "max_tries": 4, "retry": rota.Fixed(2)}
    if kind == AGENT:
        options["limit"] = SLOTS

    async def chat(topics: list[str], rounds: int = 0):
        return await HandlerRun(observers, version).chat(topics, rounds)

    if kind == CHAT:
        app.task(name=CHAT, **options)(chat)
    for name in () if kind == CHAT else (kind, CHILD):

        async def handle(ctx: rota.Context):
            return await HandlerRun(observers, version).run()

        app.job(name, **options)(handle)
    handlers = app._handlers
    return Program({name: one.kind for name, one in handlers.items()}, lambda _job: COROUTINE, handlers=handlers)


def _deploy(faults: Faults, program: Program) -> None:
    """Replaces the workers one by one, so that a job may also go from the new code back to the old."""
    faults.program = program
    for server in faults.servers:
        faults.world.after(faults.world.random.uniform(0, 4), server.stop)


class Outside:
    """What applications, operators and retention do to the jobs."""

    def __init__(self, world: World, observers: Observers) -> None:
        self.checks = observers.steps
        self._messages = observers.messages
        self._world = world
        self._random = world.random

    def enqueue(self, kind: str) -> None:
        random = self._random
        if kind != PARENT:
            timeout_s = TIMEOUT_S if kind == AGENT and random.random() < 0.6 else None
            self._world.statement("enqueue", NewJob(kind, timeout_s=timeout_s))
            return
        earlier = sorted(self._world.rows())
        after = tuple(random.sample(earlier, min(len(earlier), random.choice((0, 0, 1, 2)))))
        dedupe = None if after or random.random() < 0.4 else replace_key("shared")
        job = NewJob(kind, after=after, runs_after_failure=random.random() < 0.5, dedupe=dedupe)
        self._world.statement("enqueue", job)

    def enqueue_and_send(self) -> None:
        key, topics = self._random.choice(list(CHATS.items()))
        topic, sent = self._random.choice(topics), self._messages.sent
        job = NewJob(CHAT, json.dumps({"topics": topics}), dedupe=open_key(key))
        added = self._world.statement("enqueue", job)
        standby = None if added.created else StandbyEnqueue(job)
        self._world.statement("steps.send", added.id, topic, str(len(sent)), enqueue=standby)
        sent.append(Sent(key, added.id, topic))

    def send_signals(self) -> None:
        """Keeps sending signals at random: before their waits, during them, too late, and twice."""
        self._world.after(self._random.expovariate(1 / SIGNAL_EVERY_S), self.send_signals)
        rows = self._world.rows()
        waits = [(job_id, name) for job_id, row in rows.items() for name in signals_of(plan_of(job_id, row.kind))]
        if not waits:
            return
        (job_id, name), value = self._random.choice(waits), json.dumps(f"sent at {self._world.now_s}")
        try:
            stored = self._world.statement("steps.signal", job_id, name, value)
        except rota.SignalRefused:
            stored = None
        self.checks.signalled(job_id, name, value, stored=stored)

    def prune(self) -> None:
        self._world.after(PRUNE_EVERY_S, self.prune)
        self._world.statement("prune", Rule((CHILD,), failed=False, keep_s=2.0))
        self._world.statement("prune", Rule(None, failed=self._random.random() < 0.5, keep_s=30.0))

    def retry_from_step(self) -> None:
        rows = self._world.rows().values()
        stopped = [row.id for row in rows if row.state not in (State.LEASED, State.DONE) and row.kind != CHAT]
        steps = [(job_id, name) for job_id in stopped for name in self.checks.recorded_steps(job_id)]
        if steps:
            job_id, name = self._random.choice(steps)
            if self._world.statement("retry", job_id, from_step=name).outcome == "queued":
                self.checks.cleared(job_id, from_step=name)

    def retry_child(self) -> None:
        """Cancels a queued child and retries it, before its parent can react."""
        children = [row.id for row in self._world.database.rows.queued() if row.kind == CHILD]
        if children:
            child = self._random.choice(children)
            self._world.statement("cancel", [child])
            self._world.statement("retry", child)

    def wake_early(self) -> None:
        self._world.statement(
            "move", [row.id for row in self._world.rows().values() if row.state not in ENDED], delay_s=0
        )
