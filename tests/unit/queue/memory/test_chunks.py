"""The division of jobs into chunks. tests/conformance/test_chunk_claims.py compares it with the SQL."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

from rota.queue.limits import Chunking
from rota.queue.memory.chunks import in_turns, ripe_chunks

NOW = datetime(2030, 1, 1, tzinfo=UTC)


def rows(tenants):
    return [SimpleNamespace(id=n, tenant=tenant, run_after=NOW, expires_at=None) for n, tenant in enumerate(tenants)]


def ids(chunks):
    return [[row.id for row in chunk] for chunk in chunks]


def test_only_the_remainder_of_a_tenant_waits():
    chunks, ripens_at = ripe_chunks(rows("abaab"), Chunking(2, 7), chunk_max={}, at=NOW)
    assert (ids(chunks), ripens_at) == ([[0, 2], [1, 4]], NOW + timedelta(seconds=7))


def test_chunk_max_never_exceeds_the_size():
    chunks, ripens_at = ripe_chunks(rows("aaa"), Chunking(2, 7), chunk_max=dict.fromkeys(range(3), 5), at=NOW)
    assert (ids(chunks), ripens_at) == ([[0, 1], [2]], None)


def test_tenants_take_turns_up_to_their_limit():
    chunks = [[row] for row in rows("aaabbb")]
    assert ids(in_turns(chunks, after="a", tenant_limit=2, live={"a": 1})) == [[3], [0], [4]]
