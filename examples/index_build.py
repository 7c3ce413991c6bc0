"""Builds the code index of a repository: a long job that resumes, makes way for urgent work, and reports its failure.

Each summary is stored as soon as it exists, so a build that yielded or crashed makes only the missing ones. When the
job fails for good, `on_failure` ends its run as failed and opens the repository's circuit breaker. That also happens
if the worker was killed, which no `except` in the task could report.
"""

import asyncio

import asyncpg

import rota
from rota.testing import drain

FIRST_BUILD, REQUESTED = 30, 50
"""Priorities: a build that a person asked for comes before the first build of a new repository."""

TABLES = """
CREATE SCHEMA IF NOT EXISTS code_index;
CREATE TABLE IF NOT EXISTS code_index.repositories (name text PRIMARY KEY, breaker_open boolean NOT NULL DEFAULT false);
CREATE TABLE IF NOT EXISTS code_index.files (
    repository text REFERENCES code_index.repositories, path text, source text NOT NULL, summary text,
    PRIMARY KEY (repository, path)
);
CREATE TABLE IF NOT EXISTS code_index.runs (
    job_id uuid PRIMARY KEY, repository text NOT NULL, status text NOT NULL DEFAULT 'open', reason text
);
"""

app = rota.App()


async def summarize(path: str, source: str) -> str:
    """Replace this with a call to your model. This one takes the first line."""
    if not source:
        raise ValueError(f"{path} is empty")
    return source.splitlines()[0]


async def start_build(conn: asyncpg.Connection, repository: str, *, priority: int) -> rota.Enqueued | None:
    """Adds a run and its job, unless one is open. While the breaker is open, only a person can start a build."""
    async with conn.transaction():
        breaker_open = await conn.fetchval(
            "SELECT breaker_open FROM code_index.repositories WHERE name = $1", repository
        )
        if breaker_open and priority < REQUESTED:
            return None
        key = rota.open_key(f"build_index:{repository}")
        job = await build_index.using(priority=priority, dedupe=key, conn=conn).aenqueue(repository)
        if job.created:
            await conn.execute("INSERT INTO code_index.runs (job_id, repository) VALUES ($1, $2)", job.id, repository)
        return job


@app.task
async def build_failed(failure: rota.JobFailure) -> None:
    """Ends the run as failed and opens the breaker, so that automatic builds do not fail over and over."""
    ctx = rota.current()
    async with ctx.connection() as conn, conn.transaction():
        repository = await conn.fetchval(
            "UPDATE code_index.runs SET status = 'failed', reason = $2 WHERE job_id = $1 AND status = 'open' "
            "RETURNING repository",
            failure.job_id,
            failure.error,
        )
        await conn.execute("UPDATE code_index.repositories SET breaker_open = true WHERE name = $1", repository)


# The model takes all CPUs, so a worker runs one build at a time.
@app.task(limit=1, lease_s=300, retry=rota.Fixed(1), on_failure=build_failed)
async def build_index(repository: str) -> None:
    """Summarizes the files that have no summary yet."""
    ctx = rota.current()
    async with ctx.connection() as conn:
        files = await conn.fetch(
            "SELECT path, source FROM code_index.files WHERE repository = $1 AND summary IS NULL ORDER BY path",
            repository,
        )
    for number, (path, source) in enumerate(files):
        ctx.yield_if_waiting()  # frees the slot for a build with a higher priority, and counts no try
        summary = await summarize(path, source)
        async with ctx.connection() as conn:
            await conn.execute(
                "UPDATE code_index.files SET summary = $3 WHERE repository = $1 AND path = $2",
                repository,
                path,
                summary,
            )
        ctx.progress((number + 1) / len(files), path)  # keeps the lease
    async with ctx.connection() as conn, ctx.finish_with(conn):
        await conn.execute("UPDATE code_index.runs SET status = 'done', reason = NULL WHERE job_id = $1", ctx.id)
        await conn.execute("UPDATE code_index.repositories SET breaker_open = false WHERE name = $1", repository)


async def main() -> None:
    async with app:
        conn = await asyncpg.connect(app.target.dsn)
        await conn.execute(TABLES)
        await conn.execute(
            "TRUNCATE code_index.repositories, code_index.files, code_index.runs;"
            "INSERT INTO code_index.repositories VALUES ('shop'), ('wiki');"
            "INSERT INTO code_index.files VALUES ('shop', 'cart.py', '# The cart'), ('wiki', 'page.py', '')"
        )
        for repository in ("shop", "wiki"):
            await start_build(conn, repository, priority=FIRST_BUILD)
        while await conn.fetchval("SELECT count(*) FROM code_index.runs WHERE status = 'open'"):
            await drain(app)  # runs a worker until no job is due
            await asyncio.sleep(0.5)  # a retry is due after a second
        for run in await conn.fetch("SELECT * FROM code_index.runs ORDER BY repository"):
            print(f"{run['repository']}: {run['status']}", run["reason"] or "")
        if await start_build(conn, "wiki", priority=FIRST_BUILD) is None:
            print("wiki: the breaker is open")
        await conn.close()


if __name__ == "__main__":
    asyncio.run(main())
