"""The invariants that must hold in every simulated history, whatever faults occur.

The checks observe what handlers do and what each statement changes, and know nothing about the implementation. Each
failure message starts with the name of its invariant:

- durability: no job is lost, every job ends, and every claim counts a try.
- exclusivity: a job never runs under two leases at once.
- fencing: a write under an old epoch changes nothing.
- progress: a lease is extended only while its handler makes progress.
- timing: no job is claimed before it is due by the database's clock.
- uniqueness: a key is held by at most one job in its scope.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import timedelta
from operator import is_
from typing import Any

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.job import ENDED, NEXT_STATES, Scope, State
from tests.invariants import check_rows
from tests.simulation.scripts import PLAIN, Program
from tests.simulation.world import Rows, World

SLACK_S = 60.0
"""The time allowed between a job's last progress and the last renewal for it, for delayed and duplicated calls."""


class InvariantViolation(AssertionError):
    """An invariant did not hold."""


@dataclass(slots=True)
class Checks:
    """Checks the invariants of one `World`.

    Attributes:
        starts: The number of handler runs that have started.
        dependents: The jobs that wait for other jobs, whose completions may therefore change them.
    """

    world: World
    program: Program = PLAIN
    starts: int = 0
    dependents: set[JobId] = field(default_factory=set)
    _progress_at: dict[Lease, float] = field(default_factory=dict)
    _known: set[JobId] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.world.watchers.append(self.statement)

    # Handler events

    def acted(self, lease: Lease) -> None:
        """Records that a handler executes a step under this lease."""
        if lease not in self._progress_at:
            self.starts += 1
            self._progress_at[lease] = self.world.now_s
        row = self.world.row(lease.job_id)
        if row is None:
            raise InvariantViolation(f"durability: {lease} is running, but its job does not exist")
        if row.lease_epoch > lease.epoch:
            raise InvariantViolation(
                f"exclusivity: {lease} acts at {self.world.now_s:.3f}, and epoch {row.lease_epoch} was claimed since"
            )

    def progressed(self, lease: Lease) -> None:
        """Records that a handler reported progress."""
        self._progress_at[lease] = self.world.now_s

    # Statements

    def statement(self, name: str, args: tuple[Any, ...], result: Any, before: Rows, after: Rows) -> None:
        """Checks the changes that a statement made."""
        # Most statements change nothing. Rows are immutable, so comparing identities is enough.
        same = len(before) == len(after) and all(map(is_, before.values(), after.values(), strict=True))
        changed = [] if same else self._changes(name, before, after)
        if name in ("finish", "release", "renew"):
            self._fenced(name, args[0], changed, before)
        if name == "renew":
            self._follows_progress(args[0], result, before)
        if name in ("claim", "claim_turns"):
            self._claims(result, before, after)
        if name == "sweep":
            self._sweeps(result, before)

    def _changes(self, name: str, before: Rows, after: Rows) -> list[JobId]:
        """Checks the invariants that hold for all rows, and returns the existing jobs whose rows changed."""
        try:
            check_rows(self.world.database.rows)
        except AssertionError as error:
            raise InvariantViolation(f"store: {error}") from error
        self._known.update(after)
        self.dependents.update(self.world.database.rows.stand_ins)
        lost = self._known.difference(after)
        if name == "prune" and all(before[job_id].state in ENDED for job_id in lost):
            self._known -= lost
        elif lost:
            raise InvariantViolation(f"durability: {name} lost {sorted(lost)}")
        unchanged = set(map(id, before.values()))
        changed = [row.id for row in after.values() if id(row) not in unchanged and row.id in before]
        for job_id in changed:
            old, new = before[job_id], after[job_id]
            if new.state is not old.state and new.state not in NEXT_STATES[old.state]:
                raise InvariantViolation(f"durability: {name} moved {job_id} from {old.state} to {new.state}")
            if old.state in ENDED and name != "retry":
                raise InvariantViolation(f"durability: {name} changed {job_id}, which had ended")
        self._keys(after)
        return changed

    def _fenced(self, name: str, writes: Any, changed: list[JobId], before: Rows) -> None:
        leases = {write.lease for write in writes}
        for job_id in changed:
            row = before[job_id]
            if row.state is State.QUEUED and job_id in self.dependents:
                continue
            if row.state is not State.LEASED or Lease(job_id, row.lease_epoch) not in leases:
                raise InvariantViolation(f"fencing: {name} changed {job_id} under a lease that is over")

    def _follows_progress(self, renewals: Any, kept: Any, before: Rows) -> None:
        for renewal in renewals:
            if renewal.lease.job_id not in kept:
                continue
            row = before[renewal.lease.job_id]
            if row.lease_until is None or row.lease_until <= self.world.clock():
                raise InvariantViolation(f"exclusivity: a lease that had run out was extended: {renewal.lease}")
            progress_at = self._progress_at.get(renewal.lease)
            if progress_at is None or self.world.now_s - progress_at > self.program.kinds[row.kind].lease_s + SLACK_S:
                raise InvariantViolation(f"progress: {renewal.lease} was extended, and last moved at {progress_at}")

    def _claims(self, claimed: Any, before: Rows, after: Rows) -> None:
        for job in claimed:
            row = before[job.id]
            if row.state is not State.QUEUED:
                raise InvariantViolation(f"exclusivity: {job.id} was claimed while it was {row.state}")
            if row.run_after > self.world.clock():
                raise InvariantViolation(f"timing: {job.id} was claimed before its time")
            if job.lease.epoch != row.lease_epoch + 1:
                raise InvariantViolation(f"fencing: {job.id} was claimed without a new epoch")
            if job.tries != row.tries + 1 or after[job.id].tries != job.tries:
                raise InvariantViolation(f"durability: the claim of {job.id} counted no try")
            if job.tries > job.max_tries:
                raise InvariantViolation(f"durability: {job.id} begins try {job.tries} of {job.max_tries}")

    def _sweeps(self, swept: Any, before: Rows) -> None:
        for one in swept:
            row = before[one.lease.job_id]
            expired = row.lease_until is not None and row.lease_until < self.world.clock()
            past_grace = row.cancel_asked_at is not None and row.cancel_asked_at < self.world.clock() - timedelta(
                seconds=30
            )
            if not expired and not past_grace:
                raise InvariantViolation(f"exclusivity: the lease of {one.lease} was ended before its time")

    def _keys(self, rows: Rows) -> None:
        seen: set[tuple[str, Scope]] = set()
        for row in rows.values():
            if row.dedupe_key is None or row.dedupe_scope is None or row.state in ENDED:
                continue
            if row.dedupe_scope is Scope.QUEUED and row.state is not State.QUEUED:
                continue
            if row.dedupe_scope is not Scope.FOREVER and (row.dedupe_key, row.dedupe_scope) in seen:
                raise InvariantViolation(f"uniqueness: two jobs share the key {row.dedupe_key!r}")
            seen.add((row.dedupe_key, row.dedupe_scope))

    # At the end of a history

    def open_jobs(self) -> Iterator[JobId]:
        """Returns the jobs that have not ended, except for the queued runs of passes."""
        passes = self.program.passes
        return (
            job_id
            for job_id, row in self.world.rows().items()
            if row.state not in ENDED and not (row.kind in passes and row.state is State.QUEUED)
        )

    def ended(self) -> None:
        """Checks that every job has ended, as it must once the faults stop."""
        left = list(self.open_jobs())
        if left:
            rows = [self.world.rows()[job_id] for job_id in left[:3]]
            raise InvariantViolation(f"durability: {len(left)} jobs never ended, among them {rows}")
