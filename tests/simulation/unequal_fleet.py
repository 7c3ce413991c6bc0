"""Simulates workers that claim jobs for exec servers which are broken, slow or absent.

The claim share and `ServerHealth` are the real ones, beside the machines of `fleet`. Two rules are checked: a job that
a healthy server can do succeeds, and no job waits beside an idle server that could take it.
"""

from contextlib import nullcontext
from dataclasses import dataclass, field
from random import Random
from unittest.mock import patch

from rota.interfaces.commands import Call
from rota.interfaces.machines import Attempt
from rota.io.without_loop import without_loop
from rota.slots.client import claim_share, events
from rota.slots.client.io import health
from rota.slots.messages import Done, Receipt, Want
from rota.slots.server.events import CommandEnded
from rota.slots.server.policy import Rules
from tests.reference.machines import ReferenceMachines
from tests.simulation import fleet
from tests.simulation.checks import InvariantViolation

MAX_TRIES = 3
"""One more than the number of servers that can be broken."""
IDLE_MAX_S = 10
"""Enough for a claim, a refresh of the servers' health, and an offer on a slow link."""
LIMIT_S = 10_000


@dataclass(eq=False)
class Job:
    name: str
    tenant: str | None
    input: str  # plain, rare (it needs a data file) or bad
    due_at: float
    epoch: int = 0
    failed_on: list[str] = field(default_factory=list)


class Store:
    def __init__(self, time):
        self.time, self.machines = time, ReferenceMachines()

    async def failed(self, *args):
        self.machines.failed("exec", *args, self.time.now)

    async def succeeded(self, *args):
        self.machines.succeeded("exec", *args, self.time.now)

    async def begin_trial(self, *args):
        return self.machines.begin_trial("exec", *args, self.time.now)

    async def failures(self, *args):
        return list(self.machines.failures.get(("exec", *args), ()))

    async def failing(self):
        return self.machines.failing(self.time.now)


class Server(fleet.Server):
    def __init__(self, pool, name, nature):
        slots = pool.random.choice([1, 2, 4])
        super().__init__(pool, name, Rules(f"{name}:{pool.time.now}", {"cut": "cpu"}, {"cpu": slots}))
        self.broker.name, self.nature = name, nature

    def _begin(self, job_id, service):
        self.alive[job_id] = 0
        self.fleet.idle_since = {key: at for key, at in self.fleet.idle_since.items() if key[0] != self.name}
        given = self.fleet.jobs[job_id.partition(".")[0]].input
        fails = given == "bad" or self.nature == "broken" or (self.nature, given) == ("lacks a file", "rare")

        def ends():
            if self.alive.pop(job_id, None) is not None:
                self.apply(CommandEnded(job_id, Receipt(ended_by="exit", exit=int(fails))))

        self.fleet.time.after(0.01 if fails else 30 if self.nature == "slow" else 3, ends)


class Worker(fleet.Client):
    def __init__(self, pool, name):
        super().__init__(pool, name, len(pool.addresses))
        self.health = health.ServerHealth(lambda failing: self._apply(events.HealthChanged(failing)))
        self.health._best_effort = nullcontext  # Its timeout needs an event loop.

    def room(self):
        hellos = [link.server.broker.hello() for n, link in self.links.items() if not self.demand.is_resting("cut", n)]
        return claim_share.room(
            "job",
            services={"job": ["cut"]},
            running={"job": len(self.calls)},
            instances=[claim_share.Instance(h.name, h.services, h.waitgroups, h.clients, h.draining) for h in hellos],
            selective=self.demand.selective(),
        )

    def start(self, job):
        job.epoch += 1
        attempt = Attempt(job.epoch, bool(job.failed_on), len(job.failed_on) + 1 == MAX_TRIES, may_repeat=True)
        call = Call("cut", name=job.name, tenant=job.tenant, _attempt=attempt, _health=self.fleet.store)
        want = Want(f"{job.name}.{job.epoch}", "cut", tenant=job.tenant)
        self.calls[want.job_id] = call
        self._apply(events.SlotRequested(want, None, without_loop(self.health.preference(call, self.demand.offering))))

    def wants(self, call):
        """Requeues a job that a server has handed back."""
        self.fleet.queue.append(self.fleet.jobs[call.name])

    def receive(self, link, message):
        if isinstance(message, Done) and not message.receipt.retryable:
            call, machine = self.calls[message.job_id], self.demand.machines[link.client_side_number]
            without_loop(self.health.record(call, machine, None if message.receipt.ok else "failed"))
            self.fleet.ended(self.fleet.jobs[call.name], link.server, ok=message.receipt.ok)
        super().receive(link, message)


class UnequalFleet(fleet.Fleet):
    def __init__(self, seed, checks):
        self.random = random = Random(seed)
        self.time, self.checks = fleet.Time(), checks
        self.frames = self.dials = self.retries = self.faults = self.cut_probability = 0
        self.learns, self.links, self.reported_clients = False, [], {}
        self.store = Store(self.time)
        natures = random.choices(["healthy", "slow"], k=random.randint(1, 2))
        natures += random.choices(["broken", "lacks a file"], k=random.randint(1, 2))
        self.addresses = [[Server(self, f"box{number}", nature)] for number, nature in enumerate(natures)]
        self._turns = [0] * len(natures)
        self.clients = [Worker(self, f"w{number}") for number in range(random.randint(1, 3))]
        tenants, inputs = random.choice([[None], ["a"], ["a", "b"]]), ["plain", "rare"] * 4 + ["bad"]
        self.queue = [
            Job(f"job{number}", random.choice(tenants), random.choice(inputs), random.choice([5, 5, 5 + 4 * number]))
            for number in range(random.randint(20, 60))
        ]
        self.jobs = {job.name: job for job in self.queue}
        self.idle_since = {}
        # The first server stays, so every job with a valid input has a server that can do it.
        for servers in self.addresses[1:]:
            if random.random() < 0.5:
                self.time.after(random.choice([0, random.uniform(5, 100)]), servers[0].drain)

    def restart_later(self, server):
        def back():
            nature = self.random.choice([server.nature, "healthy"])
            self.addresses[self.servers().index(server)] = [Server(self, server.name, nature)]

        self.time.after(self.random.choice([1, 60, LIMIT_S]), back)

    def ended(self, job, server, *, ok):
        if not ok:
            job.failed_on.append(server.name)
            if len(job.failed_on) < MAX_TRIES:
                job.due_at = self.time.now + 1
                self.queue.insert(0, job)
                return
            if job.input != "bad":
                raise InvariantViolation(f"{job.name} failed for good on {job.failed_on}, beside a healthy server")
        del self.jobs[job.name]

    def poll(self):
        due = [job for job in self.queue if job.due_at <= self.time.now]
        for worker in self.clients:
            without_loop(worker.health.refresh())
            while due and worker.room():
                self.queue.remove(due[0])
                worker.start(due.pop(0))
        claimed = [self.jobs[one.calls[want].name] for one in self.clients for want in one.demand.waiting()]
        # A worker claims only a bounded number of jobs beyond its share.
        is_full = any(one.demand.selective().get("cut", 0) > claim_share.SELECTIVE_MAX for one in self.clients)
        self._check_idle(claimed, [] if is_full else due)

    def _check_idle(self, claimed, due):
        now, rows = self.time.now, self.store.machines.failing(self.time.now)
        if any(row.resting_since and row.machine == "box0" for row in rows):
            raise InvariantViolation("a healthy server rests")
        # Nor does it claim further jobs for a server that rests for one tenant.
        resting = {row.machine for row in rows if row.resting_since}
        self.idle_since = {
            (server.name, job.name): self.idle_since.get((server.name, job.name), now)
            for server in self.servers()
            if len(server.links) == len(self.clients) and not (server.broker.draining or server.broker.in_use)
            for job in (claimed if server.name in resting else claimed + due)
            if server.name not in job.failed_on
            and not any(row.machine == server.name and row.rests_for(job.tenant) for row in rows)
        }
        for (server, job), since in self.idle_since.items():
            if now - since > IDLE_MAX_S:
                raise InvariantViolation(f"{job} waits beside the idle server {server}")


def run(seed, checks):
    """Simulates the history of a seed, until all jobs have ended."""
    pool = UnequalFleet(seed, checks)
    with patch.object(health, "lease_clock", lambda: pool.time.now):
        while pool.jobs:
            if pool.time.now > LIMIT_S:
                raise InvariantViolation(f"{sorted(pool.jobs)} never end")
            pool.poll()
            pool.time.run(pool.time.now + 1)
