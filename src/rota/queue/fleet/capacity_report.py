"""A worker's capacity report: its concurrency, CPU slots and exec-server slots, which can hold jobs back.

Each worker stores the report in its row of the table `servers`, so that other processes can read it (`rota jobs why`).
A job's position in the queue needs both sources: the reports cover the calls of claimed jobs that wait at exec servers,
and the database has the unclaimed jobs.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

import msgspec

from rota.interfaces.commands import ExecCapacity, QueuedCall, QueuePosition


@dataclass(frozen=True, slots=True)
class ServerFacts:
    """A worker's current capacity report.

    Attributes:
        cpus: The number of slots that its CPU-bound kinds share.
        cpus_kept: How many of those are reserved for urgent jobs.
        cpu_kinds: The CPU-bound kinds, each with the lowest priority that counts as urgent, or None if none does.
        exec: Its capacity at exec servers, or None if none of its kinds uses them.
        concurrency: The most jobs of `concurrency_kinds` that it runs at once, or 0 if only each kind's limit applies.
        concurrency_kinds: The kinds that share those places.
        concurrency_lent: How many of their running jobs have freed their place while they wait for another job.
        guest_kinds: The kinds that it runs only for the jobs that name one of its queues.
        connections: How many database connections it can need, or 0 behind a pooler.
        exec_machines: The names of the exec servers that it is connected to.
    """

    cpus: int = 0
    cpus_kept: int = 0
    cpu_kinds: Mapping[str, int | None] = field(default_factory=dict)
    exec: ExecCapacity | None = None
    concurrency: int = 0
    concurrency_kinds: tuple[str, ...] = ()
    concurrency_lent: int = 0
    guest_kinds: tuple[str, ...] = ()
    connections: int = 0
    exec_machines: tuple[str, ...] = ()

    def concurrency_used(self, running: Mapping[str, int]) -> int:
        """Returns how much of the worker's concurrency these running jobs use."""
        return max(0, sum(self.sharing(running).values()) - self.concurrency_lent)

    def sharing(self, counts: Mapping[str, int]) -> dict[str, int]:
        """Selects the entries of the kinds that share the worker's concurrency."""
        return {kind: counts[kind] for kind in self.concurrency_kinds if self.concurrency and kind in counts}

    def capacity(self, limits: Mapping[str, int]) -> int:
        """Returns how many jobs of these kinds the worker can run at once, given the limit of each."""
        shared = self.sharing(limits)
        apart = {kind: limit for kind, limit in limits.items() if kind not in shared}
        by_concurrency = min(self.concurrency, self._within_cpus(shared)) + self._within_cpus(apart)
        return min(by_concurrency, self._within_cpus(limits))

    def reachable(self, limits: Mapping[str, int]) -> dict[str, int]:
        """Returns the limit of each kind, lowered to the worker's concurrency where that applies."""
        return {**limits, **{kind: min(limit, self.concurrency) for kind, limit in self.sharing(limits).items()}}

    def _within_cpus(self, limits: Mapping[str, int]) -> int:
        cpu_bound = sum(limits.get(kind, 0) for kind in self.cpu_kinds)
        return sum(limits.values()) - max(0, cpu_bound - self.cpus)


NO_FACTS: Final = ServerFacts()
FEWER_CONNECTIONS: Final = (
    "Each job in a thread or child process may open one. Set --concurrency, raise the server's limit, or use a pooler."
)
UNCLAIMED_MAX: Final = 100_000
"""Counting the jobs ahead of another stops at this number. A more exact figure would be of no use."""


def encode_facts(facts: ServerFacts) -> str:
    """Returns the report as JSON text for the database. Equal reports give equal text."""
    return msgspec.json.encode(facts).decode()


def decode_facts(text: str) -> ServerFacts:
    """Parses a stored report. Returns an empty one if another version of Rota wrote an incompatible format."""
    try:
        return msgspec.json.decode(text, type=ServerFacts)
    except msgspec.DecodeError:
        return ServerFacts()


def convert_facts(value: object) -> ServerFacts:
    """Like `decode_facts`, for a value that is already parsed from JSON."""
    try:
        return msgspec.convert(value, ServerFacts)
    except msgspec.ValidationError:
        return ServerFacts()


def change_key(facts: ServerFacts, running: Mapping[str, int] | None = None) -> object:
    """Returns the parts of a report whose change warrants an early update. Times are left out: they always change."""
    concurrency = 0 < facts.concurrency <= facts.concurrency_used(running or {}), facts.concurrency_lent
    if facts.exec is None:
        return concurrency, facts.exec_machines
    calls = [(call.name, call.runs, call.place and (call.place.ahead, call.place.running)) for call in facts.exec.calls]
    servers = facts.exec.connected, dict(facts.exec.kinds), calls, facts.exec.parked, list(facts.exec.times)
    return servers, concurrency, facts.exec_machines


def competing_kinds(kind: str, reports: Iterable[ServerFacts]) -> list[str]:
    """Returns the kinds that compete for the slots which `kind` needs, including itself. Empty if it needs none."""
    capacities = [facts.exec for facts in reports if facts.exec is not None]
    pool = {service for capacity in capacities if kind in capacity.kinds for service in capacity.kinds[kind].pool}
    kinds = {name: one.services for capacity in capacities for name, one in capacity.kinds.items()}
    return sorted(name for name, services in kinds.items() if pool.intersection(services))


def count_unclaimed(services: Iterable[str], due: Mapping[str, int], reports: Iterable[ServerFacts]) -> int:
    """Returns the number of due, unclaimed jobs that need one of these services.

    Args:
        services: For example, all services of one waitgroup.
        due: The number of due jobs of each kind.
        reports: The capacity reports of all workers.
    """
    wanted = set(services)
    capacities = [facts.exec for facts in reports if facts.exec is not None]
    kinds = {
        name for capacity in capacities for name, one in capacity.kinds.items() if wanted.intersection(one.services)
    }
    return sum(due.get(kind, 0) for kind in kinds)


def kinds_of(service: str, capacity: ExecCapacity) -> list[str]:
    """Returns the kinds that compete for the slots which `service` uses, according to one worker."""
    pool = {service}.union(*(one.pool for one in capacity.kinds.values() if service in one.pool))
    return sorted(name for name, one in capacity.kinds.items() if pool.intersection(one.services))


def kinds_using_service(service: str, reports: Iterable[ServerFacts]) -> list[str]:
    """Like `kinds_of`, according to all workers."""
    capacities = [facts.exec for facts in reports if facts.exec is not None]
    return sorted({kind for capacity in capacities for kind in kinds_of(service, capacity)})


def calls_of(job_id: str, facts: ServerFacts | None, *, unclaimed: int) -> list[QueuedCall]:
    """Returns a job's calls from its worker's report, with `unclaimed` added to the position of each waiting one."""
    if facts is None or facts.exec is None:
        return []
    return [
        replace(call, place=None if call.place is None else call.place.behind(unclaimed))
        for call in facts.exec.calls
        if call.name == job_id
    ]


def position_of_queued(
    kind: str, priority: int, reports: Iterable[ServerFacts], *, unclaimed: Mapping[str, int]
) -> QueuePosition:
    """Estimates the position and waiting time of a job that no worker has claimed.

    The job is behind the unclaimed jobs ahead of it, and behind all waiting calls of the same or a higher priority. The
    estimate assumes that each call takes as long as its service has taken so far, and that a job calls each service of
    its kind once.

    Args:
        kind: The job's kind.
        priority: The job's priority.
        reports: The capacity reports of all workers.
        unclaimed: The number of jobs ahead of it, by kind.
    """
    capacities = [facts.exec for facts in reports if facts.exec is not None]
    shares = [capacity.kinds[kind] for capacity in capacities if kind in capacity.kinds]
    pool = {service for share in shares for service in share.pool}
    parked: Counter[str] = Counter()
    for capacity in capacities:
        for service, call_priority, count in capacity.parked:
            if service in pool and call_priority >= priority:
                parked[service] += count
    needed = {name: one.services for capacity in capacities for name, one in capacity.kinds.items()}
    wants = Counter(parked)
    for name, count in unclaimed.items():
        for service in needed.get(name, ()):
            wants[service] += count
    busy = {call.service for capacity in capacities for call in capacity.calls if call.runs and call.service in pool}
    slots = max((share.slots for share in shares), default=0)
    low_s, high_s = _eta_s(wants, busy, slots, _times(capacities))
    before = sum(unclaimed.values())
    return QueuePosition(parked.total() + before, 0, low_s, high_s, before)


def _times(capacities: Iterable[ExecCapacity]) -> dict[str, tuple[float, float]]:
    """Returns the range of run times of each service, wide enough to cover what every worker has observed."""
    found: dict[str, tuple[float, float]] = {}
    for capacity in capacities:
        for service, (low_s, high_s) in capacity.times.items():
            known_low_s, known_high_s = found.get(service, (low_s, high_s))
            found[service] = min(low_s, known_low_s), max(high_s, known_high_s)
    return found


def _eta_s(
    wants: Mapping[str, int], busy: Collection[str], slots: int, times: Mapping[str, tuple[float, float]]
) -> tuple[float, float] | tuple[None, None]:
    """Returns the range of time until all `wants` have had a slot. Running calls may end at once or have just begun."""
    if not slots or any(service not in times for service in (*wants, *busy)):
        return None, None
    low_s, high_s = (sum(count * times[service][bound] for service, count in wants.items()) / slots for bound in (0, 1))
    return low_s, high_s + max((times[service][1] for service in busy), default=0.0)
