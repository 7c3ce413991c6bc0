"""The inputs (events) and outputs (commands) of the exec server's broker. Pure data.

Events come from sockets, processes and timers. `Broker.handle` takes one and returns commands, which the driver
executes in order.
"""

from msgspec import Struct

from rota.slots import messages
from rota.slots.messages import Receipt, ServerMessage, Work
from rota.slots.server.policy import Rules


class Connected(Struct, frozen=True):
    """Event: a client connected.

    Attributes:
        client: The client's number, which is never reused.
        weight: The scheduling weight that it requests.
        counts: Whether it counts as a client in HELLO. A legacy request does not, because it takes no claim share.
    """

    client: int
    weight: int = 1
    counts: bool = True


class MessageReceived(Struct, frozen=True):
    """Event: a client sent a valid message."""

    client: int
    message: messages.ClientMessage


class Garbled(Struct, frozen=True):
    """Event: a client sent an invalid frame."""

    client: int
    error: messages.Error


class Dropped(Struct, frozen=True):
    """Event: a client disconnected."""

    client: int


class CommandEnded(Struct, frozen=True):
    """Event: a command has ended and all of its processes are dead."""

    job_id: str
    receipt: Receipt


class CommandProgressed(Struct, frozen=True):
    """Event: a command made progress."""

    progress: messages.Progress


class Tick(Struct, frozen=True):
    """Event: the time returned by `Broker.next_at` has come."""


class Drain(Struct, frozen=True):
    """Event: stop granting slots, but let running commands finish."""


class Stop(Struct, frozen=True):
    """Event: the drain is over, and all connections are about to close."""


class ConfigReloaded(Struct, frozen=True):
    """Event: the configuration changed. Running commands continue even if their slot was removed."""

    rules: Rules


Event = (
    Connected
    | MessageReceived
    | Garbled
    | Dropped
    | CommandEnded
    | CommandProgressed
    | Tick
    | Drain
    | Stop
    | ConfigReloaded
)


class Send(Struct, frozen=True):
    """Command: send a message to a client."""

    client: int
    message: ServerMessage


class Grant(Struct, frozen=True):
    """Command: send an OFFER to a client, and record how long its want waited."""

    client: int
    message: messages.Offer
    service: str
    waited_s: float


class Begin(Struct, frozen=True):
    """Command: start a command. `CommandEnded` follows, even if it cannot start."""

    job_id: str
    service: str
    work: Work


class Kill(Struct, frozen=True):
    """Command: kill a command's processes because its client cancelled or disconnected. `CommandEnded` follows."""

    job_id: str


class Close(Struct, frozen=True):
    """Command: close a connection. `Dropped` follows."""

    client: int
    code: int
    reason: str


Command = Send | Grant | Begin | Kill | Close
