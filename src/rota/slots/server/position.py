"""Computes a want's queue position by replaying the grant rule, and estimates its wait. This module is pure.

`replay` applies the want book's rule without modifying the book. If priority is strict, `ahead` computes the same
position arithmetically. Both assume that no want arrives or leaves and that every slot is open to every service. The
fast reserve can let quick services go earlier.
"""

from collections.abc import Collection, Iterator
from heapq import heapify, heapreplace
from itertools import islice
from typing import Final

from rota.slots.server.wantbook import Parked, PriorityLevel, Turn, WantBook

STEPS_MAX: Final = 2000
"""How many grants an estimate simulates one by one. Beyond that, it extrapolates."""


def replay(book: WantBook) -> Iterator[Parked]:
    """Yields all wants in grant order. The book must not change during the iteration."""
    order = [_grant_order(level, book) for level in book.levels]
    upcoming = [next(grants) for grants in order]
    by_wait = [book.levels.index(level) for level in book.by_wait]
    since_floor = book.since_floor
    levels = list(range(len(order)))  # The levels that still have wants, highest priority first.
    while levels:
        by_floor = book.floor is not None and len(levels) > 1 and since_floor >= book.floor - 1
        chosen = by_wait[0] if by_floor else levels[0]
        since_floor = 0 if by_floor or len(levels) == 1 else since_floor + 1
        yield upcoming[chosen]
        by_wait.remove(chosen)
        following = next(order[chosen], None)
        if following is None:
            levels.remove(chosen)
        else:
            upcoming[chosen] = following
            by_wait.append(chosen)


def ahead(book: WantBook, want: Parked) -> int:
    """Returns how many wants will be granted a slot before this one."""
    assert want.turn is not None, "the want is not parked"
    if book.floor is not None:
        return next(number for number, other in enumerate(replay(book)) if other is want)
    before = 0
    for level in book.levels:
        if level.priority == want.priority:
            return before + _ahead_in_level(level, want, want.turn, book)
        before += sum(turn.count for turn in level.turns.values())
    raise AssertionError("a parked want must be in a level of its book")


def eta(
    before: int, slots: int, running: Collection[tuple[float, float, float]], low_s: float, high_s: float
) -> tuple[float, float]:
    """Estimates when the want behind `before` others is granted a slot. See `etas` for the other arguments.

    Returns:
        The low and high estimate, in seconds from now. The low one never exceeds the high one.
    """
    steps = min(before, STEPS_MAX)
    low, high = next(islice(etas(slots, running, low_s, high_s), steps, None))
    more = (before - steps) / slots
    return low + more * low_s, high + more * high_s


def etas(
    slots: int, running: Collection[tuple[float, float, float]], low_s: float, high_s: float
) -> Iterator[tuple[float, float]]:
    """Yields the low and high estimate, in seconds from now, for the first want, the second, and so on forever.

    Args:
        slots: The number of slots in the waitgroup, at least 1.
        running: For each slot in use: the elapsed time, and the low and high run time of its command.
        low_s: The low run time of the waiting commands.
        high_s: The high run time of the waiting commands.
    """
    lows = _starts(slots, [max(0.0, low - elapsed) for elapsed, low, _ in running], low_s)
    highs = _starts(slots, [max(0.0, high - elapsed) for elapsed, _, high in running], high_s)
    for low, high in zip(lows, highs, strict=False):
        yield low, max(low, high)


def _starts(slots: int, left_s: list[float], each_s: float) -> Iterator[float]:
    # If the waitgroup has shrunk, the first commands to end do not free a slot.
    free_at = [*sorted(left_s)[max(0, len(left_s) - slots) :], *[0.0] * (slots - len(left_s))]
    heapify(free_at)
    while True:
        yield free_at[0]
        heapreplace(free_at, free_at[0] + each_s)


def _grant_order(level: PriorityLevel, book: WantBook) -> Iterator[Parked]:
    entries = [(turn.stamp, turn.credit, party, iter(turn.in_order())) for party, turn in level.turns.items()]
    # Stamps are unique and every turn moves its party to the back, so each round keeps the same order.
    entries.sort(key=lambda entry: entry[0])
    turns = [(credit, book.weight(party), wants) for _, credit, party, wants in entries]
    while turns:
        following = []
        for credit, weight, wants in turns:
            granted = list(islice(wants, credit))
            yield from granted
            if len(granted) == credit:
                following.append((weight, weight, wants))
        turns = following


def _ahead_in_level(level: PriorityLevel, want: Parked, own: Turn, book: WantBook) -> int:
    index = sum(other.number < want.number for queue in own.queues.values() for other in queue if other.turn is own)
    weight = book.weight(want.party)
    # Turns of the want's own party that end before it is granted.
    rounds = 0 if index < own.credit else 1 + (index - own.credit) // weight
    before = index
    for party, turn in level.turns.items():
        if turn is own:
            continue
        turns = rounds + (turn.stamp < own.stamp)
        if turns:
            before += min(turn.count, turn.credit + (turns - 1) * book.weight(party))
    return before
