"""The invariants of runs that wait, whether or not Rota can tell that their handlers are idle.

A run *waits* while the store has answered each of its open calls with "not yet".

- timeouts: the time in which a run waits does not count toward its timeout, and the time of its steps does.
- slots: a due job does not stay queued while a worker has only waiting runs of its kind, and no more runs execute
  steps than the kind has slots.
- stalls: a run that waits does not lose its lease for lack of progress.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final

from rota.model.ids import Holder, JobId
from rota.model.lease import Lease
from rota.queue.steps import Step, StepState, StepType
from tests.simulation.checks import InvariantViolation
from tests.simulation.step_checks import StepChecks
from tests.simulation.world import RELIABLE, World

TIMEOUT_S: Final = 6.0
SLOTS: Final = 1
SAMPLE_S: Final = 0.25
TOLERANCE_S: Final = 1.5
"""How far the sampled times may be from those that Rota measures."""
BLOCKED_S_MAX: Final = 5.0
"""The time for a worker to poll, to make room and to claim."""


@dataclass(slots=True)
class _Times:
    pending: set[str] = field(default_factory=set)
    executing: set[str] = field(default_factory=set)
    not_waiting_s: float = 0.0
    executing_s: float = 0.0
    """Since it last had no step running. The timeout may start again after a wait."""
    waiting_s: float = 0.0
    """Since it last did something else."""


class WaitChecks:
    """Samples what the runs of all workers are doing."""

    def __init__(self, world: World, steps: StepChecks) -> None:
        self._world = world
        self._steps = steps
        self._times: dict[Lease, _Times] = defaultdict(_Times)
        self._blocked_since: dict[tuple[Holder, JobId, frozenset[Lease]], float] = {}
        self._disturbed_at = -RELIABLE.timeout_s

    def asked(self, lease: Lease, name: str) -> None:
        """Records that a run writes a step. The time of a write may count toward the timeout."""
        self._times[lease].pending.discard(name)

    def answered(self, lease: Lease, steps: Iterable[Step]) -> None:
        """Records that a run has read or written these steps."""
        pending = self._times[lease].pending
        for step in steps:
            waits = step.state is StepState.WAITING and step.type is not StepType.STEP
            (pending.add if waits else pending.discard)(step.name)

    def executing(self, lease: Lease) -> set[str]:
        """Returns the steps whose functions are running, for the handler to update."""
        return self._times[lease].executing

    def timed_out(self, lease: Lease) -> None:
        """Checks that a run has used up its timeout."""
        if (used_s := self._times[lease].not_waiting_s) < TIMEOUT_S - TOLERANCE_S:
            self._steps.fail(f"timeouts: {lease} timed out, although it has waited for all but {used_s} s")

    def stalled(self, lease: Lease) -> None:
        """Checks that a run was not waiting when it stalled."""
        if (waiting_s := self._times[lease].waiting_s) > TIMEOUT_S:
            self._steps.fail(f"stalls: {lease} has stalled after it has waited for {waiting_s} s")

    def sample(self, servers: list[Any]) -> None:
        """Keeps sampling these workers, to which the caller may add."""
        world, now_s = self._world, self._world.now_s
        world.after(SAMPLE_S, lambda: self.sample(servers))
        if world.network != RELIABLE or now_s < world.outage_until_s:
            self._disturbed_at = now_s
        blocked = []
        for server in (server for server in servers if server.alive):
            is_paused = now_s < server.paused_until
            for kind, leases in server.running().items():
                if sum(bool(self.executing(lease)) for lease in leases) > SLOTS:
                    raise InvariantViolation(f"slots: more than {SLOTS} of {leases} are running steps")
                waiting = [lease for lease in leases if self._sample_run(lease, is_paused=is_paused)]
                if waiting == leases and server.takes_jobs and now_s > self._disturbed_at + RELIABLE.timeout_s:
                    due = (row for row in world.database.rows.queued() if row.run_after <= world.clock())
                    blocked += [(server.holder, row.id, frozenset(leases)) for row in due if row.kind == kind]
        self._blocked_since = {key: self._blocked_since.get(key, now_s) for key in blocked}
        for (holder, job_id, _), since in self._blocked_since.items():
            if now_s - since > BLOCKED_S_MAX:
                raise InvariantViolation(f"slots: {job_id} is due, and the runs of {holder} have waited since {since}")

    def _sample_run(self, lease: Lease, *, is_paused: bool) -> bool:
        """Adds to the times of a run, and returns whether it waits."""
        times, calls = self._times[lease], self._steps.open_calls[lease]
        waits = bool(calls) and calls <= times.pending and not is_paused
        times.not_waiting_s += 0 if waits else SAMPLE_S
        times.waiting_s = times.waiting_s + SAMPLE_S if waits else 0
        times.executing_s = times.executing_s + SAMPLE_S if times.executing and not is_paused else 0
        if times.executing_s > TIMEOUT_S + TOLERANCE_S and self._world.row(lease.job_id).timeout_s:
            raise InvariantViolation(f"timeouts: the steps of {lease} have run for {times.executing_s} s")
        return waits
