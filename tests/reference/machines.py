"""The functions of `schema/machines.sql` in memory, for the simulations. Times are in seconds."""

# ruff: noqa: PLR0917 - the parameters of the SQL functions

from dataclasses import dataclass, field
from datetime import UTC, datetime

from rota.model import machines
from rota.model.machines import FailingMachine


@dataclass
class Record:
    failing_since: float
    last_error: str = ""
    strikes: set = field(default_factory=set)
    tenants: set = field(default_factory=set)
    resting_since: float | None = None
    trials: int = 0
    trial_at: float = float("inf")


class ReferenceMachines:
    def __init__(self):
        self.failures = {}  # (pool, service, work) -> (machine, call) -> time
        self.records = {}  # (pool, service, machine) -> Record

    def failed(self, pool, service, machine, work, call, error, at):
        self.failures.setdefault((pool, service, work), {})[machine, call] = at
        record = self.records.setdefault((pool, service, machine), Record(at))
        record.last_error = error[:500]
        if record.resting_since is not None:
            record.trial_at = at + min(600, 30 * 2**record.trials)

    def succeeded(self, pool, service, machine, work, call, tenant, at):
        self.records.pop((pool, service, machine), None)
        for (other, failed_call), failed_at in self.failures.get((pool, service, work), {}).items():
            record = self.records.get((pool, service, other))
            if record is not None and failed_call == call and failed_at >= record.failing_since:
                record.strikes.add(work)
                record.tenants.add(tenant)
                if len(record.strikes) == 3 and record.resting_since is None:
                    record.resting_since, record.trial_at = at, at + 30

    def begin_trial(self, pool, service, machine, at):
        record = self.records.get((pool, service, machine))
        if record is None or record.trial_at > at:
            return False
        record.trials, record.trial_at = record.trials + 1, at + 600
        return True

    def rank(self, pool, service, machine, work, tenant, last_try=False):
        key = pool, service, machine
        resting = key in self.records and self._row(key, 0).rests_for(tenant)
        return machines.rank(resting=resting, failed=machine in self.failed_on(pool, service, work), last_try=last_try)

    def failed_on(self, pool, service, work):
        return {machine for machine, _ in self.failures.get((pool, service, work), {})}

    def failing(self, at):
        return [self._row(key, at) for key in sorted(self.records)]

    def _row(self, key, at):
        record = self.records[key]
        since = None if record.resting_since is None else datetime.fromtimestamp(record.resting_since, UTC)
        only_tenant = next(iter(record.tenants)) if len(record.tenants) == 1 else None
        return FailingMachine(*key, record.last_error, since, only_tenant, record.trial_at <= at)
