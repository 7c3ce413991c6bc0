"""Builds the answers to QUERY: a call's POSITION and the server's OVERVIEW. Pure and read-only."""

from collections.abc import Iterator
from itertools import islice, repeat
from typing import Protocol

from rota.slots import messages
from rota.slots.runtimes import RunTimes
from rota.slots.server.policy import Rules
from rota.slots.server.position import ahead, eta, etas, replay
from rota.slots.server.state import Call, Group

Eta = tuple[float, float] | tuple[None, None]


class BrokerView(Protocol):
    """The part of `Broker` that is read here. The broker imports this module, so it cannot be imported in turn."""

    rules: Rules
    load: RunTimes
    draining: bool
    groups: dict[str, Group]

    @property
    def waiting(self) -> int:
        """The number of waiting wants in all waitgroups."""

    @property
    def in_use(self) -> int:
        """The number of slots that are offered or running a command."""

    def busy(self, group: Group) -> list[Call]:
        """Returns the calls that hold a slot of this waitgroup."""

    def hello(self) -> messages.Hello:
        """Returns a HELLO with the current state."""


def position(broker: BrokerView, call: Call, now: float) -> messages.Position:
    """Returns a call's queue position in its waitgroup, with an estimate of the remaining wait."""
    group = call.group
    slots = group.ledger.processes
    if call.state != "waiting":
        return messages.Position(call.job_id, 0, group.ledger.in_use, slots, 0.0, 0.0)
    before = ahead(group.book, call)
    times = _times(group, broker.busy(group), broker.load, now)
    low_s, high_s = (None, None) if times is None else eta(before, slots, *times)
    return messages.Position(call.job_id, before, group.ledger.in_use, slots, low_s, high_s)


def overview(broker: BrokerView, now: float) -> messages.Overview:
    """Returns a summary of the server. It lists the calls that hold a slot and the first wants in grant order."""
    rows: list[messages.JobView] = []
    groups = {}
    for name, group in broker.groups.items():
        busy = broker.busy(group)
        offered = sum(call.state == "offered" for call in busy)
        groups[name] = messages.WaitgroupView(
            group.ledger.processes, group.ledger.in_use - offered, offered, len(group.book), group.reserve.size
        )
        rows += [_row(call, now) for call in busy]
        times = _times(group, busy, broker.load, now) if group.book else None
        estimates: Iterator[Eta] = repeat((None, None)) if times is None else etas(group.ledger.processes, *times)
        waiting = islice(replay(group.book), messages.OVERVIEW_ROWS_MAX)
        rows += [
            _row(call, now, before, estimate)
            for (before, call), estimate in zip(enumerate(waiting), estimates, strict=False)
            if isinstance(call, Call)
        ]
    services = {}
    for service, waitgroup in broker.rules.services.items():
        known = broker.load.of(service)
        services[service] = messages.ServiceView(
            waitgroup, known.runs if known else 0, known.mean_s if known else None, broker.load.quick(service)
        )
    listed = rows[: messages.OVERVIEW_ROWS_MAX]
    hello = broker.hello()
    return messages.Overview(
        instance_id=hello.instance_id,
        clients=hello.clients,
        waitgroups=groups,
        services=services,
        jobs=listed,
        draining=broker.draining,
        truncated=broker.waiting + broker.in_use > len(listed),
        name=hello.name,
        missing=hello.missing,
    )


def _times(
    group: Group, busy: list[Call], load: RunTimes, now: float
) -> tuple[list[tuple[float, float, float]], float, float] | None:
    """Returns the inputs for an estimate: the running commands, and the low and high mean run time of the wants.

    Returns `None` if one of the services has never run.
    """
    running = []
    for call in busy:
        known = load.range_s(call.service)
        if known is None:
            return None
        running.append((now - call.since, *known))
    low_s = high_s = 0.0
    counts = group.book.waiting()
    for service, count in counts.items():
        known = load.range_s(service)
        if known is None:
            return None
        low_s += count * known[0]
        high_s += count * known[1]
    waiting = sum(counts.values()) or 1
    return running, low_s / waiting, high_s / waiting


def _row(call: Call, now: float, before: int | None = None, estimate: Eta = (None, None)) -> messages.JobView:
    low_s, high_s = estimate
    return messages.JobView(
        job_id=call.job_id,
        client=f"c{call.client.number}",
        service=call.service,
        state=call.state,
        priority=call.priority,
        tenant=call.tenant,
        ahead=before,
        for_s=max(0.0, now - call.since),
        eta_low_s=low_s,
        eta_high_s=high_s,
    )
