"""The want book against a naive model, its fairness, and the accuracy of queue positions."""

import copy
from collections import Counter
from itertools import islice

from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from rota.slots.server import position
from rota.slots.server.wantbook import Parked, WantBook

PARTIES = st.sampled_from(["ann", "bob", "cy", "dee"])
SERVICES = st.sampled_from(["cut", "mix", "print"])
PRIORITIES = st.integers(0, 2)
CLOSED = st.sets(SERVICES, max_size=2)


class Model:
    """The grant rule in its simplest form, with a list for everything."""

    def __init__(self, floor: int | None) -> None:
        self.floor = floor
        self.wants: list[Parked] = []
        self.levels: dict[int, list[list]] = {}  # By priority: [party, grants left in its turn], next first.
        self.waited: list[int] = []
        self.since_floor = 0
        self.weights: dict[str, int] = {}

    def park(self, want: Parked) -> None:
        self.wants.append(want)
        if want.priority not in self.levels:
            self.levels[want.priority] = []
            self.waited.append(want.priority)
        if want.party not in [party for party, _ in self.levels[want.priority]]:
            self.levels[want.priority].append([want.party, self.weights.get(want.party, 1)])

    def remove(self, want: Parked) -> None:
        self.wants.remove(want)
        if not [other for other in self.wants if (other.priority, other.party) == (want.priority, want.party)]:
            self.levels[want.priority] = [turn for turn in self.levels[want.priority] if turn[0] != want.party]
            if not self.levels[want.priority]:
                del self.levels[want.priority]
                self.waited.remove(want.priority)

    def take(self, closed: set[str]) -> Parked | None:
        by_floor = self.floor is not None and len(self.levels) > 1 and self.since_floor >= self.floor - 1
        for priority in list(self.waited) if by_floor else sorted(self.levels, reverse=True):
            level = self.levels[priority]
            for turn in level:
                mine = [w for w in self.wants if (w.priority, w.party) == (priority, turn[0])]
                open_to = [w for w in mine if w.service not in closed]
                if not open_to:
                    continue
                self.since_floor = 0 if by_floor or len(self.levels) == 1 else self.since_floor + 1
                self.waited.append(self.waited.pop(self.waited.index(priority)))
                turn[1] -= 1
                if turn[1] == 0:
                    level.append(level.pop(level.index(turn)))
                    turn[1] = self.weights.get(turn[0], 1)
                self.remove(open_to[0])
                return open_to[0]
        return None

    def order(self) -> list[Parked]:
        later = copy.copy(self)
        later.wants = list(self.wants)
        later.levels = {priority: [list(turn) for turn in level] for priority, level in self.levels.items()}
        later.waited = list(self.waited)
        granted = []
        while (want := later.take(set())) is not None:
            granted.append(want)
        return granted


class BookAgainstModel(RuleBasedStateMachine):
    """After any sequence of operations, the book and the model grant the same wants in the same order."""

    @initialize(floor=st.sampled_from([None, None, 2, 3]))
    def begin(self, floor: int | None) -> None:
        self.book, self.model = WantBook(floor=floor), Model(floor)

    @rule(party=PARTIES, service=SERVICES, priority=PRIORITIES, count=st.integers(1, 4))
    def park(self, party: str, service: str, priority: int, count: int) -> None:
        for _ in range(count):
            want = Parked(party, service, priority)
            self.book.park(want)
            self.model.park(want)

    @precondition(lambda self: self.model.wants)
    @rule(data=st.data())
    def remove(self, data: st.DataObject) -> None:
        want = data.draw(st.sampled_from(self.model.wants))
        self.book.remove(want)
        self.model.remove(want)

    @rule(party=PARTIES)
    def drop(self, party: str) -> None:
        for want in [want for want in self.model.wants if want.party == party]:
            self.book.remove(want)
            self.model.remove(want)

    @rule(party=PARTIES, weight=st.integers(1, 3))
    def set_weight(self, party: str, weight: int) -> None:
        # A weight applies from the next turn. Both implementations read it when a turn begins.
        self.book.set_weight(party, weight)
        self.model.weights[party] = weight

    @rule(closed=CLOSED, count=st.integers(1, 5))
    def take(self, closed: set[str], count: int) -> None:
        for _ in range(count):
            assert self.book.take(closed) is self.model.take(closed)

    @invariant()
    def both_hold_the_same_wants(self) -> None:
        if not hasattr(self, "book"):
            return
        assert len(self.book) == len(self.model.wants)
        assert set(self.book) == set(self.model.wants)
        assert self.book.waiting() == Counter(want.service for want in self.model.wants)

    @invariant()
    def positions_match_the_grant_order(self) -> None:
        if not hasattr(self, "book"):
            return
        order = self.model.order()
        assert list(position.replay(self.book)) == order
        for number, want in enumerate(order):
            assert position.ahead(self.book, want) == number


TestBookAgainstModel = BookAgainstModel.TestCase
TestBookAgainstModel.settings = settings(max_examples=100, stateful_step_count=40, deadline=None)


@settings(max_examples=60, deadline=None)
@given(
    steady=st.integers(2, 6),
    arrivals=st.lists(st.tuples(st.integers(0, 80), st.integers(6, 9), st.integers(1, 5)), max_size=12),
    grants=st.integers(10, 90),
)
def test_connections_that_always_have_wants_differ_by_at_most_one_grant(
    steady: int, arrivals: list[tuple[int, int, int]], grants: int
) -> None:
    """This holds in every time window, regardless of other parties joining and leaving."""
    book = WantBook()
    for party in range(steady):
        for _ in range(3 + party * 40):  # The number of parked wants must not matter.
            book.park(Parked(party, "cut", 0))
    sums: list[Counter[object]] = [Counter()]
    for number in range(grants):
        for at, party, count in arrivals:
            if at == number:
                for _ in range(count):
                    book.park(Parked(party, "cut", 0))
        granted = book.take()
        assert granted is not None
        sums.append(sums[-1] + Counter([granted.party]))
        if granted.party in range(steady):
            book.park(Parked(granted.party, "cut", 0))
    for end in range(len(sums)):
        for begin in range(end):
            got = [sums[end][party] - sums[begin][party] for party in range(steady)]
            assert max(got) - min(got) <= 1


@given(weights=st.lists(st.integers(1, 5), min_size=2, max_size=5), rounds=st.integers(1, 6))
def test_grants_are_proportional_to_weights(weights: list[int], rounds: int) -> None:
    book = WantBook()
    for party, weight in enumerate(weights):
        book.set_weight(party, weight)
        for _ in range(weight * rounds + 7):
            book.park(Parked(party, "cut", 0))
    granted = Counter(want.party for want in islice(iter(book.take, None), sum(weights) * rounds) if want)
    assert granted == {party: weight * rounds for party, weight in enumerate(weights)}


@given(floor=st.integers(2, 8), lower=st.lists(st.integers(0, 9), min_size=1, max_size=4, unique=True))
def test_a_floor_bounds_how_long_a_busy_priority_starves_another(floor: int, lower: list[int]) -> None:
    book = WantBook(floor=floor)
    for priority in (*lower, 10):
        for _ in range(3):
            book.park(Parked("ann", "cut", priority))
    waits = dict.fromkeys(lower, 0)
    for _ in range(floor * (len(lower) + 1) * 3):
        granted = book.take()
        assert granted is not None
        book.park(Parked("ann", "cut", granted.priority))
        for priority in waits:
            waits[priority] = 0 if priority == granted.priority else waits[priority] + 1
            assert waits[priority] <= floor * (len(lower) + 1)


def test_a_book_does_not_grow_with_use() -> None:
    book = WantBook()
    keep = [Parked(party, "cut", 0) for party in ("ann", "bob")]
    for want in keep:
        book.park(want)
    for number in range(3000):
        for service in ("cut", "mix"):
            transient = Parked(f"p{number % 5}", service, 0)
            book.park(transient)
            book.remove(transient)
    middle = [Parked("ann", "cut", 0) for _ in range(3000)]
    for want in middle:
        book.park(want)
    book.park(last := Parked("ann", "cut", 0))
    for want in middle:
        book.remove(want)
    (level,) = book.levels
    assert max(map(len, level.heaps.values())) < 200
    assert sum(len(queue) for turn in level.turns.values() for queue in turn.queues.values()) < 200
    assert list(position.replay(book)) == [*keep, last]
