"""The runner simulation with unequal machines: some are broken, slow or absent, and they have different labels.

The network and the database are reliable here, so that two rules can be checked strictly. A job that a healthy runner
can do succeeds, and no job waits beside an idle runner that could take it.
"""

from collections import Counter
from dataclasses import replace
from functools import partial

import msgspec

from rota.runners.agent import events as agent_events
from rota.runners.agent.machine import Phase
from rota.runners.gateway.core import events
from rota.runners.matching import Target
from rota.runners.messages import OpError, Requires
from tests.simulation.checks import InvariantViolation
from tests.simulation.fleet_checks import HistoryStats
from tests.simulation.runner_checks import Checks
from tests.simulation.runner_engine import Engine
from tests.simulation.runner_fabric import LIMIT_S, Fabric, Runner

LABELS = ("region=eu", "gpu")
ARRIVALS_S = 150
BESIDE_IDLE_S_MAX = 1.5
"""One poll, plus the delays of the network and the database."""


class Machine(Runner):
    def __init__(self, fabric, name, *, broken, labels):
        self.broken, self.labels = broken, tuple(labels)
        self.op_s = fabric.random.choice([2, 2, 25])
        super().__init__(fabric, name, None)
        self.skew_s = 0.0

    def start(self):
        self.capabilities = msgspec.structs.replace(self.capabilities, labels=self.labels)
        super().start()

    def can_do(self, row):
        present = self.up and self.core.phase is Phase.OPEN and not self.core.paused
        return present and not self.broken and set(row.needs.requires.labels) <= set(self.labels)

    def _dial(self, number):
        super()._dial(number)
        self.connections[number].delay_s = 0.005

    def _execute(self, command):
        match command:
            case agent_events.OpenSession(job_id, assign):
                self.sessions[job_id, assign.lease_epoch] = None
                self.fabric.job_of(job_id).opened_on(self)
            case agent_events.RunOp(job_id, epoch, _, op_id):
                fails = self.broken or self.fabric.job_of(job_id).bad_input
                error = OpError(code="stage_failed", message="no", retryable=True)
                answer = agent_events.Answer(None, error) if fails else agent_events.Answer({"exists": True})
                ended = agent_events.OpEnded(job_id, epoch, op_id, answer)
                self.fabric.time.after(0.01 if fails else self.op_s, partial(self.post, ended))
            case _:
                super()._execute(command)


class Job(Engine):
    """Runs one op in each try. After a failed op it fails, cancels or closes the session."""

    def __init__(self, fabric, name):
        random = fabric.random
        super().__init__(fabric, name, Target.CLOUD_POOL, random.choice("ab"))
        self.required, self.preferred = (random.sample(LABELS, random.choice([0, 0, 1, 2])) for _ in range(2))
        self.bad_input = self.may_fail = random.random() < 0.1
        self.succeeded = False

    def opened_on(self, machine):
        if not set(self.required) <= set(machine.labels):
            raise InvariantViolation(f"{self.name} requires {self.required}, and runs on {machine.labels}")
        steady = [other for other in self.fabric.runners.values() if other.awake_since < self.fabric.time.now - 1]
        self.may_fail |= not any(other.can_do(self.row) for other in steady)

    def _start(self, row):
        self.row, self.tries = row, self.tries + 1
        row.needs = replace(row.needs, requires=Requires(labels=tuple(self.required)))
        row.preferred_labels, row.last_try = frozenset(self.preferred), self.tries == self.fabric.tries_max
        self.fabric.announce(row.needs, 1, row.preferred_labels)
        self._when(lambda: row.state == "running", lambda: self._ask(self.harmless, self._end))
        self._when(lambda: row.ended_at is not None, self._retry)

    def _when(self, condition, then):
        if condition():
            then()
        else:
            self.fabric.time.after(0.5, lambda: self._when(condition, then))

    def _ask(self, request, then):
        self.fabric.ask(self.fabric.balance(), self.row.session_id, request[0], request, then)

    def _end(self, answer):
        self.succeeded = answer.error is None
        match "close" if self.succeeded else self.fabric.random.choice(["close", "cancel", "fail"]):
            case "close":
                self._ask(("close", {}), lambda _: None)
            case "cancel":
                self._cancel()
            case "fail":
                self.fabric.store.end(self.row.lease, "failed", self.fabric.time.now, "stage_failed")
                for gateway in self.fabric.gateways:
                    self.fabric.time.after(0.005, partial(gateway.post, events.JobEnded(self.row.job_id)))

    def _retry(self):
        self.done = self.succeeded or self.row.last_try
        if not self.done:
            self.fabric.time.after(self.fabric.random.uniform(0, 5), self.begin)
        elif not self.succeeded and not self.may_fail:
            raise InvariantViolation(f"{self.name} has failed for good, although a healthy runner could do it")


class Pool(Fabric):
    faulty = False

    def _populate(self):
        random = self.random
        self.gentle = True
        broken = random.randint(0, 5)
        self.tries_max = broken + 1
        for number in range(broken + random.randint(1, 3)):
            labels = LABELS if number == broken else random.sample(LABELS, random.randint(0, 2))
            machine = Machine(self, f"runner-{number}", broken=number < broken, labels=labels)
            self.runners[machine.name] = machine
            absence = random.choice([None, None, "off", "paused"])
            if absence == "off":
                machine.awake_since = random.uniform(1, ARRIVALS_S)
                machine.crash(back_after_s=machine.awake_since)
            elif absence == "paused" and number != broken:
                self.time.after(random.uniform(1, ARRIVALS_S), partial(machine.post, agent_events.Paused(True)))
        self.engines = [Job(self, str(number)) for number in range(random.randint(5, 25))]
        for job in self.engines:
            self.time.after(random.choice([2, random.uniform(2, ARRIVALS_S)]), job.begin)
        self._check({})

    def job_of(self, job_id):
        return self.engines[int(self.store.rows[job_id].execution_id)]

    def announce(self, needs, count, preferred):
        for gateway in self.gateways:
            self.time.after(0.005, partial(gateway.post, events.Demand(needs, count, preferred)))

    def demand(self, *, surely=False):
        queued = Counter((row.needs, row.preferred_labels) for row in self.store.rows.values() if row.state == "queued")
        for (needs, preferred), count in queued.items():
            self.announce(needs, count, preferred)

    def _check(self, before):
        now, rows = self.time.now, self.store.rows.values()
        held = Counter(row.needs.org_id for row in rows if row.leased)
        waits = {
            (row.job_id, name): before.get((row.job_id, name), now)
            for row in rows
            if row.state == "queued"
            and held[row.needs.org_id] != self.store.pool_cap
            and not self.job_of(row.job_id).bad_input
            for name, machine in self.runners.items()
            if machine.can_do(row) and machine.core.free_slots
        }
        for (job_id, name), since in waits.items():
            if self.store.pool_cap and any(row.leased_at > since for row in rows):
                waits[job_id, name] = now  # a short job may have reached the cap between two checks
            elif now - since > BESIDE_IDLE_S_MAX:
                raise InvariantViolation(f"{self.store.rows[job_id]} waits beside the idle {name} since {since}")
        for (_, _, name), record in self.store.machines.records.items():
            if record.resting_since is not None and not self.runners[name].broken:
                raise InvariantViolation(f"the healthy {name} rests")
        self.time.after(0.25, lambda: self._check(waits))


def run(seed):
    """Runs the simulation for one seed. Raises `InvariantViolation` if a rule is broken."""
    checks = Checks()
    pool = Pool(seed, checks)
    pool.time.run(LIMIT_S, done=lambda: all(job.done for job in pool.engines))
    if waiting := [job.row for job in pool.engines if not job.done]:
        raise InvariantViolation(f"these jobs have not ended: {waiting}")
    return HistoryStats(len(pool.store.rows), checks.assigned, 0, 0, pool.frames, pool.time.now)
