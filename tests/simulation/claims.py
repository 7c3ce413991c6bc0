"""Simulates the claims of workers with random kinds, limits, budgets and loads. These invariants must hold:

- limits: a worker exceeds no kind's limit, its CPU slots or its budget.
- wake-ups: a worker with a free slot learns of each job, even if the loads have changed between its enqueue and its
  commit. Only kinds with fleet-wide limits are polled for, and late commits that notify no live worker.
- idle: no due job waits while a slot that could run it stays idle, also if a notification names a dead worker.
- prefetch: no job goes into a prefetch window while another worker has an idle slot for it.
- priority: the budget's last free place does not go to a job while a more urgent one could have it.
- starvation: a kind that runs nothing gets its turn among equally urgent ones, unless the oldest job comes first.
- spinning: a worker to which nothing happens stops sending statements.

The checks count from the simulated runs and the database's rows, not from the planner's own numbers.
"""

import json
from collections import Counter
from functools import partial
from random import Random

from msgspec import structs

from rota.model.ids import Holder
from rota.queue.conditions import Conditions
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import Finish, NewJob, Outcome, SharedClaim
from rota.queue.limits import Limits, Rate
from rota.queue.pause import NOTHING_PAUSED, Paused
from rota.worker.claiming import events, prefetch
from rota.worker.claiming.budget import Budget
from rota.worker.claiming.by_queue import ByQueue
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.held import Wait
from rota.worker.claiming.offers import read_notification
from rota.worker.claiming.overtaking import ExecShare
from rota.worker.claiming.planner import Planner
from tests.simulation.checks import InvariantViolation
from tests.simulation.claim_driver import CLAIMS, ClaimDriver
from tests.simulation.history import Summary
from tests.simulation.world import Network, World

ARRIVALS_S = 2.0
TRANSACTIONS_S = (0, 0, 0.02, 0.3, 1.0)
"""The times between an enqueue and its commit."""
URGENT = 2
CPUS = 3
"""One of them is reserved if a kind has an urgent priority."""
IDLE_S = 0.2
"""Covers the wait of a standby, and a few statements."""
LATE_S = 0.06
"""The delay of one Celery worker's notifications, in which the others could prefetch its jobs."""
RESERVE_S = 0.25
UNSEEN_S = 0.02
"""How long a claim may rely on the last survey, plus its way to the database."""
OPTIONS = (
    *[{}] * 8,
    {"cpu_bound": True},
    {"cpu_bound": True, "urgent_priority": URGENT},
    {"exec": ("ffmpeg",)},
    {"limits": Limits(fleet=2)},
    {"limits": Limits(tenant=1)},
    {"limits": Limits(rate=Rate(15, 1))},
)


class Worker(ClaimDriver):
    """A worker whose handlers only take time, and which checks its own planner."""

    def __init__(self, fleet, number):
        self.fleet, self.world, self.holder = fleet, fleet.world, Holder(f"worker:{number}:aa")
        self.kinds, self.budget = fleet.kinds, fleet.budget
        self.runs, self.paused, self.lending, self.busy_at = {}, NOTHING_PAUSED, set(), 0.0
        self._unwritten, self._idle_since, self._passed_over = set(), {}, Counter()
        self._statements, self._started_at, self._gave_back_at = 0, 0.0, {}
        slots = Slots(self.kinds, cpus=CPUS, paused=None, budget=self.budget)
        for name in (name for name, kind in self.kinds.items() if kind.exec):
            room = partial(lambda name, held: max(0, 2 - held.get(name, 0)), name)
            slots.allowances[name] = ExecShare(name, slots.running, room, tuple)
        policy = ByQueue(slots, fleet.celery_tasks, uses_refills=True) if fleet.celery_tasks else None
        if fleet.spare:
            policy.resize(concurrency=self.budget.size, spare=fleet.spare, start_once=frozenset())
        self.planner = Planner(slots, policy=policy, prefetch=not fleet.spare)
        self._on_loop = self.world.after
        self.pause(())

    def clock(self):
        return self.world.now_s

    def pause(self, kinds):
        self.paused = Paused(kinds=frozenset(kinds))
        self.busy_at = self.clock()
        self.handle(events.Polled(self.paused))

    def receive(self, payload):
        kind, part = read_notification(payload, holder=self.holder, kinds=self.kinds)
        self.handle(events.Notified([kind], part))

    def handle(self, event, **options):
        if not isinstance(event, events.Replied | events.TimerFired):
            self._statements = 0
        if isinstance(event, events.Failed):
            self._idle_since.clear()
            self._passed_over.clear()
        super().handle(event, **options)

    def _send(self, statement):
        self._statements += 1
        if self._statements > 30:
            raise InvariantViolation(f"spinning: {self.holder} keeps sending {statement}")
        self._at_send = self._running(), self._places(), self.paused
        super()._send(statement)

    def _held_ids(self):
        return [*self.runs, *self._unwritten]

    def _start(self, start):
        for job in start.jobs:
            self.runs[job.id] = job
            if self.fleet.spare and self._places() < 0:
                self._check_prefetch(job)
            duration_s = self.fleet.duration_s[job.kind] * self.world.random.uniform(0.5, 1.5)
            self.world.after(duration_s, partial(self._end, job))
            if job.kind in self.budget.kinds:
                self._started_at = self.clock()
                if self.fleet.lends and self.world.random.random() < 0.1:
                    self.world.after(duration_s / 2, partial(self._lend, job))
            for name, kind in self.kinds.items():
                if name == job.kind or (kind.cpu_bound and self.kinds[job.kind].cpu_bound):
                    self._idle_since.pop(name, None)
        running = self._running()
        if (
            any(count > self.kinds[name].limit for name, count in running.items())
            or self._cpus_used() > CPUS
            or (self._places() < -self.budget.reserve - self.fleet.spare and not self.fleet.lends)
        ):
            raise InvariantViolation(f"limits: {self.holder} runs {running}")
        if self._places() <= 0:
            self._filled()

    def _lend(self, job):
        self.lending.add(job.id)
        self.handle(events.WaitBegan(Wait(job, "awaits_job")))

    def _end(self, job):
        if job.id in self.lending:
            self.lending.remove(job.id)
            self.handle(events.WaitEnded(Wait(job, "awaits_job")))
        if self._places() <= 0:
            self.busy_at = self.clock()
        del self.runs[job.id]
        self._write("finish", [Finish(job.lease, Outcome.DONE)], events.Written([job.kind]))
        self.handle(events.Ended([job]))

    def _give_back(self, jobs):
        kinds = sorted({job.kind for job in jobs})
        self._gave_back_at |= dict.fromkeys(kinds, self.clock())
        self._write("release", list(map(prefetch.give_back, jobs)), events.Written(kinds, kinds))

    def _write(self, name, writes, event):
        def written():
            getattr(self.world.database, name)(writes)
            self._unwritten.difference_update(write.lease.job_id for write in writes)
            self.fleet.notify(event.requeued)
            self.handle(event)

        self._unwritten.update(write.lease.job_id for write in writes)
        self.world.after(0.001, written)

    # The checks

    def _running(self):
        return Counter(job.kind for job in self.runs.values())

    def _places(self):
        slots = self.budget.size + len(self.lending)
        return slots - sum(job.kind in self.budget.kinds for job in self.runs.values())

    def _cpus_used(self):
        return sum(self.kinds[job.kind].cpu_bound for job in self.runs.values())

    def _filled(self):
        self._idle_since = {name: at for name, at in self._idle_since.items() if name not in self.budget.kinds}

    def _may_start(self, row):
        kind, running = self.kinds[row.kind], self._running()[row.kind]
        if kind.limits or self.paused.holds(row.kind) or running >= kind.limit:
            return False
        if kind.exec and sum(job.kind == row.kind and job.priority >= row.priority for job in self.runs.values()) > 1:
            return False
        if kind.exec and running > 1 and row.kind in self.budget.kinds:
            return False
        reserved = any(one.urgent_priority for one in self.kinds.values())
        is_urgent = kind.urgent_priority and row.priority >= URGENT
        if kind.cpu_bound and self._cpus_used() >= CPUS - (reserved and not is_urgent):
            return False
        if row.kind not in self.budget.kinds or self._places() > 0:
            return True
        is_stuck = self.clock() - self._started_at > RESERVE_S
        return is_stuck and not running and self.budget.reserve > len(self._running()) + 1

    def _check_prefetch(self, job):
        for other in self.fleet.workers:
            if other._places() > 0 and not other.paused.kinds and self.clock() - other.busy_at > IDLE_S:
                raise InvariantViolation(f"prefetch: {self.holder} holds {job.kind}, and {other.holder} is idle")

    def check_idle(self, first_jobs):
        startable = [name for name, row in first_jobs.items() if self._may_start(row)]
        self._idle_since = {name: self._idle_since.get(name, self.clock()) for name in startable}
        for name, since in self._idle_since.items():
            if min(self.clock() - since, self.fleet.age_s(first_jobs[name])) > IDLE_S:
                invariant = "idle" if name in self.planner._due.highest else "wake-ups"
                raise InvariantViolation(f"{invariant}: {self.holder} could start {name} since {since:.3f}")

    def check_claim(self, jobs):
        running, places, paused = self._at_send
        jobs = [job for job in jobs if job.kind in self.budget.kinds]
        if not 0 < places <= len(jobs):
            return
        self._filled()
        running, lowest = running + Counter(job.kind for job in jobs), min(job.priority for job in jobs)
        passed_over, self._passed_over = self._passed_over, Counter()
        for name, row in self.fleet.first_jobs().items():
            kind = self.kinds[name]
            if name not in self.budget.kinds or kind.limits or kind.cpu_bound or kind.exec or paused.holds(name):
                continue
            waited_s = min(self.fleet.age_s(row), self.clock() - self._gave_back_at.get(name, 0))
            if running[name] >= kind.limit or waited_s < self.fleet.unseen_s or row.lease_epoch:
                continue
            if row.priority > lowest:
                raise InvariantViolation(f"priority: {self.holder} claimed priority {lowest} before {row}")
            if row.priority == lowest and not running[name] and not self.fleet.celery_tasks:
                self._passed_over[name] = passed_over[name] + 1
                if passed_over[name] > len(self.kinds):
                    raise InvariantViolation(f"starvation: {self.holder} keeps passing over {name}")


class Fleet:
    """Random kinds, up to five workers, and the notifications between them."""

    def __init__(self, random, *, by_queue=False, window=False):
        loss = random.choice((0, 0, 0.03))
        self.world = World(random, Network(loss, loss, repeated=0, slow=0, fast_s=0.001, timeout_s=0.01))
        options = random.choice((OPTIONS, OPTIONS, [{}, *random.sample(OPTIONS[-6:], 2)]))
        self.kinds = {
            name: KindSettings(name, limit=random.randint(1, 6), **random.choice(options))
            for name in "abcdefg"[: random.randint(2, 7)]
        }
        durations_s = random.choice(((0.0005,), (0.03,), (0.0005, 0.03, 0.03, 0.7)))
        self.duration_s = {name: random.choice(durations_s) for name in self.kinds}
        sharing = frozenset(name for name in self.kinds if random.random() < 0.85)
        self.budget = Budget(random.randint(1, 8), sharing, random.choice((0, 2, 5)))
        self.celery_tasks, self.spare = frozenset(), 0
        if by_queue:
            self.celery_tasks = frozenset(name for name in sharing if not self.kinds[name].exec)
            self.budget = Budget(random.randint(1, 3), sharing)
        self.lends = random.random() < 0.2
        if window:
            self.kinds, self.lends = {name: KindSettings(name, limit=100) for name in self.kinds}, False
            self.celery_tasks, self.spare = frozenset(self.kinds), 3 * self.budget.size
            self.budget = Budget(self.budget.size, self.celery_tasks)
        self.workers = [Worker(self, number) for number in range(random.choice((1, 1, 2, 3, 5)))]
        self.unseen_s = UNSEEN_S
        if random.random() < 0.2:
            self.world.database.wait("dead", kinds=self.kinds, seconds=30, no_slot=(), has_jobs=False)
            # Until the standby steps in, the other workers do not know of a job that was offered to this one.
            self.unseen_s = IDLE_S
        self.world.watchers.append(self._executed)

    def age_s(self, row):
        return (self.world.clock() - row.run_after).total_seconds()

    def first_jobs(self):
        rows = sorted(self.world.database.rows.queued(), key=lambda row: (-row.priority, row.run_after))
        return {row.kind: row for row in reversed(rows)}

    def enqueue(self, jobs, commits_after_s=0):
        """The notifications are written now, and arrive with the jobs."""
        database, kind = self.world.database, jobs[0].kind
        # With COPY, one worker is named for all jobs.
        database.rows.wake([kind] * self.world.random.choice((1, len(jobs))), self.world.clock())
        notices = database.notices.copy()
        database.notices.clear()
        if not commits_after_s:
            self._commit(jobs, notices)
            return
        is_unannounced = not notices or any(json.dumps([kind, ["dead"], []]) == notice for notice in notices)
        self.world.after(commits_after_s, partial(self._commit, jobs, [kind] if is_unannounced else notices))

    def _commit(self, jobs, notices):
        self.world.database.enqueue_many(jobs)
        self.world.database.notices[:] = notices
        self._deliver()

    def notify(self, kinds):
        self.world.database.rows.wake(kinds, self.world.clock())
        self._deliver()

    def _deliver(self):
        notices = self.world.database.notices
        for worker in self.workers:
            late_s = LATE_S if self.spare and worker is self.workers[-1] else 0
            for payload in notices:
                self.world.after(late_s + self.world.random.uniform(0, 0.001), partial(worker.receive, payload))
        notices.clear()

    def poll(self):
        self.notify([swept.kind for swept in self.world.database.sweep()])
        limited = [name for name in self.first_jobs() if self.kinds[name].limits]
        for worker in self.workers if limited else ():
            worker.handle(events.BecameDue(limited))
        self.world.after(1.0, self.poll)

    def check(self):
        first_jobs = self.first_jobs()
        for worker in self.workers:
            worker.check_idle(first_jobs)
        self.world.after(0.05, self.check)

    def _executed(self, name, args, result, _before, _after):
        self._deliver()
        for worker in self.workers:
            if name in CLAIMS and args[0] is getattr(worker.statement, "requests", None):
                worker.check_claim(result.jobs if isinstance(result, SharedClaim) else result)


def run(seed):
    """Simulates one history. Raises an `AssertionError` if an invariant is violated."""
    random = Random(seed)
    fleet = Fleet(random, by_queue=seed % 4 == 3, window=seed % 8 == 7)
    world, priorities, at = fleet.world, random.choice(((0,), (0, 0, 0, 1, URGENT))), 0.0
    for size in (random.choice((30, 150)), 30, 15, 5, 5, *[1] * 10):
        kind = random.choice(list(fleet.kinds))
        count = min(size, 30 if fleet.kinds[kind].limits else size, int(4 / fleet.duration_s[kind]))
        jobs = [NewJob(kind, priority=random.choice(priorities), tenant=random.choice("xy")) for _ in range(count)]
        if kind in fleet.celery_tasks:
            jobs = [structs.replace(job, conditions=Conditions("default")) for job in jobs]
        world.after(at, partial(fleet.enqueue, jobs, random.choice(TRANSACTIONS_S)))
        if random.random() < 0.5:  # It arrives during the claim for these.
            world.after(at + random.uniform(0, 0.002), partial(fleet.enqueue, jobs[:1]))
        at = random.choice((at + random.uniform(0, 0.003), at + random.uniform(0, 0.1), random.uniform(0, ARRIVALS_S)))
    world.after(at := random.uniform(0, ARRIVALS_S), partial(fleet.workers[0].pause, [kind]))
    world.after(at + 0.3, partial(fleet.workers[0].pause, ()))
    fleet.poll()
    fleet.check()
    rows = world.database.rows
    world.run(120, done=lambda: world.now_s > ARRIVALS_S + 1 + max(TRANSACTIONS_S) and not rows.open)
    if rows.open:
        raise InvariantViolation(f"starvation: {len(rows.open)} jobs never ran")
    return Summary(seed, len(rows.ended), len(rows.ended), 0, world.now_s)
