"""An in-memory model of the gateway's database, for the simulation.

Every change is fenced by job id and epoch, and leases expire by the store's own time, as in the real SQL statements.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from rota.runners.codes import JobType
from rota.runners.gateway.core.events import Identity, Job, Lease
from rota.runners.gateway.core.state import RunnerConnection
from rota.runners.matching import Needs, RunnerKind, Target, is_eligible, unmet_requirement
from rota.runners.messages import Capabilities, Limits, Requires
from tests.reference.machines import ReferenceMachines
from tests.simulation.runner_choice import Queued, choose

LEASE_S: Final = 45.0
CANCEL_AFTER_S: Final = 15.0
"""When the reaper ends a cancelled job that its gateway has not ended: the grace period plus network delays."""
TRIES_MAX: Final = 2
NOT_CONNECTED: Final = "not_connected"
"""The error of a job whose runner was away for too long when an op came."""
ENDED: Final = frozenset({"done", "failed", "cancelled", "expired"})


@dataclass(slots=True)
class Row:
    """One job."""

    job_id: str
    needs: Needs
    execution_id: str
    created_at: float
    priority: int = 0
    one_shot: bool = False
    timeout_s: int = 600
    idle_s: int = 120
    state: str = "queued"  # queued, assigned, running, or one of ENDED
    epoch: int = 0
    tries: int = 0
    lease_until: float = 0.0
    leased_at: float = 0.0
    holder: str = ""
    instance: str = ""
    session_id: str | None = None
    cancel_at: float | None = None
    ended_at: float | None = None
    error: str = ""
    releases: int = 0
    preferred_labels: frozenset[str] = frozenset()
    last_try: bool = False

    @property
    def leased(self) -> bool:
        """Whether a runner holds the job."""
        return self.state in ("assigned", "running")

    @property
    def lease(self) -> Lease:
        """The job's latest lease."""
        return Lease(self.job_id, self.epoch)


@dataclass(slots=True)
class RunnerStore:
    """The simulated tables.

    Attributes:
        pool_cap: The most pool slots per organisation.
        sessions: The job of every session that was ever opened.
        disabled: The disabled organisations.
        keys: The job of each idempotency key that was used exclusively.
    """

    pool_cap: int | None = None
    rows: dict[str, Row] = field(default_factory=dict)
    sessions: dict[str, str] = field(default_factory=dict)
    disabled: set[str] = field(default_factory=set)
    keys: dict[str, Row] = field(default_factory=dict)
    machines: ReferenceMachines = field(default_factory=ReferenceMachines)

    def create_exclusively(self, row: Row, key: str) -> Row | None:
        """Adds a job, or returns the job that has this key. Returns None while the execution has an open job."""
        if key not in self.keys and not self.is_busy(row.execution_id):
            self.keys[key] = self.rows[row.job_id] = row
        return self.keys.get(key)

    def is_busy(self, execution_id: str) -> bool:
        """Returns whether the execution has an open job."""
        return any(row.execution_id == execution_id and row.ended_at is None for row in self.rows.values())

    def job(self, row: Row, now: float) -> Job:
        """Converts a row to the value that a gateway receives."""
        assert row.session_id is not None
        return Job(
            row.lease,
            row.session_id,
            row.needs.org_id,
            row.needs.target,
            row.needs.job_type,
            row.tries,
            row.timeout_s,
            Limits(max_output_bytes=row.needs.output_bytes_max, idle_timeout_sec=row.idle_s),
            row.needs.requires,
            {"executionId": row.execution_id},
            row.one_shot,
            now - row.leased_at,
            row.state == "running",
            row.cancel_at is not None,
        )

    def passed_over(
        self, identity: Identity, capabilities: Capabilities, connected: Sequence[RunnerConnection], now: float
    ) -> list[str]:
        """Returns the suitable jobs that a runner leaves to others, except for a trial job."""
        name = identity.runner_id
        rows = [
            row
            for row in self.rows.values()
            if row.state == "queued"
            and fits(row, identity, capabilities)
            and any(self.goes_first(other, row, name, capabilities) for other in connected)
        ]
        return [row.job_id for row in rows if not self._begins_trial(name, row, now)]

    def goes_first(self, other: RunnerConnection, row: Row, name: str, capabilities: Capabilities) -> bool:
        if not other.takes_work or row.job_id in other.declined or not fits(row, other.identity, other.capabilities):
            return False
        if difference := self.rank(other.identity.runner_id, row) - self.rank(name, row):
            return difference < 0
        theirs, own = (len(row.preferred_labels & set(each.labels)) for each in (other.capabilities, capabilities))
        return theirs > own and self.is_idle(other)

    def is_idle(self, conn: RunnerConnection) -> bool:
        held = sum(row.leased and row.holder == conn.identity.runner_id for row in self.rows.values())
        return held < conn.offered_slots

    def rank(self, name: str, row: Row) -> int:
        return self.machines.rank("runner", row.needs.job_type, name, row.execution_id, row.needs.org_id, row.last_try)

    def _begins_trial(self, name: str, row: Row, now: float) -> bool:
        is_new = not self.machines.failed_on("runner", row.needs.job_type, row.execution_id)
        return (
            is_new and self.rank(name, row) == 1 and self.machines.begin_trial("runner", row.needs.job_type, name, now)
        )

    def claim(
        self,
        identity: Identity,
        capabilities: Capabilities,
        slots: int,
        *,
        without: tuple[str, ...],
        instance: str,
        now: float,
    ) -> list[Job]:
        """Leases the next matching jobs to a runner."""
        running = Counter(
            row.needs.org_id for row in self.rows.values() if row.leased and row.needs.target == Target.CLOUD_POOL
        )
        queued = [
            Queued(row.job_id, row.needs, row.priority, row.created_at)
            for row in self.rows.values()
            if row.state == "queued" and row.needs.org_id not in self.disabled
        ]
        chosen = choose(
            queued,
            kind=identity.kind,
            org_id=identity.org_id,
            capabilities=capabilities,
            slots=slots,
            pool_running=running,
            pool_cap=self.pool_cap,
            without=without,
        )
        jobs = []
        for each in chosen:
            row = self.rows[each.job_id]
            row.state, row.holder, row.instance = "assigned", identity.runner_id, instance
            row.epoch += 1
            row.tries += 1
            row.lease_until, row.leased_at = now + LEASE_S, now
            row.session_id = f"{row.job_id[:-4]}{row.epoch:04x}"
            self.sessions[row.session_id] = row.job_id
            jobs.append(self.job(row, now))
        return jobs

    def held(self, identity: Identity, leases: tuple[Lease, ...], instance: str, now: float) -> list[Job]:
        """Renews the leases that this runner still holds, and records their new replica."""
        jobs = []
        for lease in leases:
            row = self._current(lease)
            if row is not None and row.lease_until > now and row.holder == identity.runner_id:
                row.lease_until, row.instance = now + LEASE_S, instance
                jobs.append(self.job(row, now))
        return jobs

    def accepted(self, runner_id: str, before: float) -> tuple[Lease, ...]:
        """Returns the leases of the jobs that this runner has accepted, unless they were renewed after `before`."""
        return tuple(
            row.lease
            for row in self.rows.values()
            if row.state == "running" and row.holder == runner_id and row.lease_until <= before + LEASE_S
        )

    def renew(self, leases: tuple[Lease, ...], now: float) -> list[Lease]:
        """Renews leases and returns those that are lost."""
        lost = []
        for lease in leases:
            row = self._current(lease)
            if row is None or row.lease_until <= now:
                lost.append(lease)
            else:
                row.lease_until = now + LEASE_S
        return lost

    def accept(self, lease: Lease, now: float) -> bool:
        """Marks the job as running. Returns False if the lease is lost."""
        row = self._current(lease)
        if row is None or row.lease_until <= now:
            return False
        row.state = "running"
        return True

    def release(self, lease: Lease) -> bool:
        """Requeues the job without using up a try, unless it was accepted."""
        row = self._current(lease)
        if row is None or row.state == "running":
            return False
        if row.cancel_at is not None:
            self._close(row, "cancelled", row.cancel_at, "")
            return True
        row.state, row.session_id, row.holder = "queued", None, ""
        row.tries -= 1
        row.releases += 1
        return True

    def end(self, lease: Lease, state: str, now: float, error: str = "") -> bool:
        """Ends the job if this lease is current."""
        row = self._current(lease)
        if row is None:
            return False
        self._close(row, state, now, error)
        return True

    def expire(self, lease: Lease, now: float) -> bool:
        """Treats the lease as expired."""
        row = self._current(lease)
        if row is None:
            return False
        self._run_out(row, now)
        return True

    def cancel(self, job_id: str, now: float) -> bool:
        """Cancels a job. Returns whether a runner must be notified."""
        row = self.rows[job_id]
        if row.state == "queued":
            self._close(row, "cancelled", now, "")
        elif row.leased and row.cancel_at is None:
            row.cancel_at = now
        return row.leased

    def reap(self, now: float) -> None:
        """Handles expired leases and unconfirmed cancellations."""
        for row in self.rows.values():
            if row.leased and row.lease_until <= now:
                self._run_out(row, now)
            elif row.leased and row.cancel_at is not None and row.cancel_at + CANCEL_AFTER_S <= now:
                self._close(row, "cancelled", now, "")

    def _run_out(self, row: Row, now: float) -> None:
        if row.cancel_at is not None:
            self._close(row, "cancelled", now, "")
        elif not row.one_shot:
            self._close(row, "expired", now, "session_lost")
        elif row.tries >= TRIES_MAX:
            self._close(row, "failed", now, "platform")
        else:
            row.state, row.session_id, row.holder = "queued", None, ""

    def _current(self, lease: Lease) -> Row | None:
        row = self.rows.get(lease.job_id)
        return row if row is not None and row.leased and row.epoch == lease.epoch else None

    def _close(self, row: Row, state: str, now: float, error: str) -> None:
        row.state, row.ended_at, row.error = state, now, error
        call = ("runner", row.needs.job_type, row.holder, row.execution_id, "")
        if error:
            self.machines.failed(*call, error, now)
        elif state == "done":
            self.machines.succeeded(*call, row.needs.org_id, now)


def fits(row: Row, identity: Identity, capabilities: Capabilities) -> bool:
    """Returns whether a runner meets a job's requirements."""
    eligible = is_eligible(row.needs, kind=identity.kind, org_id=identity.org_id)
    return eligible and unmet_requirement(row.needs, capabilities) is None


def needs_of(target: str, org_id: str, job_type: str = "video.compile", output_bytes_max: int = 1000) -> Needs:
    """Returns a typical job's requirements."""
    return Needs(target, org_id, job_type, Requires(), output_bytes_max)


def capabilities_of(
    *, slots: int = 2, job_types: tuple[str, ...] = ("video.compile",), podman: bool = False
) -> Capabilities:
    """Returns a typical runner's capabilities. With `podman`, it also takes workspaces."""
    return Capabilities(
        protocol_version="1.0",
        agent_version="1.0.0",
        os="linux",
        arch="amd64",
        slots=slots,
        container="podman" if podman else "none",
        runtime_image_digest=None,
        ffmpeg_version="8.0",
        fontset_version="1",
        job_types=(*job_types, JobType.REMOTION) if podman else job_types,
        max_output_bytes=10_000,
    )


def identity_of(name: str, org_id: str | None) -> Identity:
    """Returns the identity of a device, or of a pool runner if `org_id` is None."""
    return Identity(name, RunnerKind.CLOUD_POOL if org_id is None else RunnerKind.DESKTOP, org_id)
