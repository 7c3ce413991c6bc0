"""The in-memory store's ids, clock and self-checks. Its behaviour as a queue is tested in `tests/conformance`."""

from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from random import Random
from typing import Any

import pytest

from rota.model.ids import Holder, JobId
from rota.queue.history.retention import Rule
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, State, forever_key, open_key, queued_key
from tests.invariants import check_rows
from tests.reference.store import ReferenceStore

HOLDER = Holder("here:1:aa")
START = datetime(2026, 1, 1, tzinfo=UTC)


class Clock:
    def __init__(self) -> None:
        self.now = START

    def __call__(self) -> datetime:
        return self.now


def new_store(*, seed: int = 1) -> tuple[ReferenceStore, Clock]:
    clock = Clock()
    return ReferenceStore(clock=clock, random=Random(seed)), clock


def with_one_of_each() -> tuple[ReferenceStore, dict[State, JobId]]:
    """Returns a store with a queued, a leased, a failed and a done job."""
    queue, _ = new_store()
    ids = [queue.enqueue(NewJob(kind)).id for kind in ("queued", "leased", "failed", "done")]
    for number, outcome in ((1, None), (2, Outcome.FAILED), (3, Outcome.DONE)):
        kind = ("queued", "leased", "failed", "done")[number]
        (job,) = queue.claim([ClaimRequest(kind, 1, 60.0, 3)], holder=HOLDER)
        if outcome is not None:
            queue.finish([Finish(job.lease, outcome)])
    check_rows(queue.rows)
    return queue, dict(zip((State.QUEUED, State.LEASED, State.FAILED, State.DONE), ids, strict=True))


def test_same_seed_gives_the_same_ids() -> None:
    made = []
    for seed in (1, 1, 2):
        queue, clock = new_store(seed=seed)
        first = queue.enqueue(NewJob("work")).id
        clock.now += timedelta(seconds=1)
        made.append([first, *(one.id for one in queue.enqueue_many([NewJob("work")] * 3))])
    assert made[0] == made[1] != made[2]
    assert len(set(made[0])) == 4


def test_ids_increase_even_if_the_clock_stops_or_goes_back() -> None:
    queue, clock = new_store()
    ids = [one.id for one in queue.enqueue_many([NewJob("work")] * 50)]
    ids.append(queue.enqueue(NewJob("work")).id)
    clock.now -= timedelta(days=1)
    ids.append(queue.enqueue(NewJob("work")).id)
    assert all(earlier < later for earlier, later in pairwise(ids))


def test_clock_is_used_unless_now_is_given() -> None:
    queue, clock = new_store()
    queue.enqueue(NewJob("work", delay_s=10.0))
    assert queue.claim([ClaimRequest("work", 1, 60.0, 3)], holder=HOLDER) == []
    assert len(queue.claim([ClaimRequest("work", 1, 60.0, 3)], holder=HOLDER, now=START + timedelta(seconds=10))) == 1
    clock.now += timedelta(seconds=71)
    assert len(queue.sweep()) == 1


@pytest.mark.parametrize(
    ("state", "changes", "message"),
    [
        (State.QUEUED, {"lease_until": START}, "lease_until and queued"),
        (State.QUEUED, {"cancel_asked_at": START}, "queued and asked to stop"),
        (State.QUEUED, {"finished_at": START}, "finished_at and queued"),
        (State.QUEUED, {"result": "1"}, "queued with a result"),
        (State.QUEUED, {"tries": 1}, "1 tries, epoch 0"),
        (State.QUEUED, {"tries": -1}, "-1 tries"),
        (State.LEASED, {"lease_until": None}, "lease_until and leased"),
        (State.LEASED, {"leased_by": None}, "leased to nobody"),
        (State.LEASED, {"lease_epoch": 0}, "1 tries, epoch 0"),
        (State.FAILED, {"finished_at": None}, "finished_at and failed"),
        (State.FAILED, {"result": "1"}, "failed with a result"),
        (State.FAILED, {"state": State.QUEUED}, "in the wrong table"),
        (State.DONE, {"cancel_asked_at": START}, "done and asked to stop"),
        (State.DONE, {"lease_until": START}, "lease_until and done"),
    ],
)
def test_check_rows_detects_an_inconsistent_row(state: State, changes: dict[str, Any], message: str) -> None:
    queue, ids = with_one_of_each()
    table = queue.rows.open if ids[state] in queue.rows.open else queue.rows.ended
    table[ids[state]] = replace(table[ids[state]], **changes)
    with pytest.raises(AssertionError, match=message):
        check_rows(queue.rows)


@pytest.mark.parametrize("key", [open_key("a"), queued_key("a")], ids=lambda key: key.scope)
def test_check_rows_detects_a_key_held_twice(key: Any) -> None:
    queue, _ = new_store()
    first = queue.enqueue(NewJob("work", dedupe=key)).id
    other = queue.enqueue(NewJob("work")).id
    queue.rows.open[other] = replace(queue.rows.open[first], id=other)
    with pytest.raises(AssertionError, match="a key is held twice"):
        check_rows(queue.rows)


def test_check_rows_detects_a_forever_key_of_another_job() -> None:
    queue, _ = new_store()
    queue.enqueue(NewJob("work", dedupe=forever_key("a")))
    queue.rows.forever["a"] = queue.enqueue(NewJob("work")).id
    with pytest.raises(AssertionError, match=r".* has another job's forever key"):
        check_rows(queue.rows)


def test_check_rows_detects_a_job_in_both_tables() -> None:
    queue, ids = with_one_of_each()
    queue.rows.open[ids[State.DONE]] = queue.rows.ended[ids[State.DONE]]
    with pytest.raises(AssertionError, match="open and ended"):
        check_rows(queue.rows)


@pytest.mark.parametrize(
    ("state", "changes", "message"),
    [
        (State.FAILED, {"state": State.LEASED}, "goes from failed to leased"),
        (State.DONE, {"state": State.QUEUED}, "goes from done to queued"),
        (State.FAILED, {"state": State.DONE}, "goes from failed to done"),
        (State.DONE, {"last_error": "late"}, "has ended and is changed"),
        (State.FAILED, {"priority": 3}, "has ended and is changed"),
        (State.LEASED, {"lease_epoch": 0}, "the epoch of .* goes from 1 to 0"),
        (State.LEASED, {"lease_epoch": 2}, "the epoch of .* goes from 1 to 2"),
        (State.QUEUED, {"state": State.LEASED}, "the epoch of .* goes from 0 to 0"),
    ],
)
def test_write_rejects_an_invalid_transition(state: State, changes: dict[str, Any], message: str) -> None:
    queue, ids = with_one_of_each()
    (row,) = queue.show(ids[state])
    with pytest.raises(AssertionError, match=message):
        queue.rows.write(row, **changes)


def test_notices_accumulate_until_cleared() -> None:
    queue, _ = new_store()
    queue.wait(HOLDER, kinds=["work"], seconds=60)
    queue.enqueue(NewJob("work"))
    queue.enqueue_many([NewJob("work"), NewJob("other")])
    assert queue.notices == ["work", "work"]
    queue.notices.clear()
    (job, _) = queue.claim([ClaimRequest("work", 9, 60.0, 3)], holder=HOLDER)
    queue.cancel([job.id])
    assert queue.notices == [f"!{HOLDER}"]


def test_awake_removes_stale_idle_registrations() -> None:
    queue, clock = new_store()
    queue.wait(Holder("dead:1:aa"), kinds=["work"], seconds=60)
    clock.now += timedelta(seconds=119)
    queue.awake(HOLDER)
    assert len(queue.rows._waiting) == 1
    clock.now += timedelta(seconds=2)
    queue.awake(HOLDER)
    assert queue.rows._waiting == {}


Act = Callable[[ReferenceStore], Any]


@pytest.mark.parametrize(
    "act",
    [
        lambda queue: queue.poll(["queued"], holder=HOLDER),
        lambda queue: queue.show(JobId(min(queue.rows.open))),
        lambda queue: queue.prune(Rule(None, True, 1000)),
    ],
)
def test_reads_change_no_rows(act: Act) -> None:
    queue, _ = with_one_of_each()
    before = (dict(queue.rows.open), dict(queue.rows.ended))
    act(queue)
    assert (queue.rows.open, queue.rows.ended) == before
