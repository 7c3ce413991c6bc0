"""Decides which exec servers or runners may take a job. `schema/machines.sql` decides which of them rest. Pure."""

from dataclasses import dataclass
from datetime import datetime


@dataclass(frozen=True, slots=True)
class FailingMachine:
    """A machine that has had no success with a service since its last failure: a row of `failing_machines`."""

    pool: str
    service: str
    machine: str
    last_error: str
    resting_since: datetime | None = None
    only_tenant: str | None = None
    is_trial_due: bool = False
    has_refused: bool = False  # Whether its last failure was a refusal.

    def rests_for(self, tenant: str | None) -> bool:
        """Returns whether the jobs of this tenant avoid the machine."""
        return self.resting_since is not None and self.only_tenant in (None, tenant)


def rank(*, resting: bool, failed: bool, last_try: bool) -> int:
    """Ranks a machine for a job. The job waits for the connected, eligible machines with the lowest rank.

    A job that has failed on all other machines tries a resting one, which may have been repaired. It does not spend its
    last try on that.
    """
    if resting and failed:
        return 4
    if resting:
        return 3 if last_try else 1
    return 2 if failed else 0
