"""The invariants of the runner simulation, checked after every event and at the end of a run.

An op runs only under a lease that is valid in the database. Messages with an older epoch change nothing. A session runs
one op at a time, and each op once however often it is requested. A runner lists no job that it has stopped. A job
succeeds only if its session was closed, and ends if its engine is told that the session is lost. Jobs go only to
eligible runners. At the end every execution has its result, nothing runs for an ended job, and no request is waiting.

An execution never has two open sessions. Once a workspace is restored, its files are exactly the template with the
changes that were acknowledged to its engine, whatever happened to earlier sessions.
"""

from collections import Counter
from typing import Any, Final

from rota.runners import messages
from rota.runners.agent import events as agent_events
from rota.runners.agent.machine import CATCH_UP_S, Phase
from rota.runners.frames import Frame
from rota.runners.gateway.core import events as gateway_events
from rota.runners.gateway.core.state import State
from rota.runners.matching import RunnerKind, Target
from tests.simulation import runner_fabric as fabrics
from tests.simulation.checks import InvariantViolation
from tests.simulation.fleet_checks import HistoryStats
from tests.simulation.runner_engine import Engine
from tests.simulation.runner_store import Row
from tests.simulation.runner_workspaces import WorkspaceEngine

ANSWER_S_MAX: Final = 120.0
"""The longest wait for an answer: an op's timeout, plus a replica failure, plus network delays."""
SETTLE_S: Final = 400.0
"""The time after the last execution for suspended runners to wake, refused ones to return and leases to expire."""
RUNS_ON_S_MAX: Final = 60.0
"""How long a session may keep running after its job has ended: one lease plus network delays."""
CANCELLED_S_MAX: Final = 12.0
"""The grace period plus network delays."""
KEPT_S_MAX: Final = 45.0
"""How long a session without a running op may outlast its lease: the runner cannot know if a heartbeat renewed it."""
OFFERED_S_MAX: Final = 11.0
"""The time to accept a job, plus database delays."""
WRITTEN_S: Final = 0.1
"""The time for a write to reach a database that is up."""
UNANSWERED_S_MAX: Final = 30 + 5 + 60 + 1.0
"""How long an op stays in flight at a replica: its timeout, the gateway's margin and the wait for a late answer."""
EPSILON_S: Final = 1e-6


class Checks:
    """Checks one simulation run."""

    def __init__(self) -> None:
        self.fabric: fabrics.Fabric
        self.ran: Counter[tuple[str, str, int, str]] = Counter()
        self.assigned = 0
        self._stopped: dict[tuple[str, int], str] = {}  # the reason, by job and epoch
        self._sent_at: dict[int, tuple[Any, float]] = {}  # each op in flight and its first sending
        self._over_since: dict[tuple[str, int, str], float] = {}

    # Gateway invariants

    def gateway(self, host: "fabrics.GatewayHost", event: Any, commands: list[Any]) -> None:
        core = host.core
        at = self.fabric.time.now
        due = core.next_at()
        if isinstance(event, gateway_events.Tick) and due is not None and due <= at:
            raise InvariantViolation(f"{host.name} is due at {due} at {at}, right after its tick")
        for link in core.registry.connections.values():
            if (
                sum(live.state is not State.CANCELLING for live in link.jobs.values()) > link.slots
                if link.hello
                else False
            ):
                raise InvariantViolation(f"{host.name} gave {len(link.jobs)} jobs to a runner with {link.slots} slots")
        welcomed = [
            link.identity.runner_id
            for link in core.registry.connections.values()
            if link.phase.value == "open" and link.identity
        ]
        barred = host.barred & {
            link.identity.org_id
            for link in core.registry.connections.values()
            if link.phase.value == "open" and link.identity
        }
        if barred:
            raise InvariantViolation(f"4403: {host.name} serves devices of {barred}, which are disabled")
        if len(welcomed) != len(set(welcomed)):
            raise InvariantViolation(f"{host.name} serves one runner on two connections: {welcomed}")
        for live in core.jobs.values():
            if live.conn is not None and live.conn.jobs.get(live.job.lease.job_id) is not live:
                raise InvariantViolation(f"{host.name}: job and link do not agree about {live.job.lease}")
        self._deadlines(host)
        self._closed(commands)
        waiters = {ask for live in core.jobs.values() if live.gate.op for ask in live.gate.op.waiters}
        if waiters != set(core._ops._requests):
            raise InvariantViolation(
                f"{host.name} lost track of its waiters: {waiters} and {set(core._ops._requests)} after {event}"
            )
        for command in commands:
            self._commanded(host, command)

    def _commanded(self, host: "fabrics.GatewayHost", command: Any) -> None:
        if isinstance(command, gateway_events.Send):
            self._sent(host, command)
        elif isinstance(command, gateway_events.Succeed):
            if self._stopped.get((command.lease.job_id, command.lease.epoch)) != "closed":
                raise InvariantViolation(f"{command.lease} succeeds, but its session was not closed")
        elif isinstance(command, gateway_events.Claim) and command.slots > command.capabilities.slots:
            raise InvariantViolation(f"{host.name} claims {command.slots} jobs for {command.capabilities.slots} slots")

    @staticmethod
    def _closed(commands: list[Any]) -> None:
        """Checks that the answer to a `close`, the only empty result, comes with the job's success."""
        closed = any(isinstance(command, gateway_events.AnswerOp) and command.result == {} for command in commands)
        if closed and not any(isinstance(command, gateway_events.Succeed) for command in commands):
            raise InvariantViolation(f"a session is closed, but its job does not succeed: {commands}")

    def _deadlines(self, host: "fabrics.GatewayHost") -> None:
        now = self.fabric.time.now
        for live in host.core.jobs.values():
            row, op = self.fabric.store.rows[live.job.lease.job_id], live.gate.op
            if live.state is State.OFFERED and now > row.leased_at + OFFERED_S_MAX:
                raise InvariantViolation(f"{row} is still on offer at {now}")
            if op is not None and op.sent and live.state is State.RUNNING:
                _, since = self._sent_at.setdefault(id(op), (op, now))
                if now > since + UNANSWERED_S_MAX:
                    raise InvariantViolation(f"{op.op_id} is unanswered since {since}, and its session lives")

    def _sent(self, host: "fabrics.GatewayHost", command: gateway_events.Send) -> None:
        if isinstance(command.frame.message, messages.Assign):
            self.assigned += 1
            link = host.core.registry.connections[command.connection]
            assign = command.frame.message
            if command.frame.job_id not in link.jobs:
                raise InvariantViolation(f"{command.frame.job_id} is assigned on a link that does not have it")
            kind = link.identity.kind if link.identity else ""
            row = self.fabric.store.rows[command.frame.job_id or ""]
            for other in self.fabric.store.rows.values():
                if other is not row and other.execution_id == row.execution_id and other.leased and row.leased:
                    raise InvariantViolation(f"{row.execution_id} has two open sessions: {other} and {row}")
            if assign.job_type == WorkspaceEngine.job_type and link.hello.capabilities.container == "none":
                raise InvariantViolation(f"{row} went to a runner without a container")
            if (kind == RunnerKind.CLOUD_POOL) != (row.needs.target == Target.CLOUD_POOL):
                raise InvariantViolation(f"a job for {row.needs.target} went to a {kind}")
            if kind == RunnerKind.DESKTOP and link.identity and link.identity.org_id != assign.org_id:
                raise InvariantViolation(f"a job of {assign.org_id} went to a device of {link.identity.org_id}")

    # Runner invariants

    def agent(self, runner: "fabrics.Runner", event: Any, commands: list[Any]) -> None:
        core = runner.core
        now = self.fabric.time.now
        due = core.next_at()
        if isinstance(event, agent_events.Tick) and due is not None and due <= now:
            raise InvariantViolation(f"{runner.name} is due at {due} at {now}, right after its tick")
        if core.phase not in (Phase.OVER, Phase.DIALLING) and due is None:
            raise InvariantViolation(f"{runner.name} waits for nothing in {core.phase} after {event}")
        for command in commands:
            self._listed(runner, command)
        self.leases(runner)

    def _listed(self, runner: "fabrics.Runner", command: Any) -> None:
        """Checks that a stopped job is listed only in a hello, and only to report how it has finished."""
        match command:
            case agent_events.EndSession(job_id, epoch, _, reason):
                self._stopped[job_id, epoch] = reason
                return
            case agent_events.SendHello(running=running):
                allowed = (None, "closed", "disk_full")
            case agent_events.Send(_, Frame(message=messages.RunnerHeartbeat(running=running))):
                allowed = (None,)
            case _:
                return
        for held in running:
            if (reason := self._stopped.get((held.job_id, held.lease_epoch))) not in allowed:
                raise InvariantViolation(f"{runner.name} lists {held}, which it has stopped: {reason}")

    def opens(self, runner: "fabrics.Runner", job_id: str, assign: messages.Assign) -> None:
        if len(runner.sessions) >= runner.capabilities.slots + sum(
            held.state.value == "ending" for held in runner.core._jobs.by_id.values()
        ):
            raise InvariantViolation(f"{runner.name} opens a session over its {runner.capabilities.slots} slots")
        if any(job == job_id for job, _ in runner.sessions):
            raise InvariantViolation(f"{runner.name} opens a second session of {job_id}")

    def runs(self, runner: "fabrics.Runner", job_id: str, epoch: int, op_id: str) -> None:
        if runner.sessions.get((job_id, epoch), "nothing") is not None:
            raise InvariantViolation(
                f"{runner.name} begins {op_id} beside {runner.sessions.get((job_id, epoch), 'no session')}"
            )
        row = self.fabric.store.rows[job_id]
        if row.epoch == epoch and self.fabric.time.now > row.lease_until:
            raise InvariantViolation(f"{runner.name} begins {op_id} after its lease")
        self.ran[runner.name, job_id, epoch, op_id] += 1
        if self.ran[runner.name, job_id, epoch, op_id] > 1:
            raise InvariantViolation(f"{op_id} runs twice in one session")

    def leases(self, runner: "fabrics.Runner") -> None:
        """Checks that every session has a valid lease or is being stopped, and stops soon after its job ends."""
        now = self.fabric.time.now
        for (job_id, epoch), op_id in runner.sessions.items():
            row = self.fabric.store.rows[job_id]
            stop_by = max(row.lease_until, runner.awake_since + CATCH_UP_S) + (KEPT_S_MAX if op_id is None else 0)
            if row.cancel_at is not None and now > row.cancel_at + CANCELLED_S_MAX and row.epoch == epoch:
                self._check_cancel(runner, row)
            key = (job_id, epoch, runner.name)
            if row.leased and row.epoch == epoch:
                self._over_since.pop(key, None)
                if now > stop_by + EPSILON_S and not self._is_stopping(runner, job_id):
                    raise InvariantViolation(
                        f"{runner.name} runs {job_id} {now - row.lease_until:.1f} s after its lease"
                    )
            else:
                since = self._over_since.setdefault(key, now)
                if stop_by + EPSILON_S < now and row.epoch == epoch and not self._is_stopping(runner, job_id):
                    raise InvariantViolation(
                        f"{runner.name} still runs {job_id}, whose lease ended at {row.lease_until}"
                    )
                if now > max(since, runner.awake_since) + RUNS_ON_S_MAX and not self._is_stopping(runner, job_id):
                    raise InvariantViolation(
                        f"{runner.name} runs {job_id} under epoch {epoch}, which is over since {since}"
                    )

    @staticmethod
    def _check_cancel(runner: "fabrics.Runner", row: Row) -> None:
        """Checks that a connected runner stops a cancelled job within the grace period."""
        for link in runner.connections.values():
            since = max(link.made_at, runner.awake_since, link.gateway.made_at) + CANCELLED_S_MAX / 2
            connected = link.up and link.gateway.up and not (link.closed_here or link.closed_there)
            if connected and since < (row.cancel_at or 0) and runner.core.phase is Phase.OPEN:
                raise InvariantViolation(
                    f"{runner.name} still runs {row.job_id}, which was cancelled at {row.cancel_at}"
                )

    @staticmethod
    def _is_stopping(runner: "fabrics.Runner", job_id: str) -> bool:
        """Returns whether the runner is already stopping the job, as it does first after a suspend."""
        held = runner.core._jobs.by_id.get(job_id)
        return held is None or held.state.value == "ending"

    def gone(self, runner: "fabrics.Runner") -> None:
        for key in [key for key in self._over_since if key[2] == runner.name]:
            del self._over_since[key]

    # Engine invariants

    def answered(self, engine: Engine, op_id: str, op: str, session_id: str, answer: gateway_events.AnswerOp) -> None:
        if answer.op_id != op_id:
            raise InvariantViolation(f"{op_id} was answered as {answer.op_id}")
        took_s = self.fabric.time.now - engine.asked_at[op_id]
        if took_s > ANSWER_S_MAX:
            raise InvariantViolation(f"{op_id} was answered after {took_s:.0f} s")
        if op != "close" and answer.result is not None:
            epoch = int(session_id[-4:], 16)
            if answer.result["op"] != op_id or answer.result["epoch"] != epoch:
                raise InvariantViolation(f"{op_id} of epoch {epoch} was answered with {answer.result}")

    @staticmethod
    def workspace(engine: WorkspaceEngine, files: dict[str, str]) -> None:
        """Checks the files that a restored workspace had after an op."""
        if files != engine.acknowledged:
            raise InvariantViolation(f"the workspace of {engine.name} has {files} instead of {engine.acknowledged}")

    def refused(self, engine: Engine, session_id: str) -> None:
        """Checks that the job of a lost session ends, unless it is being cancelled."""
        row, was_down = engine.row, self.fabric.store_down
        assert row is not None

        def ended() -> None:
            running = row.state == "running" and row.session_id == session_id and row.cancel_at is None
            if running and not (was_down or self.fabric.store_down) and self.fabric.time.now > self.fabric.store_up_at:
                raise InvariantViolation(f"{engine.name} lost its session, but {row} is running")

        self.fabric.time.after(WRITTEN_S, ended)

    # Final checks

    def settle(self) -> None:
        """Checks that all executions have finished and no state is left."""
        self._all_done()
        self._all_at_rest()

    def _all_done(self) -> None:
        fabric = self.fabric
        waits = [engine.name for engine in fabric.engines if not engine.done]
        if waits:
            rows = [engine.row for engine in fabric.engines if not engine.done]
            raise InvariantViolation(f"not done after {fabric.time.now:.0f} s: {waits}: {rows}")
        for row in fabric.store.rows.values():
            if row.leased or row.state == "queued":
                raise InvariantViolation(f"{row} is not over")
            if row.tries > row.epoch - row.releases or row.tries < 0:
                raise InvariantViolation(
                    f"{row} counts {row.tries} tries of {row.epoch} claims with {row.releases} releases"
                )
        for engine in fabric.engines:
            if fabric.gentle and engine.lost:
                raise InvariantViolation(f"{engine.name} lost {engine.lost} sessions, and only links broke")

    def _all_at_rest(self) -> None:
        fabric = self.fabric
        for runner in fabric.runners.values():
            if runner.sessions or runner.core._jobs.by_id:
                raise InvariantViolation(f"{runner.name} still holds {runner.sessions} {runner.core._jobs.by_id}")
            if runner.up and runner.core.phase is not Phase.OPEN:
                raise InvariantViolation(f"{runner.name} is {runner.core.phase}, with nothing in its way")
            if runner.up and not any(link.up and not link.closed_there for link in runner.connections.values()):
                raise InvariantViolation(f"{runner.name} has not noticed that its link is dead")
        for gateway in fabric.gateways:
            dead = [link.remote for link in gateway.connections.values() if not link.up or link.closed_here]
            if dead:
                raise InvariantViolation(f"{gateway.name} has not noticed that {dead} are dead")
            if gateway.core.jobs or gateway.core._jobs._sessions or gateway.waiters:
                raise InvariantViolation(f"{gateway.name} still has {gateway.core.jobs} and {gateway.waiters}")


def run(seed: int) -> HistoryStats:
    """Runs the simulation for one seed. Raises `InvariantViolation` if an invariant is violated."""
    checks = Checks()
    fabric = fabrics.Fabric(seed, checks)
    fabric.time.run(fabrics.FAULTS_UNTIL_S)
    fabric.time.run(fabrics.LIMIT_S, done=lambda: all(engine.done for engine in fabric.engines))
    fabric.time.run(fabric.time.now + SETTLE_S)
    checks.settle()
    return HistoryStats(len(fabric.store.rows), checks.assigned, 0, fabric.faults, fabric.frames, fabric.time.now)
