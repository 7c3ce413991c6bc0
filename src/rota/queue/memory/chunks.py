"""Chunks in memory: which due jobs share a call.

This code is written for clarity, not speed. The SQL function `claim_chunks` is tested against it.
"""

from collections import Counter, deque
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from rota.model.ids import JobId
from rota.queue.job import JobRow
from rota.queue.limits import Chunking
from rota.queue.memory.limits import turn_order

EXPIRY_MARGIN_S: Final = 5.0
"""A job does not wait for others if its deadline is less than this long after the end of the wait."""


def ripe_chunks(
    due: Sequence[JobRow], chunking: Chunking, *, chunk_max: Mapping[JobId, int], at: datetime
) -> tuple[list[list[JobRow]], datetime | None]:
    """Divides jobs into chunks. Returns those that may start, and when the first of the others may.

    The jobs are given in queue order, and the chunks are in the order of their first jobs.
    """
    chunks: list[list[JobRow]] = []
    unfilled: dict[tuple[str | None, int | None], list[JobRow]] = {}
    for row in due:
        most = chunk_max.get(row.id)
        group = (row.tenant, most)
        if group not in unfilled:
            unfilled[group] = []
            chunks.append(unfilled[group])
        unfilled[group].append(row)
        if len(unfilled[group]) >= min(chunking.size, most or chunking.size):
            del unfilled[group]

    times = []
    for (_, most), rows in unfilled.items():
        if most is None and (ripens_at := _ripens_at(rows, chunking.wait_s)) is not None and ripens_at > at:
            chunks.remove(rows)
            times.append(ripens_at)
    return chunks, min(times, default=None)


def _ripens_at(rows: Sequence[JobRow], wait_s: float) -> datetime | None:
    """Returns until when a chunk that is not full waits, or None if a deadline forbids any wait."""
    until = min(row.run_after for row in rows) + timedelta(seconds=wait_s)
    is_safe_from = until + timedelta(seconds=EXPIRY_MARGIN_S)
    if any(row.expires_at is not None and row.expires_at < is_safe_from for row in rows):
        return None
    return until


def in_turns(
    chunks: Sequence[list[JobRow]], *, after: str | None, tenant_limit: int | None, live: Mapping[str, int]
) -> list[list[JobRow]]:
    """Orders chunks round-robin among their tenants, and leaves out those beyond the limit. See `by_turns`."""
    by_tenant: dict[str | None, deque[list[JobRow]]] = {}
    for chunk in chunks:
        by_tenant.setdefault(chunk[0].tenant, deque()).append(chunk)
    running = Counter(live)
    ordered = []
    line = deque(turn_order(by_tenant, after))
    while line:
        tenant = line.popleft()
        is_at_limit = tenant is not None and tenant_limit is not None and running[tenant] >= tenant_limit
        if by_tenant.get(tenant) and not is_at_limit:
            ordered.append(by_tenant[tenant].popleft())
            running[tenant or ""] += 1
            line.append(tenant)
    return ordered
