"""What must hold between any two calls of the in-memory store, and of an exec client's `Demand`."""

from rota.queue.job import ENDED, Scope, State
from rota.queue.memory.rows import MemoryRows
from rota.slots.client.demand import Demand


def check_rows(rows: MemoryRows) -> None:
    """Asserts what must hold between any two calls. State transitions are checked by `MemoryRows.write`."""
    assert not rows.open.keys() & rows.ended.keys(), "a job is open and ended"
    keys = [
        (row.dedupe_scope, row.dedupe_key)
        for row in rows.open.values()
        if row.dedupe_scope is Scope.OPEN or (row.dedupe_scope is Scope.QUEUED and row.state is State.QUEUED)
    ]
    assert len(keys) == len(set(keys)), f"a key is held twice: {keys}"
    for row in (*rows.open.values(), *rows.ended.values()):
        leased = row.state is State.LEASED
        assert (row.state in ENDED) == (row.id in rows.ended), f"{row.id} is {row.state} in the wrong table"
        assert (row.finished_at is not None) == (row.state in ENDED), f"{row.id}: finished_at and {row.state}"
        assert (row.lease_until is not None) == leased, f"{row.id}: lease_until and {row.state}"
        assert leased or row.cancel_asked_at is None, f"{row.id} is {row.state} and asked to stop"
        assert row.state is State.DONE or row.result is None, f"{row.id} is {row.state} with a result"
        assert 0 <= row.tries <= row.lease_epoch, f"{row.id}: {row.tries} tries, epoch {row.lease_epoch}"
        assert not leased or row.leased_by, f"{row.id} is leased to nobody"
        if row.dedupe_scope is Scope.FOREVER:
            assert rows.forever.get(row.dedupe_key or "") == row.id, f"{row.id} has another job's forever key"


def check_demand(demand: Demand) -> None:
    """Asserts that each want is parked only where it can get a slot."""
    for entry in demand._entries.values():
        assert entry.placed is None or not entry.parked, "a want that has a slot must not be parked"
        assert entry.parked <= set(demand._connections), "wants are parked only on open connections"
        for number in entry.parked:
            assert demand._connections[number].offers(entry.want.service), "the service must be offered"
