"""Compares the `WantBook`, the exec server's queue of slot requests, with `heapq`.

The unit of work is adding one want to a long queue and taking one out. Both structures hold the same wants, all of one
priority, and both create the entries inside the timed loop. `heapq` has no fairness and cannot remove an entry from the
middle, so it is a lower bound for ordering by priority and arrival.
"""

import gc
import heapq
import time
from collections.abc import Callable
from typing import Final

from bench.machine import BackgroundLoad
from bench.report import Sample
from rota.slots.server.wantbook import Parked, WantBook

SIZES: Final = {"small": (1000, 10), "large": (100_000, 1000)}
"""The number of wants and the number of connections for each size."""
REPEATS: Final = 7
"""The fastest repetition counts, because interference can only slow down a loop of 50 ms."""


async def measure(load: BackgroundLoad, pairs: int, *, repeats: int) -> list[Sample]:
    """Measures both structures at both sizes, in add-and-take pairs per second and in microseconds per pair."""
    since = load.reading()
    best: dict[str, float] = {}
    for _ in range(repeats):
        for size, (wants, connections) in SIZES.items():
            for name, work in (("book", _book), ("heapq", _heap)):
                key = f"{name}.{size}"
                best[key] = min(best.get(key, float("inf")), _timed(work(wants, connections, pairs)) / pairs)
    others = load.share(since)
    samples = [Sample(key, 1 / seconds, others) for key, seconds in best.items()]
    return samples + [Sample(f"{key}_us", seconds * 1e6, others) for key, seconds in best.items()]


def _book(wants: int, connections: int, pairs: int) -> Callable[[], None]:
    book = WantBook()
    for number in range(wants):
        book.park(Parked(number % connections, "cut", 0))
    # Multiplying by a prime makes the order of arrival unrelated to the round-robin order.
    parties = [number * 7919 % connections for number in range(pairs)]

    def work() -> None:
        park, take = book.park, book.take
        for party in parties:
            park(Parked(party, "cut", 0))
            take()

    return work


def _heap(wants: int, connections: int, pairs: int) -> Callable[[], None]:
    heap = [(0, number, Parked(number % connections, "cut", 0)) for number in range(wants)]
    heapq.heapify(heap)
    parties = [number * 7919 % connections for number in range(pairs)]

    def work() -> None:
        push, pop, number = heapq.heappush, heapq.heappop, wants
        for party in parties:
            push(heap, (0, number, Parked(party, "cut", 0)))
            number += 1
            pop(heap)

    return work


def _timed(work: Callable[[], None]) -> float:
    gc.collect()
    gc.disable()
    try:
        start = time.perf_counter()
        work()
        return time.perf_counter() - start
    finally:
        gc.enable()
