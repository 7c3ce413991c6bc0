"""Simulates workers whose jobs wait for unequal runners: fast, slow, capped, and absent for a while.

The planner is real. The gateway and the search of look_ahead.sql are models. These invariants must hold:

- idle: no job waits beside an idle runner that could take it, while a worker has a slot that no job is using,
  and room for another job or a job that it may requeue.
- limits: a worker runs no more jobs than the task's limit, and holds at most twice as many.
- repeats: no job is requeued that must not start again, or whose runner is connected.
- progress: every job ends.
"""

from collections import Counter
from functools import partial
from random import Random

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimRequest, NewJob
from rota.queue.pause import NOTHING_PAUSED
from rota.queue.prospects import Prospects
from rota.worker.claiming import events
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.held import Wait
from rota.worker.claiming.planner import Planner
from tests.simulation.checks import InvariantViolation
from tests.simulation.claim_driver import ClaimDriver
from tests.simulation.history import Summary
from tests.simulation.world import RELIABLE, World

KIND = KindSettings("encode", limit=4, has_default_limit=True)
TICK_S = 0.25
IDLE_S = 2.0
"""Covers a few searches and claims."""


class Worker(ClaimDriver):
    """A worker whose jobs prepare for a moment, and then open one session."""

    def __init__(self, pool):
        self.pool, self.world, self.runs, self.working = pool, pool.world, {}, set()
        self.planner = Planner(Slots({KIND.name: KIND}), listens=False, prefetch=False)
        self.waits, self._on_loop = self.planner.slots.held.waits["awaits_runner"], self.world.after
        self.handle(events.Polled(NOTHING_PAUSED))

    def clock(self):
        return self.world.now_s

    def tick(self):
        self.handle(events.BecameDue([KIND.name]))
        if wanted := self.planner.look_ahead.wanted(KIND.name):
            for job in self.planner.look_ahead.choose(KIND.name, self.pool.search(wanted)):
                if job.id == self.pool.only_once or job.tenant in self.pool.free:
                    raise InvariantViolation(f"repeats: {job.id} is requeued")
                del self.pool.sessions[job.id]
                self.pool.queue[job.id] = job
                self._leave(job)
            self.handle(events.JobsChosen())

    def assigned(self, job):
        self.handle(events.SlotWanted(self.waits[job.lease]))

    def _send(self, claim):
        queue = self.pool.queue
        ids = [one for one in claim.chosen or sorted(queue) if one in queue][: claim.requests[0].free]
        reply = events.Replied([queue.pop(one) for one in ids])
        self.world.after(self.world.random.uniform(0, 0.2), partial(self._finish, reply))

    def _start(self, start):
        for job in start.jobs:
            self.runs[job.id] = job
            self._work(job, self.world.random.uniform(0, 0.1), then=self._ask)

    def _end_wait(self, job):
        self._work(job, self.pool.duration_s[job.tenant], then=self._end)

    def _work(self, job, duration_s, *, then):
        self.working.add(job.id)
        if len(self.working) > KIND.limit or len(self.runs) > 2 * KIND.limit:
            raise InvariantViolation(f"limits: a worker runs {len(self.working)} jobs and holds {len(self.runs)}")
        self.world.after(duration_s, partial(then, job))

    def _ask(self, job):
        self.working.remove(job.id)
        self.handle(events.WaitBegan(Wait(job, "awaits_runner", may_requeue=job.id != self.pool.only_once)))
        self.pool.sessions[job.id] = self, job
        self.pool.known.add(job.id)
        self.pool.assign()

    def _end(self, job):
        self.working.remove(job.id)
        self.pool.free[job.tenant] += 1
        self.pool.left -= 1
        self._leave(job)

    def _leave(self, job):
        del self.runs[job.id]
        self.handle(events.Ended([job]))


class Pool:
    """The queue, and for each tenant the runner slots that it may use."""

    def __init__(self, random):
        self.world = World(random, RELIABLE)
        self.queue, self.sessions, self.known, self.free, self.duration_s = {}, {}, set(), Counter(), {}
        self.left, self._idle_since = 0, {}
        self.workers = [Worker(self) for _ in range(random.randint(1, 3))]
        for tenant in "abcde"[: random.randint(2, 5)]:
            self.duration_s[tenant] = random.choice((0.5, 0.5, 4))
            self.world.after(random.choice((0, 0, 30)), partial(self.free.update, {tenant: random.randint(1, 4)}))
            self.world.database.enqueue_many([NewJob(KIND.name, tenant=tenant)] * random.choice((1, 3, 15)))
            jobs = self.world.database.claim([ClaimRequest(KIND.name, 100, 300, 3)], holder="none")
            self.world.after(random.uniform(0, 5), partial(self.queue.update, {job.id: job for job in jobs}))
            self.left, self.only_once = self.left + len(jobs), jobs[-1].id

    def assign(self):
        for worker, job in list(self.sessions.values()):
            if self.free[job.tenant]:
                self.free[job.tenant] -= 1
                del self.sessions[job.id]
                self.world.after(self.world.random.uniform(0, 0.5), partial(worker.assigned, job))

    def search(self, most):
        """As with labels, a job's needs are unknown until it has asked for a session."""
        found = [one for one, job in sorted(self.queue.items()) if one not in self.known or self.free[job.tenant]]
        absent = [one for one, (_, job) in self.sessions.items() if job.tenant not in self.free]
        return Prospects(found[:most], can_start=found, backlog=(), without_runner=absent)

    def has_slot(self, worker):
        later = [wait.job for wait in worker.waits.values()][KIND.limit :]
        can_make_room = any(job.tenant not in self.free and job.id != self.only_once for job in later)
        return len(worker.working) < KIND.limit and (len(worker.runs) < 2 * KIND.limit or can_make_room)

    def tick(self):
        self.assign()
        for worker in self.workers:
            worker.tick()
        has_slot = any(map(self.has_slot, self.workers))
        idle = {job.tenant for job in self.queue.values() if self.free[job.tenant] and has_slot}
        # The time starts again whenever the workers learn the needs of a job, or start one of this tenant.
        keys = [(tenant, len(self.known), sum(job.tenant == tenant for job in self.queue.values())) for tenant in idle]
        self._idle_since = {key: self._idle_since.get(key, self.world.now_s) for key in keys}
        if self.world.now_s - min(self._idle_since.values(), default=self.world.now_s) > IDLE_S:
            raise InvariantViolation(f"idle: jobs of {sorted(idle)} wait beside free runners")
        self.world.after(TICK_S, self.tick)


def run(seed):
    """Simulates one history. Raises an `AssertionError` if an invariant is violated."""
    pool = Pool(Random(seed))
    jobs = pool.left
    pool.tick()
    pool.world.run(600, done=lambda: not pool.left)
    if pool.left:
        raise InvariantViolation(f"progress: {pool.left} jobs never ended")
    return Summary(seed, jobs, jobs, 0, pool.world.now_s)
