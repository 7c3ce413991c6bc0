"""The data that a replica keeps about its connections and their jobs.

`Registry` indexes the connections that have a free slot, so that a queued job finds a runner without a scan.
"""

from collections import OrderedDict, deque
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from math import inf
from typing import Final

from rota.runners.codes import CancelReason
from rota.runners.gateway.core.events import Demand, Identity, Job
from rota.runners.gateway.core.op_gate import OpGate
from rota.runners.matching import RunnerKind, Target, target_of, usable_job_types
from rota.runners.messages import Capabilities, Hello, RunnerHeartbeat
from rota.runners.records import RestingRunner

SLOTS_MAX: Final = 256
"""The most slots that a runner is credited with, whatever it reports."""


class Phase(Enum):
    """The phase of a connection."""

    HELLO = "hello"  # waiting for the hello
    CHECKING = "checking"  # authenticating the hello
    HOLDING = "holding"  # checking the leases that the hello listed
    OPEN = "open"  # welcomed
    CLOSING = "closing"  # further frames are ignored


class State(Enum):
    """The state of a live job."""

    OFFERED = "offered"
    RUNNING = "running"
    CANCELLING = "cancelling"


@dataclass(slots=True, eq=False)
class LiveJob:
    """A leased job whose runner is, or recently was, connected to this replica.

    Attributes:
        job: The job as the store returned it.
        runner_id: The runner that holds the lease.
        conn: The runner's connection, if it is connected to this replica.
        state: The job's state.
        gate: The session's op in flight and its timeouts.
        leased_until: The latest time at which the lease expires, on this replica's clock.
        answer_by: The deadline for answering an offer or a cancel.
        progress_at: The earliest time at which progress is stored again.
        cancel_reason: The reason, if the job is being cancelled.
        returned_at: When this job last let its runner bypass the rate limit.
        left_at: When the runner's last connection to this replica closed.
        token: The last valid token and its expiry, cached because most messages repeat it.
        op_faults: For each type of op, the error of its last call, if another runner might have succeeded.
        refused: Whether the last call of ffmpeg or ffprobe has refused its input.
    """

    job: Job
    runner_id: str
    conn: RunnerConnection | None
    state: State
    gate: OpGate
    leased_until: float
    answer_by: float | None = None
    progress_at: float = 0.0
    cancel_reason: str = CancelReason.USER
    returned_at: float = -inf
    left_at: float = -inf
    token: tuple[str, int] | None = None
    op_faults: dict[str, str | None] = field(default_factory=dict)
    refused: bool = False

    @property
    def op_fault(self) -> str | None:
        """Why the session counts as a failure of its runner, even if its engine closes or cancels it."""
        return next(filter(None, self.op_faults.values()), None)


@dataclass(slots=True, eq=False)
class RunnerConnection:
    """The state of one runner's connection."""

    number: int
    host: str
    last_seen_at: float
    phase: Phase = Phase.HELLO
    hello: Hello | None = None
    accepted: Capabilities | None = None
    workspace_refusal: str | None = None
    """Why the runner gets no workspace jobs although it offers them."""
    identity: Identity | None = None
    version: str = ""
    reported_free: int = 0
    """The free slots that the runner last reported, minus the jobs assigned since."""
    slotless_heartbeats: int = 0
    """The number of consecutive heartbeats with neither a job nor a free slot."""
    draining: bool = False
    required_version: str | None = None
    """The minimum version, if the runner is older and so gets no jobs."""
    welcomed_at: float = inf
    omissions_checked: bool = False
    """Whether the jobs that the hello did not resume have been ended."""
    claiming: int = 0
    """The number of slots for which a claim is in flight."""
    claim_again: bool = False
    claim_generation: tuple[int, int] = (0, 0)
    """The `generation` and `demands` of the `ClaimCoalescer` when that claim started."""
    claims_for: tuple[Demand, set[int]] | None = None
    """The demand that started that claim, and the connections that have claimed for it."""
    barred: set[str] = field(default_factory=set)
    """Devices and organisations blocked during authentication, whose database read may be stale."""
    order: int = 0
    """The position of this connection's hello among the successful hellos of all replicas."""
    elsewhere: dict[str, int] = field(default_factory=dict)
    """The latest `order` of each runner that connected to another replica during authentication."""
    jobs: dict[str, LiveJob] = field(default_factory=dict)
    heartbeats: deque[RunnerHeartbeat] = field(default_factory=deque)
    declined: OrderedDict[str, float] = field(default_factory=OrderedDict)
    """The jobs that the runner declined, and until when each is withheld from it."""

    @property
    def capabilities(self) -> Capabilities:
        """The capabilities from the hello, without the job types that are refused. Not available before the hello."""
        assert self.accepted is not None
        return self.accepted

    @property
    def slots(self) -> int:
        """The most jobs that the runner may hold."""
        return min(SLOTS_MAX, self.capabilities.slots)

    @property
    def is_available(self) -> bool:
        """Whether the runner may be given jobs, regardless of its free slots."""
        return (
            self.phase is Phase.OPEN
            and not self.draining
            and self.required_version is None
            and bool(usable_job_types(self.capabilities))
        )

    @property
    def offered_slots(self) -> int:
        """The slots that are in use or reported as free."""
        return min(self.slots, len(self.jobs) + max(0, self.reported_free))

    @property
    def takes_work(self) -> bool:
        """Whether a job may wait for this runner. It offers no slot for a moment whenever it cleans up after a job."""
        return self.is_available and (self.offered_slots > 0 or self.slotless_heartbeats <= 1)

    @property
    def free(self) -> int:
        """The number of jobs that the runner can be given at this moment."""
        if not self.is_available:
            return 0
        return max(0, min(self.reported_free, self.slots - len(self.jobs)) - self.claiming)


@dataclass(frozen=True, slots=True)
class RunnerView:
    """One connected runner, as `GET /internal/v1/runners` shows it."""

    identity: Identity
    capabilities: Capabilities
    free: int
    running: int
    draining: bool
    available: bool
    workspace_refusal: str | None = None
    required_version: str | None = None


@dataclass(frozen=True, slots=True)
class GatewayStats:
    """A replica's runner counts, for `GET /internal/v1/scaling` and the metrics."""

    connected_cloud_pool: int = 0
    connected_org_runner: int = 0
    available_cloud_pool: int = 0
    free_slots_cloud_pool: int = 0
    free_slots_org_runner: int = 0
    runners_without_job_types: int = 0
    draining_runners: int = 0


@dataclass(slots=True)
class Registry:
    """The connections of one replica, with indexes."""

    connections: dict[int, RunnerConnection] = field(default_factory=dict)
    of_runner: dict[str, RunnerConnection] = field(default_factory=dict)
    """The newest authenticated connection of each runner."""
    checking: dict[int, RunnerConnection] = field(default_factory=dict)
    """The connections that are being authenticated, usually a few among thousands."""
    changed: set[str] = field(default_factory=set)
    """The runners whose row in the database may be out of date. The driver empties this set."""
    _idle: dict[tuple[str, str | None], OrderedDict[int, RunnerConnection]] = field(default_factory=dict)

    def update_idle(self, conn: RunnerConnection) -> None:
        """Updates the index of connections with a free slot. Call this after every change to a connection."""
        if conn.identity is None:
            return
        self.changed.add(conn.identity.runner_id)
        key = (target_of(conn.identity.kind), conn.identity.org_id)
        queue = self._idle.get(key)
        if conn.free > 0:
            if queue is None:
                queue = self._idle[key] = OrderedDict()
            queue.setdefault(conn.number, conn)
        elif queue is not None and queue.pop(conn.number, None) is not None and not queue:
            del self._idle[key]

    def idle(self, target: str, org_id: str) -> list[RunnerConnection]:
        """Returns the connections with a free slot for this target and organisation, longest idle first."""
        queue = self._idle.get((target, None if target == Target.CLOUD_POOL else org_id))
        return [] if queue is None else list(queue.values())

    def any_free(self) -> bool:
        """Returns whether any connection has a free slot, or one that a claim in flight may leave free."""
        return bool(self._idle) or any(conn.claiming for conn in self.connections.values())

    def forget(self, conn: RunnerConnection) -> None:
        """Marks a connection as closing and removes it from the indexes."""
        conn.phase = Phase.CLOSING
        self.checking.pop(conn.number, None)
        self.update_idle(conn)
        if conn.identity is not None and self.of_runner.get(conn.identity.runner_id) is conn:
            del self.of_runner[conn.identity.runner_id]

    def runners(self) -> list[RunnerView]:
        """Returns the welcomed runners, in the order in which they connected."""
        return [
            RunnerView(
                identity=conn.identity,
                capabilities=conn.capabilities,
                free=conn.free,
                running=len(conn.jobs),
                draining=conn.draining,
                available=conn.is_available,
                workspace_refusal=conn.workspace_refusal,
                required_version=conn.required_version,
            )
            for conn in self.connections.values()
            if conn.phase is Phase.OPEN and conn.identity is not None
        ]

    def stats(self, resting: Sequence[RestingRunner] = ()) -> GatewayStats:
        """Counts the runners, and the slots that can take work now. Those of resting runners cannot."""
        resting_ids = {runner.runner_id for runner in resting}
        views = [
            replace(view, free=0, available=False) if view.identity.runner_id in resting_ids else view
            for view in self.runners()
        ]
        pool = [view for view in views if view.identity.kind == RunnerKind.CLOUD_POOL]
        return GatewayStats(
            connected_cloud_pool=len(pool),
            connected_org_runner=len(views) - len(pool),
            available_cloud_pool=sum(view.available for view in pool),
            free_slots_cloud_pool=sum(view.free for view in pool),
            free_slots_org_runner=sum(view.free for view in views) - sum(view.free for view in pool),
            runners_without_job_types=sum(not usable_job_types(view.capabilities) for view in views),
            draining_runners=sum(view.draining for view in views),
        )
