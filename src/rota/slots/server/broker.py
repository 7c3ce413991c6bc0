"""The exec server's state machine: events in, commands out. It is pure, with no sockets or processes.

An exec call is first waiting, then offered (a slot is reserved for it), then running. A slot belongs to exactly one
call, from the offer until the offer ends or the command's processes are reported dead.

A client exists only as long as its connection. On a disconnect, its wants and offers are dropped immediately and its
commands are killed; their slots are freed once the processes are dead. An idle broker sends nothing.
"""

from collections import deque
from collections.abc import Callable, Hashable, Mapping
from math import inf
from typing import Any, Final

from rota.slots import messages
from rota.slots.messages import EndedBy, ErrorCode, Receipt, ServerMessage
from rota.slots.runtimes import Reserve, RunTimes
from rota.slots.server import overview
from rota.slots.server.events import (
    Begin,
    Close,
    Command,
    CommandEnded,
    CommandProgressed,
    ConfigReloaded,
    Connected,
    Drain,
    Dropped,
    Event,
    Garbled,
    Grant,
    Kill,
    MessageReceived,
    Send,
    Stop,
    Tick,
)
from rota.slots.server.ledger import Ledger
from rota.slots.server.policy import Rules
from rota.slots.server.position import replay
from rota.slots.server.state import Call, Client, Group
from rota.slots.server.wantbook import WantBook

BAD_FRAMES_MAX: Final = 16
"""A connection is closed after this many invalid frames, because its client is broken or hostile."""
HELLO_EVERY_S: Final = 0.5
"""A HELLO that only updates the client count is delayed by this long, to batch changes. Otherwise a thousand clients
connecting at once would cause a million frames.
"""
POLICY_VIOLATION: Final = 1008  # The WebSocket close code.


class Broker:
    """The complete state of an exec server.

    Args:
        rules: The configuration.
        load: The run times measured before this start.
    """

    def __init__(self, rules: Rules, load: RunTimes | None = None) -> None:
        self.rules = rules
        self.load = load or RunTimes()
        self.draining = False
        self.name: str | None = None
        self.clients: dict[int, Client] = {}
        self.groups: dict[str, Group] = {}
        self._group_of: dict[str, Group] = {}
        self._config_version = 0  # Incremented when the services or waitgroups in HELLO change.
        self._configure()
        self._running: dict[str, Call] = {}
        self._offers: deque[tuple[float, Call]] = deque()  # In order of expiry.
        self._hello_at: float | None = None
        self.due_by = inf  # No `Tick` is needed before this time. It is read after every event, so it is cached.
        self._clients_count = 0
        self._commands: list[Command] = []
        self._handlers: Mapping[type, Callable[[Any, float], None]] = frozendict(
            {
                Connected: self._connected,
                MessageReceived: self._message_received,
                Garbled: self._garbled,
                Dropped: self._dropped,
                CommandEnded: self._ended,
                CommandProgressed: self._progressed,
                Tick: self._tick,
                Drain: self._drain,
                Stop: self._stop,
                ConfigReloaded: self._config_reloaded,
            }
        )
        self._message_handlers: Mapping[type, Callable[[Client, Any, float], None]] = frozendict(
            {
                messages.Want: self._want,
                messages.Unwant: self._unwant,
                messages.Job: self._job,
                messages.Decline: self._decline,
                messages.Cancel: self._cancel,
                messages.Query: self._query,
            }
        )

    def handle(self, event: Event, now: float) -> list[Command]:
        """Applies one event.

        Args:
            event: The event. Events must be passed in the order in which they happened.
            now: The monotonic time, in seconds. It must not decrease.

        Returns:
            The commands to execute, in order.
        """
        self._handlers[type(event)](event, now)
        commands, self._commands = self._commands, []
        return commands

    def next_at(self) -> float | None:
        """Returns when the next `Tick` is needed, or `None` if none is needed until another event."""
        self._forget_answered()
        times = [at for at in (self._hello_at, self._offers[0][0] if self._offers else None) if at is not None]
        self.due_by = min(times, default=inf)
        return None if self.due_by == inf else self.due_by

    @property
    def waiting(self) -> int:
        """The number of waiting wants in all waitgroups."""
        return sum(len(group.book) for group in self.groups.values())

    @property
    def in_use(self) -> int:
        """The number of slots that are offered or running a command."""
        return sum(group.ledger.in_use for group in self.groups.values())

    def busy(self, group: Group) -> list[Call]:
        """Returns the calls that hold a slot of this waitgroup."""
        running = [call for call in self._running.values() if call.group is group]
        return running + [call for _, call in self._offers if call.group is group and call.state == "offered"]

    def hello(self) -> messages.Hello:
        """Returns a HELLO with the current state."""
        return messages.Hello(
            instance_id=self.rules.instance_id,
            services=dict(self.rules.services),
            waitgroups=dict(self.rules.waitgroups),
            clients=self._clients_count,
            draining=self.draining,
            frame_bytes_max=self.rules.frame_bytes_max,
            name=self.name,
            missing=dict(self.rules.missing),
            signatures=dict(self.rules.signatures),
        )

    # Configuration

    def _configure(self) -> None:
        """Creates or updates the waitgroups from the rules. Slots in use are kept, but every want book is reset."""
        rules, removed = self.rules, self.groups.keys() - self.rules.waitgroups.keys()
        for name, processes in rules.waitgroups.items():
            services = frozenset(service for service, group in rules.services.items() if group == name)
            reserve = Reserve(services, processes, None if rules.fast_reserve else 0)
            group = self.groups.get(name)
            if group is None:
                group = self.groups[name] = Group(name, WantBook(), Ledger(processes), reserve)
            group.book, group.ledger.processes, group.reserve = WantBook(floor=rules.floor), processes, reserve
            for tenant, weight in rules.weights.items():
                group.book.set_weight(tenant, weight)
            for client in self.clients.values():
                self._set_weight(client, group)
        for name in sorted(removed):
            self.groups[name].book, self.groups[name].ledger.processes = WantBook(), 0
            self._forget_empty(self.groups[name])
        self._group_of = {service: self.groups[group] for service, group in rules.services.items()}

    def _config_reloaded(self, event: ConfigReloaded, now: float) -> None:
        """Applies new rules. Waiting wants are parked again in grant order, and offers and commands are unaffected."""
        waiting = [want for group in self.groups.values() for want in replay(group.book)]
        previous_hello, self.rules = self.hello(), event.rules
        self._configure()
        orphaned = []
        for call in waiting:
            assert isinstance(call, Call), "the broker parks only calls"
            group = self._group_of.get(call.service)
            if group is None:
                orphaned.append(call)
                continue
            call.turn, call.group, call.party = None, group, self._party(call.client, call.tenant)
            group.book.park(call)
        if self.hello() != previous_hello:
            self._config_version += 1
            self._hello_at = now
            self._tick(Tick(), now)  # Send HELLO before the errors, so that clients go straight to another server.
        for call in orphaned:
            del call.client.calls[call.job_id]
            call.state = "over"
            self._refuse_service(call.client, call.service, call.job_id)
        for group in list(self.groups.values()):
            self._grant(group, now)

    def _party(self, client: Client, tenant: str | None) -> Hashable:
        return tenant if tenant is not None and self.rules.fair_by == "tenant" else client.number

    def _set_weight(self, client: Client, group: Group) -> None:
        weight = min(client.weight, self.rules.weight_max)
        if weight > 1:
            group.book.set_weight(client.number, weight)

    def _forget_empty(self, group: Group) -> None:
        if not group.ledger.processes and not group.ledger.in_use:
            self.groups.pop(group.name, None)

    # Events

    def _connected(self, event: Connected, now: float) -> None:
        client = self.clients[event.client] = Client(event.client, event.counts, weight=event.weight)
        for group in self.groups.values():
            self._set_weight(client, group)
        self._clients_count += client.counts
        self._send_hello(client, self.hello())
        self._hello_later(client, now)

    def _message_received(self, event: MessageReceived, now: float) -> None:
        client = self.clients.get(event.client)
        if client is not None:
            self._message_handlers[type(event.message)](client, event.message, now)

    def _garbled(self, event: Garbled, now: float) -> None:
        client = self.clients.get(event.client)
        if client is None:
            return
        self._send(client, event.error)
        call = client.calls.get(event.error.job_id or "")
        if call is not None and call.state == "offered":
            # The invalid frame was most likely the JOB, and a retry would be invalid too. Free the slot without waiting
            # for the offer to expire.
            del client.calls[call.job_id]
            self._end_offer(call)
            self._grant(call.group, now)
        client.bad_frames += 1
        if client.bad_frames == BAD_FRAMES_MAX:
            self._commands.append(Close(client.number, POLICY_VIOLATION, f"{BAD_FRAMES_MAX} invalid frames"))

    def _dropped(self, event: Dropped, now: float) -> None:
        client = self.clients.pop(event.client, None)
        if client is None:
            return
        client.disconnected = True
        freed: dict[int, Group] = {}
        for call in client.calls.values():
            if call.state == "waiting":
                call.group.book.remove(call)
            elif call.state == "offered":
                self._end_offer(call)
                freed[id(call.group)] = call.group
            else:
                self._commands.append(Kill(call.job_id))
        client.calls.clear()
        for group in self.groups.values():
            group.book.set_weight(client.number, 1)
        for group in freed.values():
            self._grant(group, now)
        self._clients_count -= client.counts
        self._hello_later(client, now)

    def _ended(self, event: CommandEnded, now: float) -> None:
        call = self._running.pop(event.job_id, None)
        if call is None:
            return
        receipt = event.receipt
        self.load.observe(call.service, receipt.ended_by, receipt.duration_s)
        call.group.ledger.give_back(call.service)
        self._forget_empty(call.group)
        if not call.client.disconnected:
            del call.client.calls[call.job_id]
            self._send(call.client, messages.Done(call.job_id, receipt))
        self._grant(call.group, now)

    def _progressed(self, event: CommandProgressed, _now: float) -> None:
        call = self._running.get(event.progress.job_id)
        if call is not None and not call.client.disconnected:
            self._send(call.client, event.progress)

    def _tick(self, _event: Tick, now: float) -> None:
        if self._hello_at is not None and self._hello_at <= now:
            self._hello_at = None
            hello = self.hello()
            for client in self.clients.values():
                if client.last_hello != (hello.clients, hello.draining, self._config_version):
                    self._send_hello(client, hello)
        while self._offers and self._offers[0][0] <= now:
            _, call = self._offers.popleft()
            if call.state == "offered":
                reason = (
                    f"The offer was not answered within {self.rules.offer_timeout_s:g} s: the slot was released. "
                    "Send WANT again if it is still wanted."
                )
                self._expire_offer(call, reason)
                self._grant(call.group, now)

    def _drain(self, _event: Drain, now: float) -> None:
        if self.draining:
            return
        self.draining = True
        self._hello_at = now
        self._tick(Tick(), now)

    def _stop(self, _event: Stop, _now: float) -> None:
        """Withdraws the open offers. A client whose JOB crosses the close could not tell that nothing has started."""
        for _, call in self._offers:
            if call.state == "offered":
                self._expire_offer(call, "The exec server is stopping: nothing was started. Use another server.")

    # Client messages

    def _want(self, client: Client, want: messages.Want, now: float) -> None:
        job_id = want.job_id
        group = self._group_of.get(want.service)
        if group is None:
            self._refuse_service(client, want.service, job_id)
            return
        if job_id in client.calls:
            reason = f"This job id is {client.calls[job_id].state} already; each exec call has its own."
            self._refuse(client, ErrorCode.DUPLICATE_WANT, job_id, reason)
            return
        if len(client.calls) >= self.rules.wants_max:
            reason = f"This connection has {len(client.calls):,} calls here, which is the limit."
            self._refuse(client, ErrorCode.TOO_MANY_WANTS, job_id, reason)
            return
        if self.draining:
            self._refuse(client, ErrorCode.DRAINING, job_id, "This exec server is draining: it grants no more slots.")
            return
        call = client.calls[job_id] = Call(client, want, group, self._party(client, want.tenant), now)
        if not group.book and group.ledger.free and want.service not in self._closed(group):
            self._offer(call, now)  # No other want is waiting, so skip the want book.
            return
        group.book.park(call)
        self._grant(group, now)
        if call.state == "waiting":
            self._send(client, messages.Queued(job_id))

    def _unwant(self, client: Client, message: messages.Unwant, now: float) -> None:
        self._withdraw(client, message.job_id, now, "UNWANT")

    def _decline(self, client: Client, message: messages.Decline, now: float) -> None:
        self._withdraw(client, message.job_id, now, "DECLINE")

    def _withdraw(self, client: Client, job_id: str, now: float, message_type: str) -> None:
        call = client.calls.get(job_id)
        if call is None:
            return  # The message crossed with the offer's expiry.
        if call.state == "running":
            self._refuse(
                client,
                ErrorCode.RUNNING,
                job_id,
                f"{message_type} is too late: the command is running. Use CANCEL.",
            )
            return
        del client.calls[job_id]
        if call.state == "waiting":
            call.group.book.remove(call)
        else:
            self._end_offer(call)
            self._grant(call.group, now)

    def _cancel(self, client: Client, message: messages.Cancel, now: float) -> None:
        call = client.calls.get(message.job_id)
        if call is not None and call.state == "running":
            self._commands.append(Kill(call.job_id))
        else:
            self._withdraw(client, message.job_id, now, "CANCEL")

    def _job(self, client: Client, message: messages.Job, now: float) -> None:
        job_id = message.job_id
        call = client.calls.get(job_id)
        if call is None or call.state == "waiting":
            reason = "This job has no offer, or it expired: nothing was started. Send WANT, and JOB after OFFER."
            self._refuse(client, ErrorCode.NO_OFFER, job_id, reason)
        elif call.state == "running":
            self._refuse(client, ErrorCode.RUNNING, job_id, "This job is already running; it is not run twice.")
        elif job_id in self._running:
            self._end_offer(call)
            del client.calls[job_id]
            error = "This job is still running for another connection and cannot run twice at once. Try again later."
            self._send(client, messages.Done(job_id, Receipt(ended_by=EndedBy.REFUSED, error=error, retryable=True)))
            self._grant(call.group, now)
        else:
            call.state, call.since = "running", now
            self._running[job_id] = call
            self._commands.append(Begin(job_id, call.service, message.job))

    def _query(self, client: Client, message: messages.Query, now: float) -> None:
        if message.job_id is None:
            self._send(client, overview.overview(self, now))
            return
        call = client.calls.get(message.job_id)
        if call is None:
            self._refuse(client, ErrorCode.UNKNOWN_JOB, message.job_id, "There is no want with this job id.")
        else:
            self._send(client, overview.position(self, call, now))

    # Slots

    def _grant(self, group: Group, now: float) -> None:
        book, ledger = group.book, group.ledger
        while book and ledger.free and not self.draining:
            call = book.take(self._closed(group))
            if call is None:
                return
            assert isinstance(call, Call)
            self._offer(call, now)

    def _closed(self, group: Group) -> frozenset[str]:
        return self.load.closed(group.reserve, group.ledger.by_service)

    def _offer(self, call: Call, now: float) -> None:
        call.group.ledger.take(call.service)
        call.state, call.since = "offered", now
        ends_at = now + self.rules.offer_timeout_s
        self._forget_answered()
        self._offers.append((ends_at, call))
        self.due_by = min(self.due_by, ends_at)
        self._commands.append(
            Grant(call.client.number, messages.Offer(call.job_id), call.service, now - call.parked_at)
        )

    def _forget_answered(self) -> None:
        """Drops answered offers from the front. At 20,000 a second, keeping them until expiry would take 80 MB."""
        offers = self._offers
        while offers and offers[0][1].state != "offered":
            offers.popleft()

    def _expire_offer(self, call: Call, reason: str) -> None:
        self._end_offer(call)
        del call.client.calls[call.job_id]
        self._refuse(call.client, ErrorCode.OFFER_EXPIRED, call.job_id, reason)

    def _end_offer(self, call: Call) -> None:
        call.state = "over"  # The caller removes the call from its client.
        call.group.ledger.give_back(call.service)
        self._forget_empty(call.group)

    def _send(self, client: Client, message: ServerMessage) -> None:
        self._commands.append(Send(client.number, message))

    def _send_hello(self, client: Client, hello: messages.Hello) -> None:
        client.last_hello = (hello.clients, hello.draining, self._config_version)
        self._send(client, hello)

    def _refuse(self, client: Client, code: ErrorCode, job_id: str, message: str) -> None:
        self._send(client, messages.Error(code, message, job_id))

    def _refuse_service(self, client: Client, service: str, job_id: str) -> None:
        known = ", ".join(sorted(self.rules.services)[:20]) or "none"
        self._refuse(client, ErrorCode.UNKNOWN_SERVICE, job_id, f"There is no service {service} here, only: {known}.")

    def _hello_later(self, changed: Client, now: float) -> None:
        if changed.counts and self._hello_at is None and self.clients:
            self._hello_at = now + HELLO_EVERY_S
            self.due_by = min(self.due_by, self._hello_at)
