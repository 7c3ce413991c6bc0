"""Deliberate bugs in passes, batches, child jobs, limits and pauses. See `mutations`."""

from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import Any, Final

import pytest
from msgspec import structs

from rota.model.ids import JobId
from rota.queue import periodic
from rota.queue.job import Finish, JobRow, State
from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.fleet import MemoryFleet
from rota.queue.memory.jobs import MemoryJobs
from rota.queue.memory.leases import MemoryLeases
from rota.queue.memory.rows import MemoryRows
from tests.simulation.mutations import Mutation, Patch, around, method


def _function(owner: Any, name: str, replacement: Callable[..., Any]) -> Patch:
    return lambda monkeypatch: monkeypatch.setattr(owner, name, replacement)


def _one_more(original: Any, leases: MemoryLeases, asks: Any, **options: Any) -> Any:
    """Checks the limit without counting the last claim."""
    counted = leases._counted
    leases._counted = lambda: counted()[:-1]  # type: ignore[method-assign]
    try:
        return original(leases, asks, **options)
    finally:
        leases._counted = counted  # type: ignore[method-assign]


def _from_now(_schedule: Any, *, due_at: Any, now: Any) -> Any:
    return now + timedelta(seconds=12)


def _keeps_missed_runs(schedule: Any, *, due_at: Any, now: Any) -> Any:
    return due_at + timedelta(seconds=12)


def _run_without_a_key(original: Any, fleet: MemoryFleet, name: str, priority: int, **times: Any) -> Any:
    job_id: JobId = original(fleet, name, priority, **times)
    fleet._rows.write(fleet._rows.open[job_id], dedupe_key=None, dedupe_scope=None)
    return job_id


def _closes_again(original: Any, batches: MemoryBatches, ids: Any = None, **options: Any) -> Any:
    for batch_id in batches._batches if ids is None else ids:
        if batch_id in batches._batches and not batches.batch(batch_id).open:
            status = batches._batches[batch_id]
            batches._batches[batch_id] = type(status)(
                *(None if name == "ended_at" else getattr(status, name) for name in status.__struct_fields__)
            )
    return original(batches, ids, **options)


def _without_children(original: Any, jobs: MemoryJobs, ids: Any, **options: Any) -> Any:
    return original(jobs, ids, **{**options, "children": False})


def _requeues_cancelled_jobs(monkeypatch: pytest.MonkeyPatch) -> None:
    requeue = MemoryRows.requeue

    def clearing_the_cancel(rows: MemoryRows, row: JobRow, at: Any, **changes: Any) -> None:
        requeue(rows, row, at, cancel_asked_at=None, **changes)

    monkeypatch.setattr(MemoryRows, "requeue", clearing_the_cancel)
    monkeypatch.setattr(MemoryLeases, "_state_after_requeue", lambda *_: State.QUEUED)


def _follows_twice(original: Any, leases: MemoryLeases, finishes: Sequence[Finish], **options: Any) -> Any:
    written = original(leases, finishes, **options)
    for finish in finishes:
        if finish.follow_ups and written.get(finish.lease.job_id) is State.DONE:
            leases._enqueuer.enqueue_many(finish.follow_ups)
    return written


def _drops_follow_ups(original: Any, leases: MemoryLeases, finishes: Sequence[Finish], **options: Any) -> Any:
    return original(leases, [structs.replace(finish, follow_ups=()) for finish in finishes], **options)


FLOW_MUTATIONS: Final = (
    Mutation("limits", "leases are not counted", method(MemoryLeases, "_counted", lambda self: [])),
    Mutation("limits", "one lease too many", around(MemoryLeases, "claim_turns", _one_more)),
    Mutation(
        "pauses", "paused tenants are claimed", method(MemoryFleet, "unpaused", lambda self, at: self._rows.queued())
    ),
    Mutation("passes", "the schedule restarts at each run", _function(periodic, "next_due", _from_now)),
    Mutation("passes", "missed runs are made up", _function(periodic, "next_due", _keeps_missed_runs)),
    Mutation("passes", "runs have no key", around(MemoryFleet, "_add_run", _run_without_a_key)),
    Mutation("passes", "no next run is written", method(MemoryFleet, "runs_after", lambda self, name, **o: [])),
    Mutation("batches", "a batch closes again", around(MemoryBatches, "close_batches", _closes_again)),
    Mutation("batches", "no batch is closed", method(MemoryBatches, "close_batches", lambda self, *a, **o: {})),
    Mutation("flow", "children are not cancelled", around(MemoryJobs, "cancel", _without_children)),
    Mutation("flow", "cancelled jobs are requeued", _requeues_cancelled_jobs),
    Mutation("flow", "follow-ups are added twice", around(MemoryLeases, "finish", _follows_twice)),
    Mutation("flow", "follow-ups are dropped", around(MemoryLeases, "finish", _drops_follow_ups)),
)
