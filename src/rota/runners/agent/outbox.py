"""Collects the commands that result from one event, and holds the current time and connection state.

All parts of the state machine write to the same `Outbox`, so commands are executed in the order in which they were
produced. The connection state is here because most messages may be sent only on an open connection.
"""

from dataclasses import dataclass, field
from enum import Enum
from random import Random
from uuid import UUID

from rota.runners import messages
from rota.runners.agent import events
from rota.runners.agent.events import Command
from rota.runners.frames import Frame


class Phase(Enum):
    """The state of the connection. `GREETING` waits for the welcome, and `OVER` means that the runner exits."""

    DOWN = "down"
    DIALLING = "dialling"
    GREETING = "greeting"
    OPEN = "open"
    LEAVING = "leaving"
    OVER = "over"


@dataclass(slots=True)
class Outbox:
    """The current connection, and the commands for the event that is being handled.

    Attributes:
        random: The source of jitter and message IDs.
        phase: The state of the connection.
        link: The number of the current connection, or of the last one while disconnected.
        now: The monotonic time of the event, in seconds.
        wall: This machine's Unix time of the event, in seconds.
    """

    random: Random
    phase: Phase = Phase.DOWN
    link: int = 0
    now: float = 0.0
    wall: float = 0.0
    _commands: list[Command] = field(default_factory=list)

    @property
    def is_open(self) -> bool:
        """Whether the gateway has welcomed this runner."""
        return self.phase is Phase.OPEN

    def emit(self, command: Command) -> None:
        """Appends a command."""
        self._commands.append(command)

    def take(self) -> list[Command]:
        """Returns the collected commands and clears the list."""
        commands, self._commands = self._commands, []
        return commands

    def send(self, message: messages.RunnerMessage, job_id: str | None = None, session_id: str | None = None) -> None:
        """Appends a command that sends a message to the gateway."""
        self.emit(events.Send(self.link, Frame(self.new_id(), message, job_id, session_id)))

    def new_id(self) -> str:
        """Returns a new frame ID."""
        return str(UUID(int=self.random.getrandbits(128), version=4))
