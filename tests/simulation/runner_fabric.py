"""A deterministic simulation of gateways, runners and engines in virtual time, with injected faults.

The state machines `Gateway` and `Agent` are the real ones. Everything else is simulated: a database with delays and
outages; links that are slow, cut or half-open, or that duplicate and reorder frames; suspended machines, crashes and
clock skew; and engines that request, retry, cancel, give up and rebuild workspaces.
A seed determines the whole run.
"""

from collections.abc import Callable
from random import Random
from typing import Any, Final

from rota.runners import handshake, messages, timestamps
from rota.runners.agent import events as agent_events
from rota.runners.agent.events import Answer
from rota.runners.agent.machine import Agent
from rota.runners.frames import Frame
from rota.runners.gateway.core import events as gateway_events
from rota.runners.gateway.core.admission import Rules
from rota.runners.gateway.core.events import Identity
from rota.runners.gateway.core.machine import Gateway
from rota.runners.matching import RunnerKind, Target
from rota.runners.token import TokenKeys
from tests.simulation.fleet import Time
from tests.simulation.runner_engine import Engine, Request
from tests.simulation.runner_store import NOT_CONNECTED, Row, RunnerStore, capabilities_of, identity_of
from tests.simulation.runner_workspaces import Workspace, WorkspaceEngine

FAULTS_UNTIL_S: Final = 400.0
LIMIT_S: Final = 4000.0
WALL: Final = 1_800_000_000.0
KEYS: Final = TokenKeys([b"simulated key of thirty-two bytes"])
HALF_OPEN_S: Final = 2000.0
"""When the operating system would notice a half-open connection. Both sides must notice earlier."""


class Link:
    """A simulated connection between a runner and a gateway."""

    def __init__(self, fabric: "Fabric", runner: "Runner", number: int, gateway: "GatewayHost") -> None:
        self.fabric, self.runner, self.number, self.gateway = fabric, runner, number, gateway
        self.remote = 0  # the connection's number at the gateway
        self.made_at = fabric.time.now
        self.settled = False
        self.delay_s = fabric.random.choice([0.001, 0.01, 0.05, 0.6])
        self.up = True
        self.closed_here = self.closed_there = False
        self._to_runner: list[Callable[[], None]] = []
        self._to_gateway: list[Callable[[], None]] = []

    def to_gateway(self, frame: Frame) -> None:
        self._carry(self._to_gateway, lambda: self.gateway.receive(self, frame), frame)

    def to_runner(self, frame: Frame) -> None:
        self._carry(self._to_runner, lambda: self.runner.post(agent_events.Received(self.number, frame)), frame)

    def close_from_gateway(self, code: int, reason: str) -> None:
        self.closed_there = True
        self._carry(self._to_runner, lambda: self.end_here(code, reason))
        self.fabric.time.after(self.delay_s, lambda: self.gateway.lost(self))

    def close_from_runner(self, *, at_once: bool) -> None:
        self.closed_here = True
        if at_once and self.fabric.random.random() < 0.5:
            self.cut()
        else:
            self._carry(self._to_gateway, lambda: self.gateway.lost(self))
            if not at_once:
                self.fabric.time.after(
                    self.delay_s, lambda: self.runner.post(agent_events.Dropped(self.number, 1000, ""))
                )

    def cut(self) -> None:
        """Drops all further traffic. Both sides notice either within seconds or only by silence."""
        if not self.up:
            return
        self.up = False
        if self.fabric.gentle or self.fabric.random.random() < 0.5:
            self.fabric.time.after(self.fabric.random.uniform(0, 2), lambda: self.end_here(1006, ""))
            self.fabric.time.after(self.fabric.random.uniform(0, 2), lambda: self.gateway.lost(self))
        else:
            self.fabric.time.after(HALF_OPEN_S, lambda: self.gateway.lost(self))

    def end_here(self, code: int, reason: str) -> None:
        if not self.closed_here:
            self.closed_here = True
            self.runner.post(agent_events.Dropped(self.number, code, reason))

    def _carry(self, queue: list[Callable[[], None]], arrive: Callable[[], None], frame: Frame | None = None) -> None:
        if not self.up:
            return
        self.fabric.frames += 1
        random = self.fabric.random
        queue.append(arrive)
        if frame is not None and frame.message.type == "ready":
            self.settled = True  # the handshake is complete, so frames may be reordered
        faulty = frame is not None and self.fabric.faulty and frame.message.type not in ("hello", "welcome", "bye")
        if faulty and random.random() < self.fabric.disorder_probability:
            if random.random() < 0.5 and frame is not None and not isinstance(frame.message, messages.RunnerHeartbeat):
                queue.append(arrive)
                self.fabric.time.after(self.delay_s * 1.01, lambda: self._arrive(queue))
            elif len(queue) > 1 and self.settled:
                queue[-1], queue[-2] = queue[-2], queue[-1]
        self.fabric.time.after(self.delay_s, lambda: self._arrive(queue))
        if faulty and random.random() < self.fabric.cut_probability:
            self.fabric.faults += 1
            self.cut()

    def _arrive(self, queue: list[Callable[[], None]]) -> None:
        if self.up and queue:
            queue.pop(0)()


class Host:
    """The timer of a simulated process."""

    def __init__(self, fabric: "Fabric") -> None:
        self.fabric = fabric
        self.up = True
        self.made_at = self.awake_since = fabric.time.now
        self._tick_at: float | None = None

    def tick_by(self, at: float | None) -> None:
        if at is not None and (self._tick_at is None or at < self._tick_at):
            self._tick_at = at
            self.fabric.time.after(at - self.fabric.time.now, lambda: self._ticked(at))

    def _ticked(self, at: float) -> None:
        if self._tick_at == at:
            self._tick_at = None
            self.tick()

    def tick(self) -> None:
        """Passes a `Tick` to the state machine."""


class GatewayHost(Host):
    """One gateway process."""

    def __init__(self, fabric: "Fabric", name: str) -> None:
        super().__init__(fabric)
        self.name = name
        self.core = Gateway(Rules(name), KEYS, Random(fabric.random.random()))
        self.connections: dict[int, Link] = {}
        self.waiters: dict[int, Callable[[Any], None]] = {}
        self.barred: set[str] = set()
        """The organisations that this replica knows to be disabled."""
        self._numbers = 0

    def bar(self, org_id: str) -> None:
        if self.up and org_id in self.fabric.store.disabled:
            self.barred.add(org_id)
            self.post(gateway_events.Forbidden(org_id))

    def tick(self) -> None:
        self.post(gateway_events.Tick())

    def accept(self, link: Link) -> None:
        self._numbers += 1
        link.remote = self._numbers
        self.connections[link.remote] = link
        self.post(gateway_events.Opened(link.remote, "gateway.invalid"))

    def receive(self, link: Link, frame: Frame) -> None:
        if not link.closed_there:
            self.post(gateway_events.Received(link.remote, frame))

    def lost(self, link: Link) -> None:
        if self.connections.pop(link.remote, None) is not None:
            self.post(gateway_events.Lost(link.remote))

    def ask(self, event_of: Callable[[int], gateway_events.OpRequested], answered: Callable[[Any], None]) -> int:
        self._numbers += 1
        number = self._numbers
        self.waiters[number] = answered
        self.post(event_of(number))
        return number

    def post(self, event: Any) -> None:
        if not self.up:
            return
        now = self.fabric.time.now
        commands = self.core.handle(event, now, WALL + now)
        self.fabric.checks.gateway(self, event, commands)
        for command in commands:
            self._execute(command)
        self.tick_by(self.core.next_at())

    def _execute(self, command: Any) -> None:  # noqa: PLR0912  one case for each command
        store, time = self.fabric.store, self.fabric.time
        match command:
            case gateway_events.Send(connection, frame):
                link = self.connections.get(connection)
                if link is not None:
                    link.to_runner(frame)
            case gateway_events.Close(connection, code, reason):
                link = self.connections.get(connection)
                if link is not None:
                    link.close_from_gateway(code, reason)
            case gateway_events.Authenticate(connection, hello):
                self._store(lambda: self._verify(connection, hello), self.post)
            case gateway_events.CheckHeld(connection, identity, held):
                self._store(
                    lambda: gateway_events.Kept(connection, tuple(store.held(identity, held, self.name, time.now))),
                    self.post,
                )
            case gateway_events.FindLeases(connection, runner_id, before):
                self._store(
                    lambda: gateway_events.LeasesFound(connection, store.accepted(runner_id, before)), self.post
                )
            case gateway_events.Claim(connection, identity, _, _, capabilities, slots, without):

                def claim() -> Any:
                    passed = store.passed_over(identity, capabilities, self.fabric.connected(), time.now)
                    skipped = (*without, *passed)
                    jobs = store.claim(identity, capabilities, slots, without=skipped, instance=self.name, now=time.now)
                    return gateway_events.Claimed(connection, tuple(jobs), bool(passed))

                self._store(claim, self.post)
            case gateway_events.Renew(connection, leases):
                if self.fabric.store_down:
                    time.after(5, lambda: self.post(gateway_events.Renewed(connection, None)))
                else:
                    self._store(
                        lambda: gateway_events.Renewed(connection, tuple(store.renew(leases, time.now))), self.post
                    )
            case gateway_events.StoreAccept(lease):
                self._fenced(lease, lambda: store.accept(lease, time.now))
            case gateway_events.Release(lease):
                self._store(lambda: store.release(lease), lambda _: self.fabric.demand())
            case gateway_events.Succeed(lease):
                self._store(lambda: store.end(lease, "done", time.now, command.op_fault or ""), lambda _: None)
            case gateway_events.FailJob(lease):
                self._store(lambda: store.end(lease, "failed", time.now, command.code), lambda _: None)
            case gateway_events.EndCancelled(lease):
                self._store(lambda: store.end(lease, "cancelled", time.now, command.op_fault or ""), lambda _: None)
            case gateway_events.Expire(lease):
                self._store(lambda: store.expire(lease, time.now), lambda _: self.fabric.demand())
            case gateway_events.AnswerOp(ask) | gateway_events.RefuseOp(ask) | gateway_events.SeekOp(ask):
                self.waiters.pop(ask)(command)
            case gateway_events.Seen() | gateway_events.NoteProgress():
                return
            case _:
                raise AssertionError(f"unhandled command: {command}")

    def _verify(self, connection: int, hello: messages.Hello) -> Any:
        assert isinstance(hello.auth, messages.DeviceAuth)
        refusal = handshake.check_time(hello.auth, wall=WALL + self.fabric.time.now)
        if refusal is not None:
            return gateway_events.Refused(
                connection, refusal.code, refusal.reason, include_server_time=refusal.include_server_time
            )
        identity = self.fabric.runners[hello.auth.device_id].identity
        if identity.org_id in self.fabric.store.disabled:
            return gateway_events.Refused(connection, 4403, "disabled")
        return gateway_events.Verified(connection, identity)

    def _fenced(self, lease: gateway_events.Lease, write: Callable[[], bool]) -> None:
        self._store(write, lambda kept: None if kept else self.post(gateway_events.LeaseLost(lease)))

    def _store(self, work: Callable[[], Any], then: Callable[[Any], None]) -> None:
        """Runs a statement with network delays. While the database is down, the statement waits."""
        random, time = self.fabric.random, self.fabric.time

        def remote() -> None:
            if self.fabric.store_down:
                time.after(random.uniform(0.5, 2), remote)
                return
            result = work()
            time.after(random.uniform(0, 0.02), lambda: then(result) if self.up else None)

        time.after(random.uniform(0, 0.02), remote)

    def crash(self) -> None:
        self.up = False
        for link in list(self.connections.values()):
            link.closed_there = True
            link.cut()
        for answered in list(self.waiters.values()):
            self.fabric.time.after(0.1, lambda answered=answered: answered(None))
        self.waiters.clear()


class Runner(Host):
    """A runner machine, whose agent is restarted after it exits."""

    def __init__(self, fabric: "Fabric", name: str, org_id: str | None) -> None:
        super().__init__(fabric)
        self.name = name
        self.identity: Identity = identity_of(name, org_id)
        self.capabilities = capabilities_of(
            slots=fabric.random.choice([1, 1, 2, 4]), podman=fabric.random.random() < 0.7
        )
        self.skew_s = fabric.random.choice([0.0, 0.0, 0.0, 90.0, -300.0])
        self.starts = 0
        self.start()

    def start(self) -> None:
        self.starts += 1
        self.up, self.asleep = True, False
        self.core = Agent(self.capabilities, Random(self.fabric.random.random()))
        self.connections: dict[int, Link] = {}
        self.sessions: dict[tuple[str, int], str | None] = {}  # the op that each session is running
        self.workspaces: dict[tuple[str, int], Workspace] = {}
        self.kept: dict[tuple[str, int, str], Answer] = {}
        self._waiting: list[Any] = []
        self._tick_at = None
        start = self.starts
        self.fabric.time.after(0.01, lambda: self.post(agent_events.Start()) if self.starts == start else None)

    def tick(self) -> None:
        self.post(agent_events.Tick())

    def post(self, event: Any) -> None:
        if not self.up:
            return
        if self.asleep:
            if not isinstance(event, agent_events.Tick) or not any(
                isinstance(each, agent_events.Tick) for each in self._waiting
            ):
                self._waiting.append(event)
            return
        now = self.fabric.time.now
        commands = self.core.handle(event, now, WALL + now + self.skew_s)
        self.fabric.checks.agent(self, event, commands)
        for command in commands:
            self._execute(command)
        self.tick_by(self.core.next_at())
        random = self.fabric.random
        if commands and self.up and self.fabric.faulty and random.random() < self.fabric.sleep_probability:
            self.sleep(random.uniform(0, 60))  # right after it has sent or started something

    def _execute(self, command: Any) -> None:  # noqa: PLR0912  one case for each command
        random, time = self.fabric.random, self.fabric.time
        start = self.starts

        def later(delay_s: float, event: Any, *, if_at: tuple[str, int, str] | None = None) -> None:
            def come() -> None:
                if self.starts == start and (if_at is None or self.sessions.get(if_at[:2]) == if_at[2]):
                    if self.asleep:
                        time.after(1.0, come)  # its child processes are suspended too
                        return
                    if if_at is not None:
                        self.sessions[if_at[:2]] = None
                    self.post(event)

            time.after(delay_s, come)

        match command:
            case agent_events.Dial(number):
                self._dial(number)
            case agent_events.SendHello(number, frame_id, capabilities, running, offset_s):
                ts = timestamps.stamp(WALL + time.now + self.skew_s + offset_s)
                auth = messages.DeviceAuth(
                    device_id=self.name, ts=ts, nonce=handshake.encoded(b"n" * 16), sig=handshake.encoded(b"s" * 64)
                )
                hello = messages.Hello(protocol_version="1.0", auth=auth, capabilities=capabilities, running=running)
                self.connections[number].to_gateway(Frame(frame_id, hello))
            case agent_events.Send(number, frame):
                if number in self.connections and not self.connections[number].closed_here:
                    self.connections[number].to_gateway(frame)
            case agent_events.Disconnect(number, _, _, at_once):
                link = self.connections.pop(number, None)
                if link is not None:
                    link.close_from_runner(at_once=at_once)
            case agent_events.OpenSession(job_id, assign):
                self.fabric.checks.opens(self, job_id, assign)
                self.sessions[job_id, assign.lease_epoch] = None
                if assign.job_type == WorkspaceEngine.job_type:
                    self.workspaces[job_id, assign.lease_epoch] = Workspace(self.fabric.objects)
                if random.random() < 0.02:
                    later(0.5, agent_events.SessionFailed(job_id, assign.lease_epoch, "disk_full", "no space"))
            case agent_events.RunOp(job_id, epoch, _, op_id, op, args):
                self.fabric.checks.runs(self, job_id, epoch, op_id)
                self.sessions[job_id, epoch] = op_id
                workspace = self.workspaces.get((job_id, epoch))
                result = {"exists": True, "bytes": 1} if workspace is None else workspace.run(op, args)
                if self.fabric.faulty and not self.fabric.gentle and random.random() < 0.02:
                    return  # the op hangs
                answer = Answer(result | {"by": self.name, "epoch": epoch, "op": op_id})
                took_s = random.expovariate(1 / 3) if random.random() < 0.97 else 80.0
                if random.random() < 0.3:
                    later(took_s / 2, agent_events.OpProgressed(job_id, epoch, op_id, "ffmpeg", 50.0))
                later(took_s, agent_events.OpEnded(job_id, epoch, op_id, answer), if_at=(job_id, epoch, op_id))
            case agent_events.CacheResult(job_id, epoch, op_id, answer):
                self.kept[job_id, epoch, op_id] = answer
            case agent_events.EvictResult(job_id, epoch, op_id):
                del self.kept[job_id, epoch, op_id]
            case agent_events.LoadResult(job_id, epoch, op_id):
                later(0.01, agent_events.ResultLoaded(job_id, epoch, op_id, self.kept.get((job_id, epoch, op_id))))
            case agent_events.EndSession(job_id, epoch, grace_s):
                takes_s = random.uniform(0, min(grace_s, 0.9))

                def ended() -> None:
                    if self.starts != start:
                        return
                    if self.asleep:
                        time.after(1.0, ended)
                        return
                    self.sessions.pop((job_id, epoch), None)
                    self.post(agent_events.SessionEnded(job_id, epoch))

                time.after(takes_s, ended)
            case agent_events.Exit():
                self._end()
            case agent_events.Notify():
                return
            case _:
                raise AssertionError(f"unhandled command: {command}")

    def _dial(self, number: int) -> None:
        gateway = self.fabric.balance()
        if gateway is None or self.name in self.fabric.partitioned:
            self.fabric.time.after(
                0.5,
                lambda start=self.starts: (
                    self.starts == start and self.post(agent_events.DialFailed(number, "refused"))
                ),
            )
            return
        link = self.connections[number] = Link(self.fabric, self, number, gateway)
        self.fabric.connections.append(link)

        def arrives() -> None:
            if gateway.up and link.up and not link.closed_here:
                gateway.accept(link)
                self.post(agent_events.Connected(number))
            elif not link.closed_here:
                self.post(agent_events.DialFailed(number, "refused"))

        self.fabric.time.after(link.delay_s, arrives)

    def sleep(self, for_s: float) -> None:
        self.asleep = True
        start = self.starts

        def wake() -> None:
            if self.starts != start:
                return
            self.asleep, self.awake_since = False, self.fabric.time.now
            waiting, self._waiting = self._waiting, []
            if not any(isinstance(event, agent_events.Start) for event in waiting):
                self.tick()  # an overdue timer is the first thing that a resumed process sees
            for event in waiting:
                self.post(event)

        self.fabric.time.after(for_s, wake)

    def crash(self, *, back_after_s: float) -> None:
        """Kills the agent. A supervisor restarts it, with its sessions removed."""
        if not self.up:
            return
        self._end()
        self.fabric.time.after(back_after_s, self.start)

    def drain(self, deadline_s: float | None) -> None:
        self.post(agent_events.Drain("sigterm", deadline_s))

    def _end(self) -> None:
        self.up = False
        for link in self.connections.values():
            if not link.closed_here:
                link.closed_here = True
                link.cut()
        self.connections = {}
        self.sessions.clear()
        self.fabric.ended(self)


class Fabric:
    """One simulation run."""

    def __init__(self, seed: int, checks: Any) -> None:
        self.random = random = Random(seed)
        self.time = Time()
        self.checks = checks
        checks.fabric = self
        self.frames = self.faults = 0
        self.connections: list[Link] = []
        self.partitioned: set[str] = set()
        self.store_down = False
        self.store_up_at = 0.0
        """When the statements that waited for the last outage have run."""
        self.gentle = random.random() < 0.3
        """If true, the only faults are broken links that both sides notice soon, and no session may be lost."""
        self.cut_probability = random.choice([0.0, 0.01, 0.04])
        self.disorder_probability = random.choice([0.0, 0.0, 0.05])
        self.sleep_probability = 0.0 if self.gentle else random.choice([0.0, 0.03])
        self.store = RunnerStore(pool_cap=random.choice([None, 2]))
        self.objects: dict[str, bytes] = {}
        """The object store, which never fails."""
        self._gateways_made = 0
        self.gateways = [self._gateway() for _ in range(random.choice([1, 2, 3]))]
        self.runners: dict[str, Runner] = {}
        self.engines: list[Engine] = []
        self._populate()
        self._reap()
        self._poll()
        self._poll_disabled()

    def _populate(self) -> None:
        random = self.random
        for number in range(random.randint(1, 4)):
            org_id = random.choice([None, None, "a", "b"])
            name = f"runner-{number}"
            self.runners[name] = Runner(self, name, org_id)
        for number in range(random.randint(1, 10)):
            runner = self.runners[random.choice(sorted(self.runners))]
            pool = runner.identity.kind == RunnerKind.CLOUD_POOL
            org_id = random.choice(["a", "b"]) if pool else str(runner.identity.org_id)
            kind = WorkspaceEngine if runner.capabilities.container != "none" and random.random() < 0.5 else Engine
            engine = kind(self, f"e{number}", Target.CLOUD_POOL if pool else Target.ORG_RUNNER, org_id)
            self.engines.append(engine)
            self.time.after(random.uniform(0, FAULTS_UNTIL_S / 2), engine.begin)
        for _ in range(random.randint(0, 12)):
            self.time.after(random.uniform(0, FAULTS_UNTIL_S), self._fault)

    def connected(self) -> list[Any]:
        """The rows of `connected_runners`."""
        return [conn for gateway in self.gateways for conn in gateway.core.registry.of_runner.values()]

    @property
    def faulty(self) -> bool:
        return self.time.now < FAULTS_UNTIL_S

    def balance(self) -> GatewayHost | None:
        up = [gateway for gateway in self.gateways if gateway.up]
        return self.random.choice(up) if up else None

    def demand(self, *, surely: bool = False) -> None:
        """Notifies the replicas of queued jobs. Unless `surely`, some notifications are lost."""
        for row in [row for row in self.store.rows.values() if row.state == "queued"]:
            for gateway in self.gateways:
                if surely or self.random.random() < 0.8:
                    self.time.after(0.005, lambda g=gateway, needs=row.needs: g.post(gateway_events.Demand(needs)))

    def cancel(self, job_id: str, reason: str) -> None:
        if self.store.cancel(job_id, self.time.now):
            for gateway in self.gateways:
                self.time.after(0.01, lambda g=gateway: g.post(gateway_events.CancelJob(job_id, reason)))

    def ask(
        self,
        gateway: GatewayHost,
        session_id: str,
        op_id: str,
        request: Request,
        answer: Callable[[Any], None],
        *,
        forwarded: bool = False,
    ) -> None:
        """Requests an op at a replica, and forwards it at most once to the session's owner."""

        def answered(command: Any) -> None:
            if not isinstance(command, gateway_events.SeekOp):
                answer(command)
                return
            row = self.store.rows.get(self.store.sessions.get(session_id, ""))
            if row is None:
                answer(gateway_events.RefuseOp(0, 404, "session_not_found", ""))
            elif row.session_id != session_id or not row.leased or row.cancel_at is not None:
                answer(gateway_events.RefuseOp(0, 410, "session_lost", ""))
            elif row.instance == gateway.name or row.lease_until <= self.time.now:
                self.store.end(row.lease, "expired", self.time.now, NOT_CONNECTED)
                answer(gateway_events.RefuseOp(0, 410, "session_lost", ""))
            elif forwarded:
                answer(gateway_events.RefuseOp(0, 502, "session_owner_unreachable", ""))
            else:
                owner = next((each for each in self.gateways if each.name == row.instance and each.up), None)
                if owner is None:
                    answer(gateway_events.RefuseOp(0, 502, "session_owner_unreachable", ""))
                else:
                    self.ask(owner, session_id, op_id, request, answer, forwarded=True)

        gateway.ask(lambda ask: gateway_events.OpRequested(ask, session_id, op_id, *request, 30), answered)

    def ended(self, runner: Runner) -> None:
        """Handles a runner's exit. A drained runner is restarted too."""
        self.checks.gone(runner)
        if runner.core.draining is not None:
            self.time.after(self.random.uniform(1, 30), lambda: None if runner.up else runner.start())

    def _gateway(self) -> GatewayHost:
        self._gateways_made += 1
        return GatewayHost(self, f"gateway-{self._gateways_made}")

    def _reap(self) -> None:
        if not self.store_down:
            self.store.reap(self.time.now)
            for row in self.store.rows.values():
                for gateway in self.gateways:
                    if row.leased and row.instance != gateway.name and row.job_id in gateway.core.jobs:
                        gateway.post(gateway_events.RunnerReconnectedElsewhere(row.lease))
        self.time.after(10, self._reap)

    def _poll(self) -> None:
        if not self.store_down:
            self.demand(surely=True)
        self.time.after(1, self._poll)

    def _poll_disabled(self) -> None:
        if not self.store_down:
            for gateway in self.gateways:
                for org_id in sorted(self.store.disabled):
                    gateway.bar(org_id)
        self.time.after(30, self._poll_disabled)

    def _disable(self, org_id: str) -> None:
        self.store.disabled.add(org_id)
        for gateway in self.gateways:
            if self.random.random() < 0.8:
                self.time.after(0.01, lambda g=gateway: g.bar(org_id))

    def _enable(self, org_id: str) -> None:
        self.store.disabled.discard(org_id)
        for gateway in self.gateways:
            gateway.barred.discard(org_id)

    def _verdict(self, row: Row) -> None:
        """Fails a job's verification. Its gateway learns of it by notification, or at the next heartbeat."""
        if self.store.end(row.lease, "failed", self.time.now, "verification_failed"):
            for gateway in self.gateways:
                if self.random.random() < 0.8:
                    self.time.after(0.01, lambda g=gateway: g.post(gateway_events.JobEnded(row.job_id)))

    def _fault(self) -> None:  # noqa: PLR0912  one case for each fault
        random = self.random
        self.faults += 1
        runner = self.runners[random.choice(sorted(self.runners))]
        match (
            "cut"
            if self.gentle
            else random.choice(
                ["cut", "sleep", "crash", "gateway", "partition", "store", "drain", "stop", "disable", "verdict"]
            )
        ):
            case "cut":
                for link in runner.connections.values():
                    link.cut()
            case "sleep" if runner.up and not runner.asleep:
                runner.sleep(random.choice([3.0, 20.0, 43.0, 60.0, 200.0]))
            case "crash":
                runner.crash(back_after_s=random.uniform(0.5, 20))
            case "gateway" if self.gateways:
                gateway = random.choice(self.gateways)
                gateway.crash()
                self.gateways.remove(gateway)
                self.time.after(random.uniform(0.1, 20), lambda: self.gateways.append(self._gateway()))
            case "partition":
                self.partitioned.add(runner.name)
                for link in runner.connections.values():
                    link.cut()
                self.time.after(random.uniform(1, 90), lambda: self.partitioned.discard(runner.name))
            case "store":
                self.store_down = True
                self.time.after(random.choice([1.0, 10.0, 60.0]), self._store_up)
            case "disable":
                org_id = random.choice(["a", "b"])
                self._disable(org_id)
                self.time.after(random.uniform(1, 90), lambda: self._enable(org_id))
            case "verdict":
                running = [row for row in self.store.rows.values() if row.state == "running" and row.cancel_at is None]
                if running and not self.store_down:
                    self._verdict(random.choice(running))
            case "drain" if runner.up and runner.core.draining is None:
                runner.drain(random.choice([0.0, 20.0, None]))
            case "stop" if self.gateways:
                gateway = random.choice(self.gateways)
                gateway.post(gateway_events.Stop("deploy"))
                self.gateways.remove(gateway)
                self.time.after(1, gateway.crash)
                self.time.after(random.uniform(0.1, 5), lambda: self.gateways.append(self._gateway()))

    def _store_up(self) -> None:
        self.store_down, self.store_up_at = False, self.time.now + 3
