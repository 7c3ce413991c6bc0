"""Virtual time, and a database behind a network that loses, delays and duplicates messages.

This module knows nothing about workers. One seed gives one history: all choices come from one `Random`, and
simultaneous events run in the order in which they were scheduled.
"""

import heapq
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from operator import attrgetter
from random import Random
from typing import Any

from rota.errors import DatabaseAway
from rota.model.ids import JobId
from rota.queue.job import JobRow
from tests.reference.store import ReferenceStore

START = datetime(2026, 3, 1, tzinfo=UTC)

READ_ONLY = frozenset({"poll", "passes", "clock", "steps.load", "steps.dependencies"})
"""Statements that change nothing. They outnumber all others, so watchers are not called for them."""

Answer = Callable[[Any], None]
"""Receives the result of a call, or the `DatabaseAway` that ended it."""

Rows = Mapping[JobId, JobRow]
Watcher = Callable[[str, tuple[Any, ...], Any, Rows, Rows], None]
"""Called after each writing statement with its name, arguments and result, and all rows before and after it."""


@dataclass(frozen=True, slots=True)
class Network:
    """The quality of the network to the database. The probabilities apply to each call."""

    lost_request: float = 0.02
    lost_answer: float = 0.02
    repeated: float = 0.02
    """The probability that the request arrives a second time, up to `repeated_after_s` later."""
    repeated_after_s: float = 20.0
    slow: float = 0.08
    slow_s: float = 8.0
    fast_s: float = 0.02
    timeout_s: float = 15.0
    """After this long without a response, the caller gives up."""


RELIABLE = Network(lost_request=0, lost_answer=0, repeated=0, slow=0)


@dataclass(slots=True)
class World:
    """The clock, the scheduled events and the database.

    Attributes:
        random: The only source of randomness.
        network: The current quality of the network.
        now_s: The true time, in seconds since the start.
        outage_until_s: The database is unavailable until this time.
        before_statement: Called with the name and the arguments of every writing statement, before it is executed.
        watchers: Called for every writing statement that the database executes.
    """

    random: Random
    network: Network = field(default_factory=Network)
    now_s: float = 0.0
    outage_until_s: float = 0.0
    before_statement: list[Callable[[str, tuple[Any, ...]], None]] = field(default_factory=list)
    watchers: list[Watcher] = field(default_factory=list)
    database: ReferenceStore = field(init=False)
    _events: list[tuple[float, int, Callable[[], None]]] = field(default_factory=list)
    _scheduled: int = 0

    def __post_init__(self) -> None:
        self.database = ReferenceStore(clock=self.clock, random=self.random)

    def clock(self) -> datetime:
        """Returns the database's current time."""
        return START + timedelta(seconds=self.now_s)

    def rows(self) -> dict[JobId, JobRow]:
        """Returns all jobs."""
        return self.database.rows.ended | self.database.rows.open

    def row(self, job_id: JobId) -> JobRow | None:
        """Returns one job, or None if it does not exist."""
        return self.database.rows.open.get(job_id) or self.database.rows.ended.get(job_id)

    def after(self, delay_s: float, event: Callable[[], None]) -> None:
        """Schedules an event."""
        self._scheduled += 1
        heapq.heappush(self._events, (self.now_s + delay_s if delay_s > 0 else self.now_s, self._scheduled, event))

    def run(self, until_s: float, *, done: Callable[[], bool] = lambda: False) -> None:
        """Runs events until `until_s`, or until `done` returns true. `done` is called once per virtual second."""
        events, check_at_s = self._events, self.now_s
        while events and events[0][0] <= until_s:
            self.now_s, _, event = heapq.heappop(events)
            event()
            if self.now_s >= check_at_s:
                if done():
                    return
                check_at_s = self.now_s + 1.0
        self.now_s = until_s

    def statement(self, name: str, *args: Any, **options: Any) -> Any:
        """Executes one statement immediately, bypassing the network."""
        execute = attrgetter(name)(self.database)
        if name in READ_ONLY:
            return execute(*args, **options)
        for prepare in self.before_statement:
            prepare(name, args)
        before = self.rows()
        answer = execute(*args, **options)
        after = self.rows()
        for watch in self.watchers:
            watch(name, args, answer, before, after)
        return answer

    def call(self, name: str, *args: Any, answer: Answer, **options: Any) -> None:
        """Sends a statement over the network. `answer` is called exactly once, with the result or with an error.

        After an error, the statement may have been executed nevertheless.
        """
        waiting = [answer]

        def reply(result: Any) -> None:
            while waiting:
                waiting.pop()(result)

        def execute(*, first: bool) -> None:
            if self.now_s < self.outage_until_s:
                if first:
                    self.after(self._delay_s(), lambda: reply(DatabaseAway("The database is away")))
                return
            returned = self.statement(name, *args, **options)
            if first and self.random.random() >= self.network.lost_answer:
                self.after(self._delay_s(), lambda: reply(returned))

        if self.random.random() >= self.network.lost_request:
            self.after(self._delay_s(), lambda: execute(first=True))
        if self.random.random() < self.network.repeated:
            self.after(self.random.uniform(0, self.network.repeated_after_s), lambda: execute(first=False))
        self.after(self.network.timeout_s, lambda: reply(DatabaseAway("No answer came in time")))

    def _delay_s(self) -> float:
        slow = self.random.random() < self.network.slow
        return self.random.uniform(0, self.network.slow_s if slow else self.network.fast_s)
