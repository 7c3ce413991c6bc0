"""`Demand` against model servers with messages in flight: no want runs twice at once or is lost, and no slot leaks."""

from collections import deque
from dataclasses import dataclass, field

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from rota.slots.client import demand, events
from rota.slots.client.demand import Demand
from rota.slots.messages import Cancel, Decline, ErrorCode, Query, Receipt, Unwant, Want
from tests.invariants import check_demand

SLOTS = 2


@dataclass
class Server:
    """A minimal exec server. Messages in both directions stay in flight until a rule delivers them."""

    book: dict[str, None] = field(default_factory=dict)
    offered: set[str] = field(default_factory=set)
    running: set[str] = field(default_factory=set)
    refused: set[str] = field(default_factory=set)
    inbox: deque[object] = field(default_factory=deque)
    outbox: deque[object] = field(default_factory=deque)
    hello_sent: bool = False

    def offer_slots(self) -> None:
        while self.book and len(self.offered) + len(self.running) < SLOTS:
            job_id = next(iter(self.book))
            del self.book[job_id]
            self.offered.add(job_id)
            self.outbox.append(("offer", job_id))

    def receive(self) -> None:
        match self.inbox.popleft():
            case Want(job_id):
                assert job_id not in self.running, f"{job_id} is wanted while it runs"
                if job_id in self.book or job_id in self.offered:
                    # The client accepted an offer that it had already withdrawn, was refused, and wants again.
                    assert job_id in self.refused, f"{job_id} is wanted twice without a reason"
                    self.outbox.append(("refuse", job_id, ErrorCode.DUPLICATE_WANT))
                else:
                    self.book[job_id] = None
            case Unwant(job_id) | Decline(job_id):  # As in the broker, either one ends a want or its offer.
                self.book.pop(job_id, None)
                self.offered.discard(job_id)
            case Cancel(job_id):
                self.book.pop(job_id, None)
                self.offered.discard(job_id)
                self.running.discard(job_id)
            case ("job", str(job_id)):
                if job_id in self.offered:
                    self.offered.remove(job_id)
                    self.running.add(job_id)
                else:
                    self.refused.add(job_id)
                    self.outbox.append(("refuse", job_id, ErrorCode.NO_OFFER))
            case Query():
                pass
            case other:
                raise AssertionError(other)
        self.offer_slots()


class Fleet(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.demand = Demand()
        self.now = 0.0
        self.servers: dict[int, Server] = {}
        self.numbers = 0
        self.jobs = 0
        self.open: set[str] = set()
        self.ends: dict[str, str] = {}
        self.searches: deque[str] = deque()

    def apply(self, event: events.Event) -> None:
        for command in self.demand.handle(event, self.now):
            match command:
                case events.Send(connection, message):
                    if connection in self.servers:
                        self.servers[connection].inbox.append(message)
                case events.Accept(connection, job_id):
                    self.servers[connection].inbox.append(("job", job_id))
                case events.Requeue():
                    pass
                case events.Search(job_id):
                    self.searches.append(job_id)
                case events.Settle(job_id) | events.Lose(job_id) | events.Refuse(job_id) | events.GiveUp(job_id):
                    assert job_id in self.open, "each want ends once"
                    self.open.remove(job_id)
                    self.ends[job_id] = type(command).__name__

    @rule()
    def connects(self) -> None:
        if len(self.servers) < 4:
            self.numbers += 1
            self.servers[self.numbers] = Server()

    def pick(self, number: int) -> int | None:
        return sorted(self.servers)[number % len(self.servers)] if self.servers else None

    @rule(number=st.integers(0, 3))
    def greets(self, number: int) -> None:
        if (at := self.pick(number)) is not None:
            self.servers[at].hello_sent = True
            self.apply(events.Announced(at, {0: None}, frozenset({"ocr"})))

    @rule(number=st.integers(0, 3))
    def drops(self, number: int) -> None:
        if (at := self.pick(number)) is not None:
            del self.servers[at]
            self.apply(events.Dropped(at))

    @rule(wait_s=st.one_of(st.none(), st.floats(0.0, 5.0)))
    def wants(self, wait_s: float | None) -> None:
        self.jobs += 1
        job_id = f"j{self.jobs}"
        self.open.add(job_id)
        self.apply(events.SlotRequested(Want(job_id, "ocr"), None if wait_s is None else self.now + wait_s))

    @rule(number=st.integers(0, 50))
    def withdraws(self, number: int) -> None:
        if self.open:
            job_id = sorted(self.open)[number % len(self.open)]
            self.open.remove(job_id)
            self.apply(events.Withdrawn(job_id))

    @rule(number=st.integers(0, 3))
    def server_receives(self, number: int) -> None:
        if (at := self.pick(number)) is not None and self.servers[at].inbox:
            self.servers[at].receive()

    @rule(number=st.integers(0, 3))
    def offer_expires(self, number: int) -> None:
        if (at := self.pick(number)) is not None and self.servers[at].offered:
            server = self.servers[at]
            job_id = sorted(server.offered)[0]
            server.offered.remove(job_id)
            server.outbox.append(("refuse", job_id, ErrorCode.OFFER_EXPIRED))
            server.offer_slots()

    @rule()
    def search_ends(self) -> None:
        if self.searches:
            self.apply(events.Searched(self.searches.popleft()))

    @rule(number=st.integers(0, 3), ending=st.sampled_from(["done", "refusal"]))
    def command_ends(self, number: int, ending: str = "done") -> None:
        if (at := self.pick(number)) is not None and self.servers[at].running:
            server = self.servers[at]
            job_id = sorted(server.running)[0]
            server.running.remove(job_id)
            server.outbox.append((ending, job_id))
            server.offer_slots()

    @rule(number=st.integers(0, 3))
    def client_receives(self, number: int) -> None:
        if (at := self.pick(number)) is not None and self.servers[at].outbox:
            self.deliver(at)

    def deliver(self, at: int) -> None:
        match self.servers[at].outbox.popleft():
            case ("offer", str(job_id)):
                self.apply(events.Offered(at, job_id))
            case ("done", str(job_id)):
                self.apply(events.CallEnded(at, job_id, Receipt(ended_by="exit", exit=0)))
            case ("refusal", str(job_id)):
                self.apply(events.CallEnded(at, job_id, Receipt(ended_by="refused"), may_move=True))
            case ("refuse", str(job_id), ErrorCode() as code):
                self.apply(events.Refused(at, job_id, code, ""))

    @rule(seconds=st.floats(0.0, 2.0))
    def time_passes(self, seconds: float) -> None:
        self.now += seconds
        self.apply(events.Ticked())

    @invariant()
    def invariants_hold(self) -> None:
        check_demand(self.demand)
        running_ids = [job_id for server in self.servers.values() for job_id in server.running & self.open]
        assert len(running_ids) == len(set(running_ids)), "a want runs in one place"

    def teardown(self) -> None:
        """Delivers all messages and ends all commands, then checks that no want is left and no slot is in use."""
        if not self.servers:
            self.connects()
        for number in range(4):
            self.greets(number)
        for _ in range(10_000):
            busy = [at for at, server in self.servers.items() if server.inbox or server.outbox or server.running]
            if not busy:
                break
            for at in busy:
                server = self.servers[at]
                while server.inbox:
                    server.receive()
                while server.outbox:
                    self.deliver(at)
                if server.running:
                    self.command_ends(sorted(self.servers).index(at))
        self.now += demand.RETURN_S
        while self.searches:
            self.search_ends()
        self.apply(events.Ticked())
        assert not self.open, f"lost: {self.open}"
        for server in self.servers.values():
            assert not server.offered and not server.running, "a slot leaked"


Fleet.TestCase.settings = settings(max_examples=60, stateful_step_count=60, deadline=None, derandomize=True)
TestFleet = Fleet.TestCase
