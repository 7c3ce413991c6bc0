"""Replace, merge, debounce and throttle keys under concurrent transactions."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable
from contextlib import AsyncExitStack
from typing import Any

import asyncpg
import pytest

from rota.io.postgres.database import statement
from rota.model.ids import Holder
from rota.queue.io.rows import many_jobs, one_job
from rota.queue.job import Dedupe, NewJob, debounce_key, merge_key, replace_key, throttle_key
from tests.statements import arguments

pytestmark = pytest.mark.ci

ENQUEUE = statement("rota.queue.io.sql", "enqueue.sql", "rota")
CLAIM = statement("rota.queue.io.sql", "claim.sql", "rota")
CALLERS = 5
MODES = {
    "replace": replace_key("k"),
    "merge": merge_key("k"),
    "debounce": debounce_key("k", wait_s=5),
    "throttle": throttle_key("k", window_s=60),
}


@pytest.fixture
async def conns(migrated_dsn: str) -> AsyncIterator[list[asyncpg.Connection]]:
    """One connection for each caller."""
    async with AsyncExitStack() as stack:
        made = []
        for _ in range(CALLERS):
            conn = await asyncpg.connect(migrated_dsn)
            stack.push_async_callback(conn.close)
            made.append(conn)
        yield made


async def add(conn: asyncpg.Connection, dedupe: Dedupe, number: int) -> Any:
    job = NewJob("work", payload=json.dumps([number]), dedupe=dedupe)
    return (await conn.fetch(ENQUEUE, *one_job(job)))[0]


async def waiting(conn: asyncpg.Connection, count: int) -> None:
    """Waits until `count` sessions of this database are waiting for a lock."""
    async with asyncio.timeout(30):
        while (
            await conn.fetchval(
                "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
            )
            < count
        ):
            await asyncio.sleep(0.01)


@pytest.mark.parametrize("dedupe", MODES.values(), ids=MODES.keys())
async def test_callers_wait_for_an_uncommitted_duplicate(
    conns: list[asyncpg.Connection], dedupe: Dedupe, migrated_dsn: str
) -> None:
    """The first caller rolls back. Exactly one job remains, and none of the other callers' data is lost."""
    first, *others = conns
    watcher = await asyncpg.connect(migrated_dsn)
    transaction = first.transaction()
    await transaction.start()
    lost = await add(first, dedupe, 0)
    adding = [asyncio.create_task(add(conn, dedupe, number)) for number, conn in enumerate(others, 1)]
    await waiting(watcher, len(others))
    await transaction.rollback()
    added = await gathered(adding)
    rows = await watcher.fetch("SELECT id, payload FROM rota.open_jobs")
    await watcher.close()
    assert len(rows) == 1 and rows[0]["id"] != lost["id"]
    assert {row["id"] for row in added} == {rows[0]["id"]}
    assert sorted(row["created"] for row in added) == [False, False, False, True]
    if dedupe.word == "merge":
        assert sorted(json.loads(rows[0]["payload"])) == [1, 2, 3, 4]


async def gathered(tasks: list["asyncio.Task[Any]"]) -> list[Any]:
    async with asyncio.timeout(30):
        return list(await asyncio.gather(*tasks))


async def within(work: Awaitable[Any]) -> Any:
    async with asyncio.timeout(30):
        return await work


@pytest.mark.parametrize("word", ["replace", "merge", "debounce"])
async def test_duplicate_that_is_being_claimed_keeps_its_payload(conns: list[asyncpg.Connection], word: str) -> None:
    """A claimed job is not modified. A new job is queued instead."""
    claimer, caller, watcher, *_ = conns
    first = await add(caller, MODES[word], 1)
    await caller.execute("UPDATE rota.open_jobs SET run_after = now()")
    transaction = claimer.transaction()
    await transaction.start()
    request = {"kinds": ["work"], "free": [1], "lease_s": [300.0], "max_tries": [3]}
    (taken,) = await claimer.fetch(CLAIM, *arguments("claim.sql", **request, holder=Holder("here:1:aa")))
    adding = asyncio.create_task(add(caller, MODES[word], 2))
    await waiting(watcher, 1)
    await transaction.commit()
    second = await within(adding)
    assert taken["id"] == first["id"] != second["id"] and second["created"]
    rows = await caller.fetch("SELECT state, payload FROM rota.open_jobs ORDER BY id")
    assert [(row["state"], json.loads(row["payload"])) for row in rows] == [("leased", [1]), ("queued", [2])]


async def test_batches_with_the_same_keys_do_not_deadlock(conns: list[asyncpg.Connection]) -> None:
    """Keys are locked in the order of their text, whatever the order of the jobs."""
    many = statement("rota.queue.io.sql", "enqueue_many.sql", "rota")
    keys = [f"k{number}" for number in range(20)]

    async def add_all(conn: asyncpg.Connection, turn: int) -> None:
        order = keys if turn % 2 else keys[::-1]
        jobs = [NewJob("work", f"[{turn}]", dedupe=merge_key(key)) for key in order]
        for _ in range(10):
            await conn.fetch(many, *many_jobs(jobs))

    await within(asyncio.gather(*(add_all(conn, turn) for turn, conn in enumerate(conns))))
    rows = await conns[0].fetch("SELECT jsonb_array_length(payload) AS parts FROM rota.open_jobs")
    assert [row["parts"] for row in rows] == [10 * CALLERS] * len(keys)
