"""Providers and resources in a real worker, with its threads and child processes."""

import signal
from collections import Counter

NOTE = """
def note(text, name="loads"):
    with open(name, "a") as file:
        file.write(f"{text}\\n")
"""

SLOW_LOADS = """
@rota.resource
def model():
    note(f"load {os.getpid()}")
    time.sleep(3.5)
    yield os.getpid()
    note(f"end {os.getpid()}")

@rota.resource
async def client(pid=rota.Depends(model)):
    yield pid
    await asyncio.sleep(0)
    note(f"client {pid}")

@app.task(timeout_s=1.5, lease_s=3, max_tries=1)
async def on_loop(pid=rota.Depends(client)):
    return pid == os.getpid()

@app.task(lease_s=3, max_tries=1)
def in_thread(pid=rota.Depends(model)):
    return pid == os.getpid()

blueprint = rota.Blueprint()

@blueprint.task(timeout_s=1.5, lease_s=3, max_tries=1, limit=1)
def in_child(pid=rota.Depends(model)):
    return pid == os.getpid() and rota.current().app is app

@app.task(timeout_s=1.5, isolation="process", max_tries=1)
async def on_loop_of_child(pid=rota.Depends(client)):
    return pid == os.getpid()

app.include(blueprint)
"""

SESSIONS = """
lazy import asyncpg
lazy from sqlalchemy import NullPool, text
lazy from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

@rota.resource
def sessions():
    connect = lambda: asyncpg.connect(os.environ["ROTA_DSN"])
    return async_sessionmaker(create_async_engine("postgresql+asyncpg://", async_creator=connect, poolclass=NullPool))

async def session(maker=rota.Depends(sessions)):
    try:
        async with maker.begin() as db:
            yield db
    except BaseException as error:
        note(f"{rota.current().job.task} {type(error).__name__}", "errors")
        raise

async def book(db, name):
    await db.execute(text("INSERT INTO ledger VALUES (:name)"), {"name": name})

@app.task(max_tries=1)
async def waits(joins: bool, db=rota.Depends(session)):
    ctx = rota.current()
    await db.execute(text("SELECT 1"))
    await ctx.step("book", book, db, f"waits {joins}", conn=db if joins else None)
    await ctx.wait("go")

@app.task(max_tries=1)
async def violates(db=rota.Depends(session)):
    await book(db, "twice")
    await book(db, "twice")

@app.task(max_tries=1, timeout_s=0.2)
async def times_out(db=rota.Depends(session)):
    await asyncio.sleep(60)

@app.task
async def is_cancelled(db=rota.Depends(session)):
    await book(db, "cancelled")
    await rota.current().app.cancel(rota.current().id)
    await asyncio.sleep(60)

@app.chunk_task(size=2, wait_s=0, max_tries=1)
async def loses_entries(items: list[str], db=rota.Depends(session)):
    for item in items:
        await book(db, item)
    return items[:1]
"""


LOADING = ["on_loop", "in_thread", "in_child"] * 2 + ["on_loop_of_child"]
WITH_SESSION = [
    ("waits", '{"joins": true}'),
    ("waits", '{"joins": false}'),
    ("violates", "{}"),
    ("times_out", "{}"),
    ("is_cancelled", "{}"),
    ("loses_entries", '{"item": "a"}'),
    ("loses_entries", '{"item": "b"}'),
]


def notes_of(site, name):
    return (site.folder / name).read_text().splitlines()


def test_sessions_commit_and_resources_load_in_a_worker(site):
    """One worker serves both checks, so that the sessions are tested while the slow resources load."""
    site.write(NOTE + SLOW_LOADS + SESSIONS)
    site.sql("CREATE TABLE ledger (name text UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    for task, payload in [(task, "{}") for task in LOADING] + WITH_SESSION:
        site.sql("SELECT rota.enqueue(%s, %s::jsonb)", task, payload)
    worker = site.worker(ROTA_TIMEOUT_GRACE_S="0.5")
    site.wait_until("count(*) = 2 FROM ledger WHERE name ^@ 'waits'")
    site.wait_until("count(*) = 2 FROM rota.jobs WHERE kind = 'waits' AND state = 'queued'")
    for (job,) in site.sql("SELECT id FROM rota.jobs WHERE kind = 'waits'"):
        site.sql("SELECT rota.signal(%s, 'go')", job)
    outcomes = site.outcomes()
    worker.signal(signal.SIGTERM)
    assert worker.status() == 0
    check_each_process_loads_once_outside_timeouts_and_leases(site, outcomes[: len(LOADING)])
    check_a_session_commits_exactly_the_work_that_is_not_repeated(site, outcomes[len(LOADING) :])


def check_each_process_loads_once_outside_timeouts_and_leases(site, outcomes):
    assert outcomes == [("done", True)] * len(LOADING)
    by_process = {}
    for event, pid in map(str.split, notes_of(site, "loads")):
        by_process.setdefault(pid, []).append(event)
    assert sorted(by_process.values()) == [["load", "client", "end"]] * 2 + [["load", "end"]]


def check_a_session_commits_exactly_the_work_that_is_not_repeated(site, outcomes):
    assert [state for state, _ in outcomes] == ["done", "done", "failed", "failed", "cancelled", "done", "done"]
    assert site.sql("SELECT name FROM ledger ORDER BY 1") == [("a",), ("b",), ("waits False",), ("waits True",)]
    assert Counter(notes_of(site, "errors")) == {
        "violates IntegrityError": 1,
        "times_out CancelledError": 1,
        "is_cancelled CancelledError": 1,
        "loses_entries ValueError": 1,
    }
