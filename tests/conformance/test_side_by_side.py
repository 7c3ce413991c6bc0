"""Applies random sequences of operations to both stores, which must return the same results and hold the same rows."""

import asyncio
import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Any

from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test
from msgspec import structs

from rota.errors import JobNotFound
from rota.io.postgres.database import Database, Target
from rota.model.ids import JobId, uuid_v7s
from rota.model.lease import Lease, Renewal
from rota.queue.claims.claim_cursor import ClaimCursor
from rota.queue.history.retention import Rule
from rota.queue.history.tries import OverlapReport
from rota.queue.io.store import Store
from rota.queue.job import (
    ClaimRequest,
    Dedupe,
    Finish,
    FullKind,
    JobFilter,
    JobRow,
    NewJob,
    Outcome,
    Release,
    Scope,
    State,
    debounce_key,
    forever_key,
    merge_key,
    open_key,
    queued_key,
    replace_key,
    throttle_key,
)
from rota.queue.limits import Limits, Rate
from tests.conformance.queues import FIRST_ID, HOLDER, LAST_ID, OTHER, UNKNOWN_ID, empty, plain
from tests.invariants import check_rows
from tests.reference.store import ReferenceStore

GRACE_S = 20.0
START = datetime(2026, 1, 1, tzinfo=UTC)
KINDS = ("a", "b")

IN_CI = "CI" in os.environ
SETTINGS = settings(
    # Shrinking a failure can take minutes.
    phases=[Phase.generate] if IN_CI else [Phase.generate, Phase.shrink],
    max_examples=30,
    stateful_step_count=50,
    deadline=None,
    database=None,
    suppress_health_check=list(HealthCheck),
)

MAKERS: list[Callable[[str], Dedupe]] = [
    open_key,
    queued_key,
    forever_key,
    replace_key,
    merge_key,
    lambda key: debounce_key(key, wait_s=10.0),
    lambda key: debounce_key(key, wait_s=10.0, at_most_s=15.0),
    lambda key: throttle_key(key, window_s=20.0),
]
seconds = st.sampled_from([0.0, 10.0, 30.0])
lengths = st.sampled_from([20.0, 60.0])
new_jobs = st.builds(
    NewJob,
    kind=st.sampled_from(KINDS),
    payload=st.sampled_from(["{}", '{"n": 1}', '{"a": [1], "n": 2}', "[1, 2]"]),
    priority=st.sampled_from([None, 0, 1, 5]),
    tenant=st.sampled_from([None, "org", "club"]),
    dedupe=st.none() | st.builds(lambda make, key: make(key), st.sampled_from(MAKERS), st.sampled_from(["x", "y"])),
    run_after=st.sampled_from([None, None, START - timedelta(days=1), START + timedelta(seconds=60)]),
    delay_s=st.sampled_from([None, None, 0.0, 10.0]),
    max_tries=st.sampled_from([None, None, 1, 2]),
).map(lambda job: structs.replace(job, tenant={"x": None, "y": "org"}[job.dedupe.key]) if job.dedupe else job)
asks = st.lists(
    st.builds(
        ClaimRequest,
        kind=st.sampled_from(KINDS),
        free=st.sampled_from([4, 2, 1, 0]),
        lease_s=lengths,
        max_tries=st.sampled_from([3, 1, 2]),
    ),
    min_size=1,
    max_size=2,
    unique_by=lambda ask: ask.kind,
)
marks = st.lists(
    st.builds(
        ClaimCursor,
        kind=st.sampled_from(KINDS),
        priority=st.sampled_from([0, 1, 5, 7]),
        age_s=st.sampled_from([0.0, 5.0, 40.0]),
    )
    | st.builds(
        ClaimCursor,
        kind=st.sampled_from(KINDS),
        priority=st.sampled_from([0, 1, 5]),
        run_after=st.sampled_from([START, START + timedelta(seconds=30), START + timedelta(seconds=60)]),
        job_id=st.just(UNKNOWN_ID),
    ),
    max_size=3,
    unique_by=lambda mark: (mark.kind, mark.priority),
)
limits = st.builds(
    Limits,
    fleet=st.sampled_from([None, 1, 3]),
    tenant=st.sampled_from([None, None, 1, 2]),
    fair=st.booleans(),
    rate=st.sampled_from([None, None, Rate(3, per_s=60.0)]),
)
lowests = st.sampled_from([None, None, None, 1])
filters = st.builds(
    JobFilter,
    kinds=st.none() | st.just(("a",)),
    states=st.none() | st.sets(st.sampled_from(list(State))).map(tuple),
    tenant=st.sampled_from([None, "org"]),
    older_s=st.none() | seconds,
    newer_s=st.none() | seconds,
)
takes = st.sampled_from([None, KINDS[:1], ()])
holders = st.sampled_from([HOLDER, OTHER])
reasons = st.sampled_from([None, "why"])
texts = st.sampled_from([None, "1", '{"n": 2}'])


class Mirror(ReferenceStore):
    """The in-memory store, using the ids that PostgreSQL generated."""

    given: Sequence[JobId] = ()

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.rows.new_ids = self._new_ids

    def _new_ids(self, count: int, at: datetime) -> list[JobId]:
        assert len(self.given) == count, f"{count} ids wanted at {at}"
        return list(self.given)


class SideBySide(RuleBasedStateMachine):
    def __init__(self, runner: asyncio.Runner, store: Store) -> None:
        super().__init__()
        self.now = START
        self.runner = runner
        self.store = store
        self.mirror = Mirror(clock=lambda: self.now, random=Random(1))
        self.ids: list[JobId] = [UNKNOWN_ID]
        self.leases: list[Lease] = []
        runner.run(empty(store.database))

    def both(self, name: str, *args: Any, **options: Any) -> Any:
        """Calls a method on both stores, and compares their results and their rows."""
        actual = self.runner.run(getattr(self.store, name)(*args, now=self.now, **options))
        expected = getattr(self.mirror, name)(*args, now=self.now, **options)
        assert actual == expected
        self.compare()
        return actual

    def compare(self) -> None:
        check_rows(self.mirror.rows)
        actual = self.runner.run(self.store.show(FIRST_ID, LAST_ID, limit=10_000))
        expected = self.mirror.show(FIRST_ID, LAST_ID, limit=10_000)
        assert [self.plain(row) for row in actual] == [self.plain(row) for row in expected]
        tries = self.runner.run(self.store.tries(self.ids, now=self.now))
        assert tries == self.mirror.tries(self.ids, now=self.now)

    def plain(self, row: JobRow) -> JobRow:
        return replace(
            row, now=START, payload=plain(row.payload), progress=plain(row.progress), result=plain(row.result)
        )

    def keyed(self, lease: Lease) -> bool:
        rows = self.mirror.show(lease.job_id)
        return bool(rows) and rows[0].dedupe_scope is Scope.QUEUED

    @initialize(jobs=st.lists(new_jobs, min_size=8, max_size=8))
    def begin(self, jobs: list[NewJob]) -> None:
        self.add(jobs)

    @rule(data=st.data())
    def act(self, data: st.DataObject) -> None:
        """A single rule for all operations. With one rule each, Hypothesis would leave some out for a whole run."""
        acts = [self.enqueue, self.claim, self.claim, self.finish, self.release, self.sweep, *self.other_acts]
        data.draw(st.sampled_from(acts))(data)

    @property
    def other_acts(self) -> list[Callable[[st.DataObject], None]]:
        return [
            self.enqueue_one, self.renew, self.disown, self.cancel, self.retry, self.poll, self.prune, self.page,
            self.move, self.stopped, self.retry_many,
            self.move, self.claim_turns, self.claim_turns, self.unstart,
        ]  # fmt: skip

    def enqueue(self, data: st.DataObject) -> None:
        self.add(data.draw(st.lists(new_jobs, min_size=1, max_size=4)))

    def pass_on_ids(self, results) -> None:
        """Gives the mirror PostgreSQL's ids. That of a duplicate is not returned, but its time orders the payloads."""
        unused = uuid_v7s(len(results), unix_us=round(self.now.timestamp() * 1e6) + 1, random_bits=0)
        self.mirror.given = [one.id if one.created else other for one, other in zip(results, unused, strict=True)]

    def add(self, jobs: list[NewJob]) -> None:
        self.now += timedelta(milliseconds=1)  # Ids from the same microsecond are unordered.
        actual = self.runner.run(self.store.enqueue_many(jobs, now=self.now))
        self.pass_on_ids(actual)
        assert actual == self.mirror.enqueue_many(jobs, now=self.now)
        self.compare()
        self.ids += [one.id for one in actual if one.created]

    def enqueue_one(self, data: st.DataObject) -> None:
        self.now += timedelta(milliseconds=1)
        job = data.draw(new_jobs)
        actual = self.runner.run(self.store.enqueue(job, now=self.now))
        self.pass_on_ids([actual])
        assert actual == self.mirror.enqueue(job, now=self.now)
        self.compare()
        if actual.created:
            self.ids.append(actual.id)

    def claim(self, data: st.DataObject) -> None:
        self.now += timedelta(seconds=data.draw(seconds))
        wanted = [structs.replace(ask, lowest=data.draw(lowests)) for ask in data.draw(asks)]
        self.claimed("claim", wanted, holder=data.draw(holders), marks=data.draw(st.just([]) | marks))

    def claim_turns(self, data: st.DataObject) -> None:
        self.now += timedelta(seconds=data.draw(seconds))
        wanted = [
            structs.replace(
                ask,
                lowest=data.draw(lowests),
                limits=data.draw(limits),
                after=data.draw(st.sampled_from([None, "club", "dog", "org"])),
            )
            for ask in data.draw(asks)
        ]
        tenants = st.sampled_from(["", "club", "org"])
        cursors = [structs.replace(mark, tenant=data.draw(tenants)) for mark in data.draw(st.just([]) | marks)]
        self.claimed("claim_turns", wanted, holder=data.draw(holders), marks=cursors)

    def claimed(self, name: str, wanted: list[ClaimRequest], **options: Any) -> None:
        actual = self.runner.run(getattr(self.store, name)(wanted, now=self.now, **options))
        expected = getattr(self.mirror, name)(wanted, now=self.now, **options)
        assert [job.lease for job in actual] == [job.lease for job in expected]
        assert [(job.tries, job.max_tries, job.run_after, plain(job.progress)) for job in actual] == [
            (job.tries, job.max_tries, job.run_after, plain(job.progress)) for job in expected
        ]
        self.compare()
        self.leases += [job.lease for job in actual]

    def unstart(self, data: st.DataObject) -> None:
        leases = self.some_leases(data)
        actual = self.runner.run(self.store.unstart(leases, per_s=60.0))
        assert actual == self.mirror.unstart(leases, per_s=60.0)
        self.compare()

    def renew(self, data: st.DataObject) -> None:
        lease_s, progress = data.draw(lengths), data.draw(st.none() | st.integers(0, 9))
        self.both("renew", [Renewal(lease, lease_s, progress) for lease in self.some_leases(data)])

    def finish(self, data: st.DataObject) -> None:
        finishes = []
        for lease in self.some_leases(data):
            outcome = data.draw(st.sampled_from(list(Outcome)))
            finish = Finish(
                lease,
                outcome,
                error=data.draw(reasons),
                wait_s=data.draw(seconds),
                result=data.draw(texts) if outcome is Outcome.DONE else None,
                progress=data.draw(texts),
                keyed=self.keyed(lease),
            )
            finishes.append(finish)
        self.both("finish", finishes)

    def release(self, data: st.DataObject) -> None:
        releases = [
            Release(
                lease,
                wait_s=data.draw(st.none() | seconds),
                reason=data.draw(reasons),
                progress=data.draw(texts),
                keyed=self.keyed(lease),
            )
            for lease in self.some_leases(data)
        ]
        self.both("release", releases)

    def some_leases(self, data: st.DataObject) -> list[Lease]:
        """Draws a few leases, preferring recent ones."""
        if not self.leases:
            return []
        recent = st.sampled_from(self.leases[-6:])
        return data.draw(st.lists(recent | recent | st.sampled_from(self.leases), max_size=4, unique=True))

    def disown(self, data: st.DataObject) -> None:
        lost = data.draw(st.sampled_from(self.ids))
        known = [job_id for job_id in self.ids if job_id != lost]
        before = self.now - timedelta(seconds=data.draw(st.sampled_from([0.0, 5.0])))
        self.both("disown", data.draw(holders), known=known, before=before)

    def stopped(self, data: st.DataObject) -> None:
        stops = [OverlapReport(lease, data.draw(st.sampled_from([0.0, 1.0, 30.0]))) for lease in self.some_leases(data)]
        self.both("stopped", stops, holder=data.draw(holders))

    def retry_many(self, data: st.DataObject) -> None:
        failed = self.mirror.page(JobFilter(states=[State.FAILED]), limit=2, now=self.now)
        ids = [job.id for job in failed] + data.draw(st.lists(st.sampled_from(self.ids)))
        self.both("_retry_jobs", list(dict.fromkeys(ids)))

    def sweep(self, data: st.DataObject) -> None:
        self.now += timedelta(seconds=data.draw(st.sampled_from([25.0, 0.0, 1.0, 65.0])))
        self.both("sweep", grace_s=GRACE_S, takes=data.draw(takes))

    def cancel(self, data: st.DataObject) -> None:
        ids = data.draw(st.lists(st.sampled_from(self.ids), min_size=1, max_size=2))
        self.both("cancel", ids, reason=data.draw(st.sampled_from(["one", "two"])))

    def retry(self, data: st.DataObject) -> None:
        job_id = data.draw(st.sampled_from(self.ids))
        try:
            self.both("retry", job_id)
        except JobNotFound:
            assert not self.mirror.show(job_id)

    def poll(self, data: st.DataObject) -> None:
        kinds, holder = sorted(data.draw(st.sets(st.sampled_from(KINDS)))), data.draw(holders)
        options = {
            "holder": holder,
            "grace_s": GRACE_S,
            "now": self.now,
            "marks": data.draw(marks),
            "takes": data.draw(takes),
            "none_expired_s": data.draw(st.sampled_from([None, 3.0, 50.0])),
            "full": [FullKind(kind, data.draw(st.integers(1, 3)), data.draw(st.integers(0, 1))) for kind in KINDS],
        }
        actual = self.runner.run(self.store.poll(kinds, **options))
        expected = self.mirror.poll(kinds, **options)
        assert (actual.next_due_s, actual.expired, actual.urgent) == (
            expected.next_due_s,
            expected.expired,
            expected.urgent,
        )
        assert sorted(actual.cancels) == list(expected.cancels)

    def move(self, data: st.DataObject) -> None:
        ids = data.draw(st.lists(st.sampled_from(self.ids), min_size=1, max_size=2))
        priority, delay_s = data.draw(st.sampled_from([None, 0, 5])), data.draw(st.none() | seconds)
        self.both("move", ids, priority=priority, delay_s=delay_s)

    def prune(self, data: st.DataObject) -> None:
        kind, others = data.draw(st.sampled_from([(None, ()), (None, ("a",)), (("a",), ())]))
        rule = Rule(kind, data.draw(st.booleans()), data.draw(st.sampled_from([120.0, 10.0, 0.0])), others)
        self.both("prune", rule, look_at=data.draw(st.sampled_from([100, 2, 0])))

    def page(self, data: st.DataObject) -> None:
        wanted, limit = data.draw(filters), data.draw(st.integers(1, 5))
        below = data.draw(st.none() | st.sampled_from(self.ids))
        actual = self.runner.run(self.store.page(wanted, limit=limit, below=below, now=self.now))
        expected = self.mirror.page(wanted, limit=limit, below=below, now=self.now)
        assert [self.plain(row) for row in actual] == [self.plain(row) for row in expected]


def test_both_stores_agree(stored: Target) -> None:
    with asyncio.Runner() as runner:
        database = Database(stored, size=1)
        runner.run(database.start())
        machine: Any = lambda: SideBySide(runner, Store(database))  # noqa: E731
        try:
            run_state_machine_as_test(machine, settings=SETTINGS)
        finally:
            runner.run(database.stop())
