"""Waiting for results, against a fake store."""

import asyncio
from collections.abc import Iterable
from uuid import UUID

import pytest

import rota
from rota.model.ids import JobId
from rota.queue.client.io import poller
from rota.queue.client.io import results as results_module
from rota.queue.client.io.results import Results
from rota.queue.job import Answer, State

ONE, TWO = JobId(UUID(int=1)), JobId(UUID(int=2))


class FakeStore:
    """Returns preset job states, and records the queries."""

    def __init__(self) -> None:
        self.states: dict[JobId, Answer] = {
            ONE: Answer(State.LEASED, None, None),
            TWO: Answer(State.QUEUED, None, None),
        }
        self.raises: Exception | None = None
        self.queries: list[set[JobId]] = []

    async def __call__(self, ids: Iterable[JobId]) -> dict[JobId, Answer]:
        wanted = set(ids)
        self.queries.append(wanted)
        if self.raises is not None:
            raise self.raises
        return {job_id: answer for job_id, answer in self.states.items() if job_id in wanted}


@pytest.fixture(autouse=True)
def no_polling_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(results_module, "PAUSE_MIN_S", 0.0)
    monkeypatch.setattr(results_module, "PAUSE_MAX_S", 0.0)


async def until_queried(store: FakeStore, count: int) -> None:
    async with asyncio.timeout(30):
        while len(store.queries) < count:
            await asyncio.sleep(0)


async def test_all_waits_share_one_query() -> None:
    store = FakeStore()
    results = Results(store)
    waits = [asyncio.create_task(results.wait(job_id, timeout_s=None)) for job_id in (ONE, ONE, TWO)]
    await until_queried(store, 3)
    assert store.queries[-1] == {ONE, TWO}
    store.states[ONE] = Answer(State.DONE, '{"n": [1, null]}', None)
    assert await waits[0] == await waits[1] == {"n": [1, None]}
    assert len(results._poller._waiters) == 1
    store.states[TWO] = Answer(State.EXPIRED, None, "too late")
    with pytest.raises(rota.JobFailed, match="expired: too late"):
        await waits[2]
    assert len(results._poller._waiters) == 0
    count = len(store.queries)
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert len(store.queries) == count, "polling stops when nothing is awaited"


async def test_query_is_retried_while_the_database_is_unavailable() -> None:
    store = FakeStore()
    store.raises = rota.DatabaseAway("away")
    results = Results(store)
    wait = asyncio.create_task(results.wait(ONE, timeout_s=None))
    await until_queried(store, 3)
    store.raises, store.states[ONE] = None, Answer(State.DONE, None, None)
    assert await wait is None
    store.raises = rota.SchemaError("missing")
    with pytest.raises(rota.SchemaError):
        await results.wait(TWO, timeout_s=None)


async def test_cancelled_wait_leaves_no_waiter() -> None:
    store = FakeStore()
    results = Results(store)
    wait = asyncio.create_task(results.wait(ONE, timeout_s=None))
    await until_queried(store, 1)
    wait.cancel()
    with pytest.raises(asyncio.CancelledError):
        await wait
    assert len(results._poller._waiters) == 0
    await results.stop()
    await results.stop()


async def test_stop_fails_pending_waits() -> None:
    store = FakeStore()
    results = Results(store)
    wait = asyncio.create_task(results.wait(ONE, timeout_s=None))
    await until_queried(store, 1)
    await results.stop()
    with pytest.raises(rota.DatabaseAway, match="The program is stopping"):
        await wait


async def test_new_waiter_resets_the_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"PAUSE_MIN_S": 0.001, "PAUSE_MAX_S": 3600}.items():
        monkeypatch.setattr(results_module, name, value)
    monkeypatch.setattr(poller, "PAUSE_GROWTH", 1e9)
    store = FakeStore()
    results = Results(store)
    long = asyncio.create_task(results.wait(ONE, timeout_s=None))
    await until_queried(store, 2)
    store.states = {ONE: Answer(State.DONE, "1", None), TWO: Answer(State.DONE, "2", None)}
    assert await results.wait(TWO, timeout_s=10) == 2
    assert await long == 1


async def test_a_waiter_gets_no_answer_from_a_query_that_began_before_its_call() -> None:
    began, may_end = asyncio.Event(), asyncio.Event()
    numbers = iter(range(10))

    async def fetch(keys):
        began.set()
        await may_end.wait()
        return dict.fromkeys(keys, next(numbers))

    shared = poller.Poller(fetch, pause_min_s=0, pause_max_s=0)
    early = asyncio.create_task(shared.wait(ONE))
    await began.wait()
    late = asyncio.create_task(shared.wait(ONE))
    await asyncio.sleep(0)
    may_end.set()
    assert (await early, await late) == (0, 1)
