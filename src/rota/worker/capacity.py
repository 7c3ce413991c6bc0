"""Counts a worker's free slots, and decides how many jobs of each kind to claim."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from rota.queue.job import ClaimedJob, ClaimRequest
from rota.queue.kind import Kind
from rota.queue.pause import NOTHING_PAUSED, Paused

CLAIM_MAX: Final = 1000
"""Jobs in one claim. Larger batches gain nothing and hold row locks for longer."""


@dataclass(frozen=True, slots=True)
class Room:
    """Free slots of a kind; with a lowest priority where only urgent jobs may take them."""

    free: int
    lowest: int | None = None


@dataclass(slots=True)
class Slots:
    """How many jobs of each kind run here, and which kinds have room.

    Kinds that are bound by the CPU share `cpus` slots, whatever kinds they are. Where one of them has urgent jobs, a
    quarter of these is kept for them.
    """

    kinds: Mapping[str, Kind]
    cpus: int = 1
    running: dict[str, int] = field(default_factory=dict)
    open: bool = True
    """False once the worker takes no new work."""
    allowances: dict[str, Callable[[], int]] = field(default_factory=dict)
    """For kinds that need more than a slot: how many of their jobs may run here now. It may change at any time."""
    _calm: set[str] = field(default_factory=set)
    """Kinds of which no urgent job was due the last time that only those were asked for."""
    _asked: int = 0
    paused: Paused | None = NOTHING_PAUSED
    """What nobody may claim for now; None while that is not known."""

    def asks(self, among: Collection[str] | None = None) -> list[ClaimRequest]:
        """What to claim now: each kind with a free slot, in all about CLAIM_MAX jobs.

        Where the free slots are more than that, kinds with few get all of theirs and the others share the rest, so
        that a kind with a thousand slots never keeps another out.

        Args:
            among: kinds to ask for; None for all.
        """
        rooms = [(name, room) for name in self.kinds if (among is None or name in among) and (room := self._room(name))]
        rooms.sort(key=lambda entry: (entry[1].free, entry[0]))
        rooms = self._with_cpus(rooms)
        asks, left = [], CLAIM_MAX
        for number, (name, room) in enumerate(rooms):
            share = max(1, min(room.free, left // (len(rooms) - number)))
            kind = self.kinds[name]
            asks.append(ClaimRequest(name, share, kind.lease_s, kind.max_tries, lowest=room.lowest, limits=kind.limits))
            left = max(0, left - share)
        return asks

    def _with_cpus(self, rooms: list[tuple[str, Room]]) -> list[tuple[str, Room]]:
        """The same, but kinds that are bound by the CPU get no more than is left of it; who gets first, changes."""
        bound = [entry for entry in rooms if self.kinds[entry[0]].cpu_bound]
        if not bound:
            return rooms
        self._asked += 1
        first = self._asked % len(bound)
        left = self._cpus_left - (self.cpus_kept if bound[0][1].lowest is None else 0)
        shares: dict[str, int] = {}
        for number, (name, room) in enumerate(bound[first:] + bound[:first]):
            shares[name] = min(room.free, -(-left // (len(bound) - number)))
            left -= shares[name]
        given = [(name, Room(shares.get(name, room.free), room.lowest)) for name, room in rooms]
        return [(name, room) for name, room in given if room.free > 0]

    def free_kinds(self) -> list[str]:
        """The kinds with a free slot."""
        return [name for name in self.kinds if self._free(name) > 0]

    def answered(self, ask: ClaimRequest, count: int) -> None:
        """Notes how many jobs an ask brought."""
        if ask.lowest is not None and count < ask.free:
            self._calm.add(ask.kind)

    def heard(self, kinds: Iterable[str]) -> None:
        """Notes that jobs of these kinds may be due, urgent ones too."""
        self._calm.difference_update(kinds)

    def paused_kinds(self) -> list[str]:
        """The kinds of which nothing may be claimed for now."""
        return [name for name in self.kinds if self.paused is not None and self.paused.holds(name)]

    def _free(self, name: str) -> int:
        room = self._room(name)
        return 0 if room is None else room.free

    def _free_but_for_cpus(self, name: str) -> int:
        if not self.open or self.paused is None or self.paused.holds(name):
            return 0
        running = self.running.get(name, 0)
        free = self.kinds[name].limit - running
        if free > 0 and name in self.allowances:
            free = min(free, self.allowances[name]() - running)
        return free

    def _room(self, name: str) -> Room | None:
        kind, free = self.kinds[name], self._free_but_for_cpus(name)
        if not kind.cpu_bound:
            return Room(free) if free > 0 else None
        general = min(free, self._cpus_left - self.cpus_kept)
        if general > 0:
            return Room(general)
        urgent = min(free, self._cpus_left)
        if urgent <= 0 or kind.urgent_priority is None or name in self._calm:
            return None
        return Room(urgent, kind.urgent_priority)

    @property
    def _cpus_left(self) -> int:
        return self.cpus - sum(self.running.get(name, 0) for name, kind in self.kinds.items() if kind.cpu_bound)

    @property
    def cpus_kept(self) -> int:
        """Slots for the CPU that only urgent jobs may take."""
        urgent = any(kind.cpu_bound and kind.urgent_priority is not None for kind in self.kinds.values())
        return max(1, self.cpus // 4) if urgent and self.cpus > 1 else 0

    def roomy(self, kind: str) -> bool:
        """Whether at least half of a whole claim of this kind has room: smaller claims cost more for each job."""
        settings = self.kinds[kind]
        free = self._free(kind) if settings.cpu_bound else self._free_but_for_cpus(kind)
        return 2 * free >= min(settings.limit, CLAIM_MAX)

    def took(self, claimed: Iterable[ClaimedJob]) -> None:
        """Notes jobs that start."""
        for kind, count in Counter([job.kind for job in claimed]).items():
            self.running[kind] = self.running.get(kind, 0) + count

    def left(self, kind: str, count: int = 1) -> None:
        """Notes that so many jobs of this kind have ended or were given back."""
        assert self.running.get(kind, 0) >= count, f"a slot of {kind} is freed that was not taken"
        self.running[kind] -= count

    @property
    def count(self) -> int:
        """Jobs that run now."""
        return sum(self.running.values())
