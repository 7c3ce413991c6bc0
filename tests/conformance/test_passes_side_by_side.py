"""Applies random sequences of pass operations to both stores, which must agree and keep one open run per pass."""

import asyncio
from collections import Counter
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Any

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rota.io.postgres.database import Database, Target
from rota.model.lease import Lease
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob, ClaimRequest, Finish, Outcome
from rota.queue.periodic import Declared, MarkPeriodic, PeriodicRow, PutPeriodic, latest, reconcile
from tests.conformance.queues import FIRST_ID, HOLDER, LAST_ID, empty, plain
from tests.reference.store import ReferenceStore

START = datetime(2026, 3, 28, 22, 30, tzinfo=UTC)
"""A few hours before daylight saving time begins in Berlin."""
DECLARATIONS = {
    "old": {"a": Declared("every 3600 s", 1), "b": Declared("cron 30 2 * * * Europe/Berlin")},
    "new": {"a": Declared("every 1800 s", 1), "c": Declared("every 600 s", 0, 0.0)},
    "both": {"a": Declared("every 3600 s", 5), "b": Declared("cron 0 3 * * * UTC"), "c": Declared("every 600 s")},
}
steps = st.one_of(
    st.tuples(st.just("tend"), st.sampled_from(list(DECLARATIONS)), st.sampled_from([0.0, 600.0])),
    st.tuples(st.just("later"), st.sampled_from([1.0, 300.0, 1800.0, 3600.0, 90_000.0])),
    st.tuples(st.just("claim")),
    st.tuples(st.just("claim")),
    st.tuples(st.just("finish"), st.sampled_from(list(Outcome))),
    st.tuples(st.just("finish"), st.just(Outcome.DONE)),
    st.tuples(st.just("run"), st.sampled_from("abcd")),
    st.tuples(st.just("cancel"), st.sampled_from("abc")),
    st.tuples(st.just("sweep")),
)


class Subject:
    """One of the two stores, with the leases that it has granted."""

    def __init__(self, runner: asyncio.Runner, queue: Any) -> None:
        self.runner = runner
        self.queue = queue
        self.leases: dict[str, list[Lease]] = {}

    def call(self, name: str, *args: Any, now: datetime, **options: Any) -> Any:
        answer = getattr(self.queue, name)(*args, now=now, **options)
        return self.runner.run(answer) if asyncio.iscoroutine(answer) else answer

    def apply(self, step: tuple[Any, ...], now: datetime) -> Any:
        """Applies one step, and returns the parts of its result that both stores must agree on."""
        match step:
            case ("tend", code, gone_s):
                return self.reconcile_passes(DECLARATIONS[code], gone_s, now)
            case ("claim",):
                wanted = [ClaimRequest(kind, 1, 7200.0, 2) for kind in "abc"]
                claimed: list[ClaimedJob] = self.call("claim", wanted, holder=HOLDER, now=now)
                for job in claimed:
                    self.leases.setdefault(job.kind, []).append(job.lease)
                return sorted((job.kind, plain(job.payload), job.tries, job.run_after) for job in claimed)
            case ("finish", outcome):
                finishes = [
                    Finish(leases[-1], outcome, wait_s=60.0, error="why", follows=kind, keyed=True)
                    for kind, leases in sorted(self.leases.items())
                ]
                written = self.call("finish", finishes, now=now)
                return [written.get(finish.lease.job_id) for finish in finishes]
            case ("run", name):
                ran = self.call("run_pass", name, now=now)
                return ran and ran[1]
            case ("cancel", name):
                open_ids = [row.open_id for row in self.passes(now) if row.name == name and row.open_id]
                return list(self.call("cancel", open_ids, now=now).values())
            case _:
                return sorted((swept.kind, swept.state) for swept in self.call("sweep", now=now))

    def reconcile_passes(self, code: dict[str, Declared], gone_s: float, now: datetime) -> Any:
        """Reconciles the passes with these declarations, as `rota.worker.io.registration` does."""
        todo = reconcile(self.passes(now), declared=latest([(now, "h", code)]), now=now, gone_s=gone_s)
        for step in todo:
            if isinstance(step, PutPeriodic):
                assert self.call("put_pass", step, now=now)
            else:
                self.call("mark_pass", step, now=now)
                self.call("cancel", [step.cancels] if step.cancels else [], reason="gone", now=now)
        return [replace(step, cancels=None) if isinstance(step, MarkPeriodic) else step.due_at for step in todo]

    def passes(self, now: datetime) -> list[PeriodicRow]:
        found: list[PeriodicRow] = self.call("passes", now=now)
        return found

    def snapshot(self, now: datetime) -> Any:
        """Returns the passes and jobs without their ids."""
        rows = self.queue.show(FIRST_ID, LAST_ID, limit=10_000)
        rows = self.runner.run(rows) if asyncio.iscoroutine(rows) else rows
        open_runs = Counter(row.dedupe_key for row in rows if row.finished_at is None)
        assert all(count == 1 for count in open_runs.values()), f"more than one open run: {open_runs}"
        shown = [
            (
                row.kind,
                row.state,
                row.run_after,
                row.priority,
                row.tries,
                row.finished_at,
                row.last_error,
                plain(row.payload),
            )
            for row in rows
        ]
        return [replace(row, open_id=None) for row in self.passes(now)], sorted(shown, key=repr)


def test_both_stores_agree_on_passes(stored: Target) -> None:
    with asyncio.Runner() as runner:
        database = Database(stored, size=1)
        runner.run(database.start())

        @settings(max_examples=25, deadline=None, database=None, suppress_health_check=list(HealthCheck))
        @given(st.lists(steps, min_size=5, max_size=25))
        def check(sequence: list[tuple[Any, ...]]) -> None:
            runner.run(empty(database))
            now = START
            store = Subject(runner, Store(database))
            reference = Subject(runner, ReferenceStore(clock=lambda: now, random=Random(1)))
            for step in [("tend", "old", 0.0), *sequence]:
                now += timedelta(milliseconds=1)
                if step[0] == "later":
                    now += timedelta(seconds=step[1])
                    continue
                assert store.apply(step, now) == reference.apply(step, now), step
                assert store.snapshot(now) == reference.snapshot(now), step

        try:
            check()
        finally:
            runner.run(database.stop())
