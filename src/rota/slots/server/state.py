"""The broker's records of calls, clients and waitgroups. Plain data, which the broker mutates in place."""

from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Literal

from rota.slots import messages
from rota.slots.runtimes import Reserve
from rota.slots.server.ledger import Ledger
from rota.slots.server.wantbook import Parked, WantBook

State = Literal["waiting", "offered", "running", "over"]


class Call(Parked):
    """One exec call, as the broker tracks it."""

    __slots__ = ("client", "group", "job_id", "parked_at", "since", "state", "tenant")

    def __init__(self, client: Client, want: messages.Want, group: Group, party: Hashable, now: float) -> None:
        super().__init__(party, want.service, want.priority)
        self.client = client
        self.job_id = want.job_id
        self.tenant = want.tenant
        self.group = group
        self.state: State = "waiting"
        self.parked_at = now
        self.since = now  # When it entered its current state.


@dataclass(eq=False, slots=True)
class Client:
    """One connection."""

    number: int
    counts: bool = True
    calls: dict[str, Call] = field(default_factory=dict)
    bad_frames: int = 0
    weight: int = 1  # As requested; the rules may cap it.
    last_hello: tuple[int, bool, int] = (0, False, 0)  # Clients, draining and configuration version.
    disconnected: bool = False


@dataclass(eq=False, slots=True)
class Group:
    """One waitgroup: its waiting wants and its slots in use.

    A waitgroup that a reload has removed has no slots, and is deleted when its last command ends.
    """

    name: str
    book: WantBook
    ledger: Ledger
    reserve: Reserve
