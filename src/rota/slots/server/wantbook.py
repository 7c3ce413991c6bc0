"""The want book: the wait queue of one waitgroup, which decides who is granted the next free slot. Pure.

The grant rule is: highest priority first; within a priority, weighted round-robin across parties; within a party, first
in, first out. A *party* is a connection, or a tenant if slots are shared by tenant. A party moves to the back when its
turn is over, joins at the back with its first want, and leaves when it has no wants left.

A slot may be closed to some services (`take(closed)`). It then goes to the first want in this order that may use it,
and the wants before that one keep their positions. To make this fast, each party has one queue per service, and each
service has a heap of the parties that want it, ordered by their round-robin position (`stamp`). Stale heap entries are
skipped when they reach the top, and purged when they make up most of the heap.

With a *floor*, one grant in every `floor` goes to the priority that has waited longest, so that a busy high priority
cannot starve the others. `rota.slots.server.position` computes queue positions by the same rule.
"""

from bisect import insort
from collections import OrderedDict, deque
from collections.abc import Collection, Hashable, Iterator
from heapq import heappop, heappush, heapreplace
from typing import Final

WEIGHT_MAX: Final = 1000
"""A higher weight would let one party occupy the whole waitgroup for minutes before the next gets a turn."""
STALE_MIN: Final = 64
"""A heap or queue with fewer entries than this is not worth purging."""
_NONE: Final[frozenset[str]] = frozenset()


class Parked:
    """One want in the book. `owner` is an arbitrary value for the caller's use."""

    __slots__ = ("number", "owner", "party", "priority", "service", "turn")

    def __init__(self, party: Hashable, service: str, priority: int, owner: object = None) -> None:
        self.party = party
        self.service = service
        self.priority = priority
        self.owner = owner
        self.number = 0  # The arrival order.
        self.turn: Turn | None = None  # None while the want is not parked.


Queue = deque[Parked]


class Turn:
    """One party's round-robin position at one priority, and its wants there.

    A want that is removed from the middle of a queue stays as a tombstone (its `turn` is `None`) until it reaches
    either end. A queue therefore always holds at least one live want.
    """

    __slots__ = ("credit", "queues", "removed", "stamp")

    def __init__(self, stamp: int, credit: int) -> None:
        self.stamp = stamp  # Parties are served in the order of their stamps.
        self.credit = credit  # Grants left in this turn.
        self.queues: dict[str, Queue] = {}  # By service.
        self.removed = 0  # Tombstones in the queues.

    @property
    def count(self) -> int:
        """The number of live wants."""
        return sum(map(len, self.queues.values())) - self.removed

    def in_order(self) -> list[Parked]:
        """Returns the live wants in arrival order."""
        wants = [want for queue in self.queues.values() for want in queue if want.turn is not None]
        if len(self.queues) > 1:
            wants.sort(key=lambda want: want.number)
        return wants


Heap = list[tuple[int, Turn]]


class PriorityLevel:
    """The wants of one priority: its parties, and for each service a heap of the parties that want it."""

    __slots__ = ("heaps", "priority", "turns")

    def __init__(self, priority: int) -> None:
        self.priority = priority
        self.turns: dict[Hashable, Turn] = {}
        self.heaps: dict[str, Heap] = {}

    def head(self, closed: Collection[str]) -> tuple[str, Turn] | None:
        """Returns the service and party that are next for a slot closed to the given services, or `None`."""
        best: tuple[int, Turn] | None = None
        best_service = ""
        for service, heap in self.heaps.items():
            if closed and service in closed:
                continue
            while heap:
                entry = heap[0]
                stamp, turn = entry
                if turn.stamp == stamp and service in turn.queues:
                    if best is None or entry < best:
                        best_service, best = service, entry
                    elif stamp == best[0] and turn.queues[service][0].number < turn.queues[best_service][0].number:
                        best_service = service
                    break
                heappop(heap)
        return None if best is None else (best_service, best[1])


class WantBook:
    """The waiting wants of one waitgroup.

    Args:
        floor: One grant in this many goes to the priority that has waited longest; `None` makes priority strict.
    """

    def __init__(self, *, floor: int | None = None) -> None:
        assert floor is None or floor >= 2, "a floor of one grant in one would turn priority off"
        self.floor = floor
        self.since_floor = 0  # Grants made while a lower priority was waiting, since the last floor grant.
        self._levels: dict[int, PriorityLevel] = {}
        self._order: list[PriorityLevel] = []  # Lowest priority first.
        self._by_wait: OrderedDict[int, PriorityLevel] = OrderedDict()  # Longest without a grant first.
        self._weights: dict[Hashable, int] = {}
        self._last_number = 0
        self._last_stamp = 0
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Parked]:
        """Yields all wants, highest priority first. The order within a priority is arbitrary."""
        for level in self.levels:
            for turn in level.turns.values():
                yield from turn.in_order()

    @property
    def levels(self) -> list[PriorityLevel]:
        """The priority levels that have wants, highest first."""
        return self._order[::-1]

    @property
    def by_wait(self) -> list[PriorityLevel]:
        """The priority levels that have wants, starting with the one that has gone longest without a grant."""
        return list(self._by_wait.values())

    def waiting(self) -> dict[str, int]:
        """Counts the waiting wants by service."""
        counts: dict[str, int] = {}
        for level in self._order:
            for turn in level.turns.values():
                for service, queue in turn.queues.items():
                    live = sum(want.turn is not None for want in queue) if turn.removed else len(queue)
                    counts[service] = counts.get(service, 0) + live
        return counts

    def weight(self, party: Hashable) -> int:
        """Returns how many consecutive grants a party gets per turn."""
        return self._weights.get(party, 1)

    def set_weight(self, party: Hashable, weight: int) -> None:
        """Sets a party's weight (1 to 1,000), starting with its next turn. The default is 1."""
        assert 1 <= weight <= WEIGHT_MAX, weight
        if weight == 1:
            self._weights.pop(party, None)
        else:
            self._weights[party] = weight

    def park(self, want: Parked) -> None:
        """Appends a want to its party's queue."""
        assert want.turn is None, "the want is already parked"
        level = self._levels.get(want.priority) or self._new_level(want.priority)
        turn = level.turns.get(want.party)
        if turn is None:
            self._last_stamp += 1
            turn = level.turns[want.party] = Turn(self._last_stamp, self._weights.get(want.party, 1))
        queue = turn.queues.get(want.service)
        if queue is None:
            queue = turn.queues[want.service] = deque()
            self._push(level, turn, want.service)
        self._last_number = want.number = self._last_number + 1
        want.turn = turn
        queue.append(want)
        self._count += 1

    def remove(self, want: Parked) -> None:
        """Removes a want that was withdrawn or whose client disconnected. Other wants keep their positions."""
        turn, level = want.turn, self._levels[want.priority]
        assert turn is not None, "the want is not parked"
        want.turn = None
        self._count -= 1
        turn.removed += 1
        queue = turn.queues[want.service]
        while queue and queue[-1].turn is None:
            queue.pop()
            turn.removed -= 1
        while queue and queue[0].turn is None:
            queue.popleft()
            turn.removed -= 1
        if not queue:
            del turn.queues[want.service]
            if not turn.queues:
                self._leave(level, want.party)
        elif turn.removed > STALE_MIN and turn.removed > sum(map(len, turn.queues.values())) // 2:
            # Purge the tombstones once they make up half of the party's entries.
            turn.removed = 0
            turn.queues = {
                service: deque(want for want in queue if want.turn is not None)
                for service, queue in turn.queues.items()
            }

    def take(self, closed: Collection[str] = _NONE) -> Parked | None:
        """Grants the next slot.

        Args:
            closed: The services that may not use the slot.

        Returns:
            The want, which is removed from the book, or `None` if no want may use the slot.
        """
        if self.floor is not None:
            return self._take_with_floor(self.floor, closed)
        for level in reversed(self._order):
            head = level.head(closed)
            if head is not None:
                return self._grant(level, *head)
        return None

    def _take_with_floor(self, floor: int, closed: Collection[str]) -> Parked | None:
        by_floor = len(self._order) > 1 and self.since_floor >= floor - 1
        for level in self.by_wait if by_floor else self.levels:
            head = level.head(closed)
            if head is not None:
                self.since_floor = 0 if by_floor or len(self._order) == 1 else self.since_floor + 1
                self._by_wait.move_to_end(level.priority)
                return self._grant(level, *head)
        return None

    def _grant(self, level: PriorityLevel, service: str, turn: Turn) -> Parked:
        queues = turn.queues
        queue = queues[service]
        want = queue.popleft()
        want.turn = None
        self._count -= 1
        while queue and queue[0].turn is None:
            queue.popleft()
            turn.removed -= 1
        if not queue:
            del queues[service]
            if not queues:
                self._leave(level, want.party)
                return want
        if turn.credit > 1:
            turn.credit -= 1
            return want
        self._last_stamp = turn.stamp = self._last_stamp + 1
        if self._weights:
            turn.credit = self._weights.get(want.party, 1)
        if queue:
            heapreplace(level.heaps[service], (turn.stamp, turn))
        if len(queues) > 1 or not queue:
            for name in queues:
                if name != service:
                    self._push(level, turn, name)
        return want

    def _new_level(self, priority: int) -> PriorityLevel:
        level = self._levels[priority] = self._by_wait[priority] = PriorityLevel(priority)
        insort(self._order, level, key=lambda other: other.priority)
        return level

    def _push(self, level: PriorityLevel, turn: Turn, service: str) -> None:
        heap = level.heaps.get(service)
        if heap is None:
            heap = level.heaps[service] = []
        elif len(heap) > STALE_MIN and len(heap) > 2 * len(level.turns):
            entries = {stamp: (stamp, turn) for stamp, turn in heap if turn.stamp == stamp and service in turn.queues}
            heap[:] = sorted(entries.values(), key=lambda entry: entry[0])
        heappush(heap, (turn.stamp, turn))

    def _leave(self, level: PriorityLevel, party: Hashable) -> None:
        del level.turns[party]
        if not level.turns:
            del self._levels[level.priority], self._by_wait[level.priority]
            self._order.remove(level)
