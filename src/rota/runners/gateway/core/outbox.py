"""Collects the commands that one event produces, and holds that event's time.

All components of the state machine share one `Outbox`, so commands are returned in the order in which they were
emitted. It also generates frame and op ids from the machine's random source.
"""

from dataclasses import dataclass, field
from random import Random
from typing import Final
from uuid import UUID

from rota.runners import messages
from rota.runners.frames import Frame
from rota.runners.gateway.core import events
from rota.runners.gateway.core.events import Command
from rota.runners.gateway.core.state import RunnerConnection

GRACE_S: Final = 10
"""How long a runner may take to stop a cancelled job."""


@dataclass(slots=True)
class Outbox:
    """The commands of the current event.

    Attributes:
        now: The event's time on a monotonic clock, in seconds.
        wall: The event's Unix time.
    """

    _random: Random
    now: float = 0.0
    wall: float = 0.0
    _commands: list[Command] = field(default_factory=list)

    def begin(self, now: float, wall: float) -> None:
        """Sets the time of the next event."""
        self.now, self.wall = now, wall

    def take(self) -> list[Command]:
        """Returns and clears the collected commands."""
        commands, self._commands = self._commands, []
        return commands

    def emit(self, command: Command) -> None:
        """Adds a command."""
        self._commands.append(command)

    def send(
        self,
        conn: RunnerConnection,
        message: messages.GatewayMessage,
        job_id: str | None = None,
        session_id: str | None = None,
    ) -> None:
        """Adds a command that sends a message to a runner."""
        self.emit(events.Send(conn.number, Frame(self.new_id(), message, job_id, session_id)))

    def cancel(self, conn: RunnerConnection, job_id: str, reason: str) -> None:
        """Tells a runner to stop this job."""
        self.send(conn, messages.Cancel(reason=reason, grace_sec=GRACE_S), job_id)

    def grace_ends_at(self) -> float:
        """Returns the end of the grace period for a job that is cancelled at this moment."""
        return self.now + GRACE_S

    def new_id(self) -> str:
        """Returns a random id for a frame or an op."""
        return str(UUID(int=self._random.getrandbits(128), version=4))
