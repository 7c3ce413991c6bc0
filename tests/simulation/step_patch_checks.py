"""The invariant of `ctx.patched`.

- patches: a marker is false for a job that had passed its place, true for one that had not, and never changes.

Rota cannot know where a removed step stood, or to which branch a step belongs. If the answer depends on that, it may be
false for a job that had not passed the marker, which is safe: that job runs the old code.
"""

from collections import defaultdict

from rota.model.ids import JobId
from rota.model.lease import Lease
from tests.simulation.step_checks import StepChecks
from tests.simulation.step_plans import Stage, follows


class PatchChecks:
    """Compares each answer of `ctx.patched` with the places of the job's recorded steps."""

    def __init__(self, steps: StepChecks) -> None:
        self._steps = steps
        self._versions: dict[JobId, set[int]] = defaultdict(set)
        self._expected: dict[tuple[JobId, str], bool | None] = {}

    def runs(self, lease: Lease, version: int) -> None:
        """Records that a job runs on a version of the code."""
        self._versions[lease.job_id].add(version)

    def asks(self, lease: Lease, patch: Stage, *, called: set[str]) -> None:
        """Works out the answer, unless one is recorded. `called` has the calls that the run has made."""
        recorded = self._steps.recorded_steps(lease.job_id)
        if not self._steps.holds(lease) or patch.marker in recorded:
            return
        expected = None
        if any(follows(name, patch.name) for name in recorded):
            expected = False
        elif called.issuperset(recorded) or len(self._versions[lease.job_id]) == 1:
            expected = True
        self._expected[lease.job_id, patch.marker] = expected

    def answered(self, lease: Lease, patch: Stage, *, answer: bool) -> None:
        """Checks what `ctx.patched` has returned."""
        if not self._steps.holds(lease):
            return
        if self._expected[lease.job_id, patch.marker] not in (None, answer):
            recorded = self._steps.recorded_steps(lease.job_id)
            self._steps.fail(f"patches: the marker at {patch.name} is {answer} for {lease}, which has {recorded}")
        self._expected[lease.job_id, patch.marker] = answer
