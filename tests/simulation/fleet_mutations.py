"""Deliberate bugs in the broker and the client. Some simulated history must catch each of them."""

from collections.abc import Callable
from typing import Any, Final

from rota.slots.client.demand import Demand
from rota.slots.client.pool import Pool
from rota.slots.server.broker import Broker
from rota.slots.server.ledger import Ledger
from rota.slots.server.wantbook import WantBook
from tests.simulation.mutations import Mutation, Patch, around, method


def _before(owner: type, name: str, does: Callable[..., Any]) -> Patch:
    """Returns a patch that calls `does` before the method."""

    def change(original: Any, self: Any, *args: Any, **options: Any) -> Any:
        does(self, *args)
        return original(self, *args, **options)

    return around(owner, name, change)


def _without(kind: str) -> Callable[..., Any]:
    """Returns a wrapper that drops one type of command from the method's result."""

    def change(original: Any, self: Any, *args: Any, **options: Any) -> Any:
        return [command for command in original(self, *args, **options) if type(command).__name__ != kind]

    return change


def _without_message(*kinds: str) -> Callable[..., Any]:
    def change(original: Any, self: Any, *args: Any, **options: Any) -> Any:
        commands = original(self, *args, **options)
        return [command for command in commands if type(getattr(command, "message", None)).__name__ not in kinds]

    return change


def _newest_first(original: Any, book: WantBook, level: Any, service: str, turn: Any) -> Any:
    turn.queues[service].rotate(1)
    return original(book, level, service, turn)


def _lowest_first(original: Any, book: WantBook, *args: Any) -> Any:
    book._order.reverse()
    try:
        return original(book, *args)
    finally:
        book._order.sort(key=lambda level: level.priority)


def _keeps_offers(original: Any, broker: Broker, event: Any, now: float) -> None:
    client = broker.clients.get(event.client)
    if client is not None:
        for job_id, call in list(client.calls.items()):
            if call.state == "offered":
                del client.calls[job_id]
    original(broker, event, now)


def _no_grant_after(name: str) -> Patch:
    def change(original: Any, broker: Broker, *args: Any) -> Any:
        draining, broker.draining = broker.draining, True
        try:
            return original(broker, *args)
        finally:
            broker.draining = draining

    return around(Broker, name, change)


def _offers_twice(original: Any, broker: Broker, group: Any, now: float) -> None:
    original(broker, group, now)
    broker._commands += [command for command in broker._commands if type(command).__name__ == "Grant"]


def _counts_one_more(ledger: Ledger) -> int:
    return ledger.processes + 1 - ledger.in_use


def _never_parks_again(demand: Demand, event: Any) -> list[Any]:
    demand._connections[event.connection] = event
    demand._name_machines()
    return []


def _without_loss(original: Any, demand: Demand, connection: int) -> list[Any]:
    original(demand, connection)
    return []


def _ignores_backlog(original: Any, pool: Pool, _waiting_since: float | None, now: float) -> Any:
    return original(pool, None, now)


def _never_dials_again(pool: Pool, _now: float) -> None:
    pool._dial_at = None


def _hello_again(broker: Broker, _event: Any, now: float) -> None:
    broker._hello_at = now + 9


def _hello_never(broker: Broker, *_args: Any) -> None:
    """Does not send the new client count."""


def _never_releases(_ledger: Ledger, _service: str) -> None:
    """Does not release the slot."""


def _free(free: Any) -> Patch:
    return lambda monkeypatch: monkeypatch.setattr(Ledger, "free", property(free))


def _forgets_wants(broker: Broker, *_args: Any) -> None:
    for group in broker.groups.values():
        for want in list(group.book):
            group.book.remove(want)


def _counts_as_before(original: Any, broker: Broker, *args: Any) -> Any:
    before = {name: group.ledger.processes for name, group in broker.groups.items()}
    original(broker, *args)
    for name, processes in before.items():
        if name in broker.groups and broker.groups[name].ledger.processes < processes:
            broker.groups[name].ledger.in_use = min(
                broker.groups[name].ledger.in_use, broker.groups[name].ledger.processes
            )


# DECLINE and UNWANT are dropped together, because either one alone ends a surplus offer.
MUTATIONS: Final = (
    Mutation("slots", "the offers of a dropped connection stay reserved", around(Broker, "_dropped", _keeps_offers)),
    Mutation("slots", "no slot is released", method(Ledger, "give_back", _never_releases)),
    Mutation("slots", "one slot too many is granted", _free(_counts_one_more)),
    Mutation("grants", "no grant follows a disconnect", _no_grant_after("_dropped")),
    Mutation("grants", "no grant follows the end of a command", _no_grant_after("_ended")),
    Mutation("grants", "no grant follows a declined offer", _no_grant_after("_withdraw")),
    Mutation("grants", "each slot is offered twice", around(Broker, "_grant", _offers_twice)),
    Mutation("offers", "offers never time out", method(Broker, "next_at", lambda broker: broker._hello_at)),
    Mutation("disconnect", "commands of a dropped connection live on", around(Broker, "handle", _without("Kill"))),
    Mutation("order", "the newest want of a client goes first", around(WantBook, "_grant", _newest_first)),
    Mutation("order", "the lowest priority goes first", around(WantBook, "take", _lowest_first)),
    Mutation("reload", "waiting wants are forgotten", _before(Broker, "_config_reloaded", _forgets_wants)),
    Mutation("reload", "removed slots count as free", around(Broker, "_config_reloaded", _counts_as_before)),
    Mutation("hello", "HELLO is sent over and over", _before(Broker, "_tick", _hello_again)),
    Mutation("hello", "HELLO is not sent again", method(Broker, "_hello_later", _hello_never)),
    Mutation(
        "demand", "surplus offers are not answered", around(Demand, "handle", _without_message("Decline", "Unwant"))
    ),
    Mutation("demand", "wants are not parked again", method(Demand, "_announced", _never_parks_again)),
    Mutation("demand", "lost commands are not reported", around(Demand, "_dropped", _without_loss)),
    Mutation("pool", "a duplicate connection stays open", around(Pool, "handle", _without("Close"))),
    Mutation("pool", "a pool never grows", around(Pool, "_ticked", _ignores_backlog)),
    Mutation("pool", "a dropped connection is not dialled again", method(Pool, "_back_off", _never_dials_again)),
)
