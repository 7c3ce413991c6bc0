"""The runner's and the gateway's state machines against each other, over connections that can break at any frame.

Hypothesis drives two gateways and two runners through any order of events. Frames are delayed, connections break and
lose the frames in flight, either side may miss the break, a gateway dies, a machine sleeps, the reaper runs late, and
notifications between the gateways are delayed or lost. As with a WebSocket, a connection never duplicates or reorders
frames, and loses only its last ones. This test shrinks the kind of failure that `tests.simulation` finds to a few
steps.
"""

from collections import deque
from dataclasses import dataclass, field
from random import Random
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from rota.runners import handshake, messages
from rota.runners.agent import events as agent_events
from rota.runners.agent.events import Answer
from rota.runners.agent.machine import Agent, Phase
from rota.runners.frames import Frame, encode, from_gateway, from_runner
from rota.runners.gateway.core import events as gateway_events
from rota.runners.gateway.core.admission import Rules
from rota.runners.gateway.core.events import Lease
from rota.runners.gateway.core.machine import Gateway
from rota.runners.matching import Target
from rota.runners.token import TokenKeys
from tests.simulation.runner_store import ENDED, Row, RunnerStore, capabilities_of, identity_of, needs_of

pytestmark = pytest.mark.ci

WALL = 1_800_000_000.0
KEYS = TokenKeys([b"k" * 32])
RECOVERY_S = 150
"""The system must recover within this many seconds of the last fault."""
which = st.integers(0, 1)


@dataclass(eq=False)
class Wire:
    """One connection: the frames in flight, and whether each side believes that it is up."""

    runner: "RunnerEnd"
    gateway: "GatewayEnd"
    number: int
    there: int
    to_gateway: deque[bytes | None] = field(default_factory=deque)
    to_runner: deque[bytes | int] = field(default_factory=deque)
    up: bool = True
    up_at_runner: bool = True
    up_at_gateway: bool = True


class RunnerEnd:
    """A runner whose session executor carries out every command immediately."""

    def __init__(self, world: "World", name: str, seed: int) -> None:
        self.world, self.name = world, name
        self.core = Agent(capabilities_of(slots=1), Random(seed))
        self.identity = identity_of(name, None)
        self.dials: int | None = None
        self.wire: Wire | None = None
        self.open: set[Lease] = set()
        self.op: tuple[Lease, str] | None = None
        self.kept: dict[tuple[str, int, str], Any] = {}
        self.handle(agent_events.Start())

    def handle(self, event: Any) -> None:
        for command in self.core.handle(event, self.world.now, WALL + self.world.now):
            self._execute(command)

    def _execute(self, command: Any) -> None:  # noqa: PLR0912  one case for each command
        world = self.world
        match command:
            case agent_events.Dial(number):
                self.dials = number
            case agent_events.SendHello(number, frame_id, capabilities, running):
                auth = messages.DeviceAuth(
                    device_id=self.name,
                    ts="2026-01-02T03:04:05Z",
                    nonce=handshake.encoded(b"n" * 16),
                    sig=handshake.encoded(b"s" * 64),
                )
                hello = messages.Hello(
                    protocol_version="1.0", auth=auth, capabilities=capabilities, running=running or None
                )
                self._send(number, Frame(frame_id, hello))
            case agent_events.Send(number, frame):
                self._send(number, frame)
            case agent_events.Disconnect(number):
                if self.dials == number:
                    self.dials = None
                elif self.wire is not None and self.wire.number == number:
                    self.wire.up_at_runner = False
                    self.wire.to_gateway.append(None)
            case agent_events.OpenSession(job_id, assign):
                self.open.add(Lease(job_id, assign.lease_epoch))
            case agent_events.RunOp(job_id, epoch, _, op_id):
                assert (job_id, epoch, op_id) not in world.runs, "an op runs once"
                assert self.op is None, "one op at a time"
                world.runs[job_id, epoch, op_id] = len(world.runs) + 1
                self.op = Lease(job_id, epoch), op_id
            case agent_events.CacheResult(job_id, epoch, op_id, answer):
                self.kept[job_id, epoch, op_id] = answer
            case agent_events.LoadResult(job_id, epoch, op_id):
                self.handle(agent_events.ResultLoaded(job_id, epoch, op_id, self.kept.get((job_id, epoch, op_id))))
            case agent_events.EndSession(job_id, epoch, _, reason):
                lease = Lease(job_id, epoch)
                self.open.remove(lease)
                if reason == "closed":
                    world.closed.add(lease)
                if self.op is not None and self.op[0] == lease:
                    self.op = None
                self.handle(agent_events.SessionEnded(job_id, epoch))
            case agent_events.Notify() | agent_events.EvictResult():
                pass
            case _:
                raise AssertionError(f"unexpected command {command}")

    def _send(self, number: int, frame: Frame) -> None:
        wire = self.wire
        if wire is not None and wire.number == number and wire.up_at_runner:
            wire.to_gateway.append(encode(frame))


class GatewayEnd:
    """One gateway instance, whose database requests complete immediately."""

    def __init__(self, world: "World", name: str, seed: int) -> None:
        self.world, self.name = world, name
        self.core = Gateway(Rules(name), KEYS, Random(seed))
        self.wires: dict[int, Wire] = {}
        self.notifications: deque[Any] = deque()
        self.numbers = 0

    def handle(self, event: Any) -> None:
        for command in self.core.handle(event, self.world.now, WALL + self.world.now):
            self._execute(command)

    def _execute(self, command: Any) -> None:  # noqa: PLR0912  one case for each command
        world, store, now = self.world, self.world.store, self.world.now
        match command:
            case gateway_events.Send(connection, frame):
                wire = self.wires.get(connection)
                if wire is not None:
                    wire.to_runner.append(encode(frame))
            case gateway_events.Close(connection, code):
                wire = self.wires.pop(connection, None)
                if wire is not None:
                    assert code != 4409 or wire is not wire.runner.wire, "the newest connection wins"
                    wire.to_runner.append(int(code))
                    wire.up_at_gateway = False
                    self.handle(gateway_events.Lost(connection))
            case gateway_events.Authenticate(connection, hello):
                assert isinstance(hello.auth, messages.DeviceAuth)
                identity = world.runners[int(hello.auth.device_id)].identity
                world.hellos += 1
                order = world.hellos
                world.other(self).notifications.append(gateway_events.Elsewhere(identity.runner_id, order))
                self.handle(gateway_events.Verified(connection, identity, order))
            case gateway_events.Announce(runner_id, order):
                world.other(self).notifications.append(gateway_events.Elsewhere(runner_id, order))
            case gateway_events.CheckHeld(connection, identity, held):
                jobs = tuple(store.held(identity, held, self.name, now))
                self.handle(gateway_events.Kept(connection, jobs))
                for job in jobs:
                    world.other(self).notifications.append(gateway_events.RunnerReconnectedElsewhere(job.lease))
            case gateway_events.FindLeases(connection, runner_id, before):
                self.handle(gateway_events.LeasesFound(connection, store.accepted(runner_id, before)))
            case gateway_events.Claim(connection, identity, _, _, capabilities, slots, without):
                claimed = store.claim(identity, capabilities, slots, without=without, instance=self.name, now=now)
                self.handle(gateway_events.Claimed(connection, tuple(claimed)))
            case gateway_events.Renew(connection, leases):
                self.handle(gateway_events.Renewed(connection, tuple(store.renew(leases, now))))
            case gateway_events.StoreAccept(lease):
                self._fenced(lease, done=store.accept(lease, now))
            case gateway_events.Release(lease):
                store.release(lease)
            case gateway_events.Succeed(lease):
                if store.end(lease, "done", now):
                    assert lease in world.closed, "a job succeeds only if it was closed under its last epoch"
            case gateway_events.FailJob(lease):
                store.end(lease, "failed", now)
            case gateway_events.EndCancelled(lease):
                if store.end(lease, "cancelled", now):
                    assert world.cancelled >= {lease.job_id}, "the job was not cancelled"
            case gateway_events.Expire(lease):
                store.expire(lease, now)
            case gateway_events.AnswerOp(ask, op_id, result):
                session_id = world.op_requests.pop(ask)
                run = world.runs.get((store.sessions[session_id], int(session_id[-4:], 16), op_id))
                assert result == ({"run": run} if op_id.startswith("stat") else {}), "the result of the op's only run"
            case gateway_events.RefuseOp(ask):
                del world.op_requests[ask]
            case gateway_events.SeekOp(ask):
                world.seek(self, ask, command.op_id)
            case gateway_events.Seen() | gateway_events.NoteProgress():
                pass
            case _:
                raise AssertionError(f"unexpected command {command}")

    def _fenced(self, lease: Lease, *, done: bool) -> None:
        if not done:
            self.handle(gateway_events.LeaseLost(lease))

    def deliver_notification(self) -> bool:
        """Delivers the next notification from the other gateway, and returns whether there was one."""
        if not self.notifications:
            return False
        self.handle(self.notifications.popleft())
        return True


class World(RuleBasedStateMachine):
    """Each rule is one thing that can happen to the system."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0
        self.store = RunnerStore()
        self.runs: dict[tuple[str, int, str], int] = {}
        self.closed: set[Lease] = set()
        self.cancelled: set[str] = set()
        self.op_requests: dict[int, str] = {}
        self.wires: list[Wire] = []
        self._forwarded: set[int] = set()
        self._op_count = self._instances = self.hellos = 0

    @initialize(seed=st.integers(0, 2**32))
    def starts(self, seed: int) -> None:
        self.random = Random(seed)
        self.gateways = [self._gateway(), self._gateway()]
        self.runners = [RunnerEnd(self, str(number), self.random.getrandbits(32)) for number in range(2)]
        for one_shot in (False, True):
            self.creates(one_shot)
        self.settles(0, 1)

    @rule(first=which, second=which)
    def settles(self, first: int, second: int) -> None:
        """Connects every runner that is dialling, and delivers everything in flight."""
        for number, gateway in enumerate((first, second)):
            self.connects(number, gateway)
        self.all_arrives()

    def other(self, gateway: GatewayEnd) -> GatewayEnd:
        return next(each for each in self.gateways if each is not gateway)

    def _gateway(self) -> GatewayEnd:
        self._instances += 1
        return GatewayEnd(self, f"g{self._instances}", self.random.getrandbits(32))

    # Jobs and ops

    @precondition(lambda self: not any(row.state == "queued" for row in self.store.rows.values()))
    @rule(one_shot=st.booleans())
    def creates(self, one_shot: bool) -> None:
        job_id = f"0197c7a0-0000-7000-8000-0000{len(self.store.rows):04x}0000"
        row = Row(job_id, needs_of(Target.CLOUD_POOL, "a"), job_id, self.now, one_shot=one_shot, idle_s=10_000)
        self.store.rows[job_id] = row
        self._demand()

    def _demand(self) -> None:
        for row in [row for row in self.store.rows.values() if row.state == "queued"]:
            for gateway in self.gateways:
                gateway.handle(gateway_events.Demand(row.needs))

    @precondition(lambda self: self._running())
    @rule(at=which, repeats=st.booleans(), data=st.data(), ends=st.booleans())
    def requests_and_delivers_an_op(self, at: int, repeats: bool, data: st.DataObject, ends: bool) -> None:
        self.requests_an_op(at, repeats, "stat", data)
        self.all_arrives()
        if ends:
            for number in range(2):
                self.an_op_ends(number)

    def _running(self) -> list[Row]:
        return [row for row in self.store.rows.values() if row.state == "running"]

    @precondition(lambda self: self._running())
    @rule(at=which, repeats=st.booleans(), op=st.sampled_from(["stat", "stat", "stat", "close"]), data=st.data())
    def requests_an_op(self, at: int, repeats: bool, op: str, data: st.DataObject) -> None:
        if running := self._running():
            row = data.draw(st.sampled_from(running))
            assert row.session_id is not None
            self._op_count += 1
            done = [op_id for job_id, epoch, op_id in self.runs if (job_id, epoch) == (row.job_id, row.epoch)]
            op_id = done[-1] if repeats and done and op == "stat" else f"{op}-{self._op_count}"
            self.op_requests[self._op_count] = row.session_id
            self._request_op(self.gateways[at], self._op_count, row.session_id, op_id)

    def _request_op(self, gateway: GatewayEnd, ask: int, session_id: str, op_id: str) -> None:
        op = op_id.partition("-")[0]
        args = {"path": "a"} if op == "stat" else {}
        gateway.handle(gateway_events.OpRequested(ask, session_id, op_id, op, args, 60))

    def seek(self, gateway: GatewayEnd, ask: int, op_id: str) -> None:
        """Forwards an op once to the replica that the job's row names, as the internal API does."""
        session_id = self.op_requests[ask]
        owner = self.store.rows[self.store.sessions[session_id]].instance
        there = next((each for each in self.gateways if each.name == owner and each is not gateway), None)
        if there is None or ask in self._forwarded:
            del self.op_requests[ask]
            return
        self._forwarded.add(ask)
        self._request_op(there, ask, session_id, op_id)

    @rule(which=which)
    def an_op_ends(self, which: int) -> None:
        runner = self.runners[which]
        if runner.op is not None:
            (lease, op_id), runner.op = runner.op, None
            answer = Answer({"run": self.runs[lease.job_id, lease.epoch, op_id]})
            runner.handle(agent_events.OpEnded(lease.job_id, lease.epoch, op_id, answer))

    @precondition(lambda self: self._running())
    @rule(data=st.data())
    def cancels(self, data: st.DataObject) -> None:
        job_id = data.draw(st.sampled_from([row.job_id for row in self._running()]))
        self.cancelled.add(job_id)
        if self.store.cancel(job_id, self.now):
            for gateway in self.gateways:
                gateway.handle(gateway_events.CancelJob(job_id, "user"))

    # Connections

    @rule(runner=which, gateway=which)
    def connects(self, runner: int, gateway: int) -> None:
        end, replica = self.runners[runner], self.gateways[gateway]
        if end.dials is None:
            return
        number, end.dials = end.dials, None
        replica.numbers += 1
        wire = end.wire = Wire(end, replica, number, replica.numbers)
        replica.wires[wire.there] = wire
        self.wires.append(wire)
        replica.handle(gateway_events.Opened(wire.there, "gateway.invalid"))
        end.handle(agent_events.Connected(number))

    @rule(which=which)
    def a_dial_fails(self, which: int) -> None:
        end = self.runners[which]
        if end.dials is not None:
            number, end.dials = end.dials, None
            end.handle(agent_events.DialFailed(number, "refused"))

    @precondition(lambda self: self.wires)
    @rule(data=st.data(), here=st.booleans(), there=st.booleans())
    def breaks(self, data: st.DataObject, here: bool, there: bool) -> None:
        """Breaks a connection and drops its frames. A side that is not notified has to detect the silence."""
        self._break(data.draw(st.sampled_from(self.wires)), here=here, there=there)

    def _break(self, wire: Wire, *, here: bool, there: bool) -> None:
        wire.up = False
        wire.to_gateway.clear()
        wire.to_runner.clear()
        if here:
            self._drop_at_runner(wire, 1006)
        if there and wire.up_at_gateway:
            wire.up_at_gateway = False
            wire.gateway.wires.pop(wire.there, None)
            wire.gateway.handle(gateway_events.Lost(wire.there))

    def _drop_at_runner(self, wire: Wire, code: int) -> None:
        if wire.up_at_runner:
            wire.up_at_runner = False
            wire.runner.handle(agent_events.Dropped(wire.number, code, ""))

    @precondition(lambda self: self.wires)
    @rule(data=st.data(), frames=st.integers(1, 3), to_gateway=st.booleans())
    def frames_arrive(self, data: st.DataObject, frames: int, to_gateway: bool) -> None:
        wire = data.draw(st.sampled_from(self.wires))
        for _ in range(frames):
            self._arrives(wire, to_gateway=to_gateway)

    def _arrives(self, wire: Wire, *, to_gateway: bool) -> bool:
        if not wire.up:
            wire.to_gateway.clear()
            wire.to_runner.clear()
        if to_gateway and wire.to_gateway:
            sent = wire.to_gateway.popleft()
            if sent is None:
                self._break(wire, here=False, there=True)
            elif wire.up_at_gateway:
                frame = from_runner(sent)
                assert frame is not None
                wire.gateway.handle(gateway_events.Received(wire.there, frame))
            return True
        if not to_gateway and wire.to_runner:
            reply = wire.to_runner.popleft()
            if isinstance(reply, int):
                self._drop_at_runner(wire, reply)
            elif wire.up_at_runner:
                answer = from_gateway(reply)
                assert answer is not None
                wire.runner.handle(agent_events.Received(wire.number, answer))
            return True
        return False

    @rule()
    def all_arrives(self) -> None:
        for _ in range(1000):
            moved = [self._arrives(wire, to_gateway=way) for wire in self.wires for way in (True, False)]
            if not any([*moved, *(gateway.deliver_notification() for gateway in self.gateways)]):
                break
        else:
            raise AssertionError("the frames never stop")
        self.wires = [wire for wire in self.wires if wire.up and (wire.up_at_runner or wire.up_at_gateway)]
        connected = [runner_id for gateway in self.gateways for runner_id in gateway.core.registry.of_runner]
        assert len(connected) == len(set(connected)), "the newest connection of a runner is its only one"

    @rule(which=which, notifications=st.integers(1, 3))
    def notifications_arrive(self, which: int, notifications: int) -> None:
        for _ in range(notifications):
            self.gateways[which].deliver_notification()

    @rule(which=which)
    def notifications_are_lost(self, which: int) -> None:
        """The gateway's LISTEN connection breaks, loses its pending notifications, and reconnects."""
        self.gateways[which].notifications.clear()
        self.gateways[which].handle(gateway_events.Listening())

    @precondition(lambda self: self.wires)
    @rule(which=which)
    def a_gateway_dies(self, which: int) -> None:
        gone = self.gateways[which]
        for ask in list(gone.core._ops._requests):
            self.op_requests.pop(ask, None)
        for wire in list(gone.wires.values()):
            wire.up_at_gateway = False
            self._break(wire, here=True, there=False)
        self.gateways[which] = self._gateway()

    # Time

    @rule(seconds=st.sampled_from([0.5, 4.0, 12.0, 16.0, 40.0, 60.0]))
    def time_passes(self, seconds: float) -> None:
        self._pass(seconds, self.runners)

    @rule(which=which, seconds=st.sampled_from([5.0, 20.0, 44.0, 70.0]))
    def a_machine_sleeps(self, which: int, seconds: float) -> None:
        """Suspends a runner and its programs. It notices only that its timer fires late."""
        self._pass(seconds, [self.runners[1 - which]])
        self.runners[which].handle(agent_events.Tick())

    def _pass(self, seconds: float, awake: "list[RunnerEnd]") -> None:
        until = self.now + seconds
        ends: list[Any] = [*self.gateways, *awake]
        for _ in range(5000):
            due = [(at, number) for number, end in enumerate(ends) if (at := end.core.next_at()) is not None]
            at, number = min(due, default=(until + 1, 0))
            if at > until:
                self.now = until
                return
            self.now = max(self.now, at)
            tick = gateway_events.Tick() if isinstance(ends[number], GatewayEnd) else agent_events.Tick()
            ends[number].handle(tick)
        raise AssertionError("the timers never stop firing")

    @rule()
    def reaps(self) -> None:
        self.store.reap(self.now)
        self._demand()

    # Invariants

    @invariant()
    def at_most_one_runner_executes_a_job(self) -> None:
        busy = [runner.op[0].job_id for runner in getattr(self, "runners", ()) if runner.op is not None]
        assert len(busy) == len(set(busy)), "two runners work for one job"

    def teardown(self) -> None:
        """Without further faults, the runners reconnect, every op is answered, and every leased job is held."""
        if not hasattr(self, "runners"):
            return
        self.all_arrives()
        for _ in range(RECOVERY_S):
            for number, runner in enumerate(self.runners):
                if runner.dials is not None:
                    self.connects(number, 0)
                self.an_op_ends(number)
            self.all_arrives()
            self.reaps()
            self._pass(1.0, self.runners)
        assert all(runner.core.phase is Phase.OPEN for runner in self.runners)
        assert not self.op_requests, "no op request waits forever"
        held = {
            Lease(job_id, held.epoch) for runner in self.runners for job_id, held in runner.core._jobs.by_id.items()
        }
        rows = self.store.rows.values()
        assert {row.lease for row in rows if row.leased} == held
        assert not (held and len(held) < 2 and any(row.state == "queued" for row in rows)), "a slot is free"
        assert all(row.leased or row.state in (*ENDED, "queued") for row in rows)


World.TestCase.settings = settings(max_examples=120, stateful_step_count=60, deadline=None, derandomize=True)
TestWorld = World.TestCase
