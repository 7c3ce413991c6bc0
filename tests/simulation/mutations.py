"""Deliberate bugs. Each must be caught by some history, which shows that the checks can detect it.

A mutation replaces one method of the production code for the duration of a test, and names the invariant that it
breaks.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, Final

import pytest

from rota.model.lease import HeldLease, Lease, LeaseTable, Loss, Renewal
from rota.queue.job import JobRow, State
from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.rows import MemoryRows
from tests.reference.leases import ReferenceLeases
from tests.simulation.server import Server

Patch = Callable[[pytest.MonkeyPatch], None]


@dataclass(frozen=True, slots=True)
class Mutation:
    """A deliberate bug."""

    invariant: str
    name: str
    patch: Patch


def method(owner: type, name: str, replacement: Callable[..., Any]) -> Patch:
    """Returns a patch that replaces a method."""
    return lambda monkeypatch: monkeypatch.setattr(owner, name, replacement)


def around(owner: type, name: str, change: Callable[..., Any]) -> Patch:
    """Returns a patch that wraps a method. `change` receives the original method as its first argument."""
    original = getattr(owner, name)

    def replacement(self: Any, *args: Any, **options: Any) -> Any:
        return change(original, self, *args, **options)

    return method(owner, name, replacement)


def _longer_trust(original: Any, table: LeaseTable, lease: Lease, terms: Any) -> HeldLease:
    held: HeldLease = original(table, lease, terms)
    held.deadline += held.lease_s
    return held


def _trust_from_the_answer(
    original: Any, table: LeaseTable, renewals: Iterable[Renewal], *, kept: Any, now: float
) -> list[Lease]:
    for renewal in renewals:
        held = table._held.get(renewal.lease.job_id)
        if held is not None and held.sent_at is not None:
            held.sent_at = now
    lost: list[Lease] = original(table, renewals, kept=kept, now=now)
    return lost


def _unanswered_is_kept(table: LeaseTable, renewals: list[Renewal], *, now: float) -> None:
    table.renewed(renewals, kept=[renewal.lease.job_id for renewal in renewals], now=now)


def _always_due(original: Any, table: LeaseTable, *, now: float) -> list[Renewal]:
    for held in table._held.values():
        held.progressed = True
    due: list[Renewal] = original(table, now=now)
    return due


def _any_epoch(rows: MemoryRows, lease: Lease) -> JobRow | None:
    row = rows.open.get(lease.job_id)
    return row if row is not None and row.state is State.LEASED else None


def _renews_expired(original: Any, leases: ReferenceLeases, renewals: Any, *, now: datetime | None = None) -> Any:
    return original(leases, renewals, now=datetime(2000, 1, 1, tzinfo=leases._rows.clock().tzinfo))


def _no_new_epoch(original: Any, rows: MemoryRows, row: JobRow, **changes: Any) -> JobRow:
    if changes.get("state") is State.LEASED:
        changes["lease_epoch"] = max(1, row.lease_epoch)
    written: JobRow = original(rows, row, **changes)
    return written


def _early_sweep(original: Any, leases: ReferenceLeases, *, now: datetime | None = None, **options: Any) -> Any:
    return original(leases, now=leases._rows.time(now) + timedelta(seconds=3), **options)


def _early_claim(original: Any, leases: ReferenceLeases, asks: Any, *, holder: Any, now: datetime | None = None) -> Any:
    return original(leases, asks, holder=holder, now=leases._rows.time(now) + timedelta(seconds=1))


def _claims_leased_jobs(rows: MemoryRows) -> list[JobRow]:
    return list(rows.open.values())


def _loses_swept_jobs(original: Any, leases: ReferenceLeases, row: JobRow, at: datetime, **options) -> Any:
    swept = original(leases, row, at, **options)
    leases._rows.open.pop(row.id, None)
    return swept


def _loses_failed_jobs(
    original: Any, batches: MemoryBatches, row: JobRow, state: State, at: datetime, **c: Any
) -> None:
    original(batches, row, state, at, **c)
    if state is State.FAILED:
        batches._rows.ended.pop(row.id, None)


def _late_disown(original: Any, leases: ReferenceLeases, holder: Any, *, known: Any, before: datetime, **o: Any) -> Any:
    return original(leases, holder, known=known, before=before + timedelta(days=1), **o)


def _no_key(enqueuer: MemoryEnqueue, dedupe: Any, at: Any) -> None:
    return None


def _counts_no_try(original: Any, leases: ReferenceLeases, asks: Any, **options: Any) -> Any:
    claimed = original(leases, asks, **options)
    for job in claimed:
        row = leases._rows.open[job.id]
        leases._rows.open[job.id] = replace(row, tries=max(0, row.tries - 1))
    return claimed


def _never_overdue(original: Any, table: LeaseTable, *, now: float) -> list[tuple[Lease, Loss]]:
    return []


def _never_exits(server: Server, lease: Lease) -> None:
    server._on_thread(1.0, server._heartbeat)


MUTATIONS: Final = (
    Mutation("durability", "the sweep loses jobs", around(ReferenceLeases, "_end_lease", _loses_swept_jobs)),
    Mutation("durability", "a failed job is lost", around(MemoryBatches, "end_job", _loses_failed_jobs)),
    Mutation("durability", "expired leases are never swept", method(ReferenceLeases, "sweep", lambda self, **o: [])),
    Mutation("durability", "a claim counts no try", around(ReferenceLeases, "claim", _counts_no_try)),
    Mutation("exclusivity", "a lease is trusted for too long", around(LeaseTable, "grant", _longer_trust)),
    Mutation("exclusivity", "a lease counts from the response", around(LeaseTable, "renewed", _trust_from_the_answer)),
    Mutation("exclusivity", "an unanswered renewal counts", method(LeaseTable, "unanswered", _unanswered_is_kept)),
    Mutation("exclusivity", "an expired lease is renewed", around(ReferenceLeases, "renew", _renews_expired)),
    Mutation("exclusivity", "a leased job is claimed", method(MemoryRows, "queued", _claims_leased_jobs)),
    Mutation("exclusivity", "leases are swept early", around(ReferenceLeases, "sweep", _early_sweep)),
    Mutation("exclusivity", "a late disown ends new leases", around(ReferenceLeases, "disown", _late_disown)),
    Mutation("exclusivity", "overdue jobs are not stopped", around(LeaseTable, "overdue", _never_overdue)),
    Mutation("exclusivity", "a stuck process does not exit", method(Server, "_end_process", _never_exits)),
    Mutation("exclusivity", "steps ignore their deadline", method(Server, "_must_stop", lambda self, run: False)),
    Mutation("exclusivity", "jobs continue during the exit", method(LeaseTable, "abandon", lambda self, now: None)),
    Mutation("fencing", "any epoch may write", method(MemoryRows, "leased", _any_epoch)),
    Mutation("fencing", "a claim keeps the epoch", around(MemoryRows, "write", _no_new_epoch)),
    Mutation("progress", "a lease is renewed without progress", around(LeaseTable, "due", _always_due)),
    Mutation("timing", "a job is claimed before it is due", around(ReferenceLeases, "claim", _early_claim)),
    Mutation("uniqueness", "keys are ignored", method(MemoryEnqueue, "key_holder", _no_key)),
)
