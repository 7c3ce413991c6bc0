"""Runs the broker on the event loop: passes events to it and executes its commands in order.

Every client connects here, through a WebSocket or a route of the legacy protocol. Events are handled one at a time,
even when a command ends as soon as it starts, so nothing can happen between reserving a slot and offering it.
"""

import asyncio
from collections.abc import Callable
from itertools import count
from typing import Protocol

from rota.io.driver import Driver
from rota.io.logs.log import get_logger
from rota.slots import messages
from rota.slots.messages import ClientMessage, Receipt, ServerMessage, Work
from rota.slots.server.broker import Broker
from rota.slots.server.events import (
    Begin,
    Close,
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
from rota.slots.server.io.metrics import ExecServerMetrics
from rota.slots.server.policy import Rules
from rota.slots.server.stall import ProgressSample

log = get_logger("rota.execserver")


class Runner(Protocol):
    """Executes commands. `Commands` is the implementation."""

    def start(self, job_id: str, service: str, job: Work) -> None:
        """Starts a command. Its end is reported exactly once, even if the command is refused."""

    def cancel(self, job_id: str) -> None:
        """Stops a command. Its end is still reported."""

    async def stop(self, grace_s: float = 0.0) -> None:
        """Waits up to `grace_s` seconds for the running commands, then stops them."""


class Connection(Protocol):
    """The sending side of a client's connection. Its methods must not raise or block."""

    def deliver(self, message: ServerMessage) -> None:
        """Queues a message for the client."""

    def close(self, code: int, reason: str) -> None:
        """Closes the connection. The implementation then calls `BrokerDriver.leave`."""


class BrokerDriver(Driver[Event]):
    """Connects the broker to its clients, the running commands and the clock.

    Args:
        broker: The state machine.
        runner: A factory for the command runner. It receives two callbacks: for a command's end and for its progress.
        metrics: Counts grants and finished commands.
    """

    def __init__(
        self,
        broker: Broker,
        runner: Callable[[Callable[[str, Receipt], None], Callable[[str, ProgressSample], None]], Runner],
        metrics: ExecServerMetrics,
    ) -> None:
        super().__init__(asyncio.get_running_loop().time)
        self.broker = broker
        self.runner = runner(self._on_ended, self._on_progress)
        self._metrics = metrics
        self._numbers = count(1)
        self._connections: dict[int, Connection] = {}
        self._services: dict[str, str] = {}  # the service of each running command, by job id

    def join(self, connection: Connection, *, weight: int = 1, counts: bool = True) -> int:
        """Registers a new client and returns the number that identifies it in later calls."""
        number = next(self._numbers)
        self._connections[number] = connection
        self.post(Connected(number, weight, counts))
        return number

    def receive(self, client: int, message: ClientMessage) -> None:
        """Handles a message from a client."""
        self.post(MessageReceived(client, message))

    def receive_invalid(self, client: int, error: messages.Error) -> None:
        """Handles an invalid frame from a client."""
        self.post(Garbled(client, error))

    def leave(self, client: int) -> None:
        """Handles a client's disconnection. Idempotent."""
        if self._connections.pop(client, None) is not None:
            self.post(Dropped(client))

    def drain(self) -> None:
        """Stops granting slots. Idempotent."""
        self.post(Drain())

    def reload(self, rules: Rules) -> None:
        """Applies new services, waitgroups and grant policies. Running commands continue."""
        self.post(ConfigReloaded(rules))

    def stop(self) -> None:
        """Withdraws the open offers, stops the timer and closes all connections. Idempotent."""
        self.post(Stop())
        self._stop_timer()
        for connection in list(self._connections.values()):
            connection.close(1001, "the exec server ends")

    def _on_ended(self, job_id: str, receipt: Receipt) -> None:
        service = self._services.pop(job_id, None)
        if service is not None:
            self._metrics.ended(service, receipt)
        self.post(CommandEnded(job_id, receipt))

    def _on_progress(self, job_id: str, sample: ProgressSample) -> None:
        self.post(CommandProgressed(messages.Progress(job_id, sample.bytes_in, sample.bytes_out, sample.line)))

    def _handle(self, event: Event) -> None:
        for command in self.broker.handle(event, self._clock()):
            match command:
                case Send(client, message):
                    self._deliver(client, message)
                case Grant(client, message, service, waited_s):
                    self._metrics.record_grant(service, waited_s)
                    self._deliver(client, message)
                case Begin(job_id, service, work):
                    self._services[job_id] = service
                    self.runner.start(job_id, service, work)
                case Kill(job_id):
                    self.runner.cancel(job_id)
                case Close(client, code, reason):
                    log.warning("a client is shut out", client=client, reason=reason)
                    connection = self._connections.get(client)
                    if connection is not None:
                        connection.close(code, reason)
        if self.broker.due_by < self._timer_at:  # saves a call for almost every event
            self._set_timer(self.broker.due_by)

    def _deliver(self, client: int, message: ServerMessage) -> None:
        connection = self._connections.get(client)
        if connection is not None:
            connection.deliver(message)

    def _on_timer(self) -> None:
        if self._clock() < self._caught_up_at:  # the answer to an offer may be in a buffer
            self._set_timer(self._caught_up_at)
            return
        self.post(Tick())
        self.broker.next_at()  # recomputes `due_by`
        self._set_timer(self.broker.due_by)
