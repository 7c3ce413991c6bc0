"""Keeps a comment on a pull request up to date, with one request for a burst of changes.

Each change enqueues a write-back in its own transaction. A queued key lets only one write-back wait for each pull
request. That job starts only after the changes have committed. A change during its run gets a write-back of its own,
which runs after it.
"""

import asyncio

import asyncpg

import rota
from rota.testing import drain

TABLES = """
CREATE SCHEMA IF NOT EXISTS write_back;
CREATE TABLE IF NOT EXISTS write_back.pull_requests (number integer PRIMARY KEY, repository text NOT NULL);
CREATE TABLE IF NOT EXISTS write_back.tickets (
    pull_request integer REFERENCES write_back.pull_requests, title text, status text NOT NULL,
    PRIMARY KEY (pull_request, title)
);
"""

app = rota.App()


async def post_comment(number: int, text: str) -> None:
    """Replace this with a call to your code host."""
    print(f"#{number}: {text}")


async def set_status(conn: asyncpg.Connection, number: int, title: str, status: str) -> None:
    """Changes a ticket, as a web request would. It does not wait for the code host."""
    async with conn.transaction():
        repository = await conn.fetchval("SELECT repository FROM write_back.pull_requests WHERE number = $1", number)
        await conn.execute(
            "INSERT INTO write_back.tickets VALUES ($1, $2, $3) "
            "ON CONFLICT (pull_request, title) DO UPDATE SET status = excluded.status",
            number,
            title,
            status,
        )
        key = rota.queued_key(f"write_back:{number}")
        await write_back.using(tenant=repository, dedupe=key, conn=conn).aenqueue(number)


# One job at a time for each repository, on all workers, so that no repository floods the code host.
@app.task(tenant_limit=1, max_tries=5)
async def write_back(number: int) -> None:
    """Posts the current state of the tickets. The payload names the pull request, and not the change."""
    ctx = rota.current()
    async with ctx.connection() as conn:
        tickets = await conn.fetch("SELECT * FROM write_back.tickets WHERE pull_request = $1 ORDER BY title", number)
    await post_comment(number, ", ".join(f"{ticket['title']} is {ticket['status']}" for ticket in tickets))


async def main() -> None:
    async with app:
        conn = await asyncpg.connect(app.target.dsn)
        await conn.execute(TABLES)
        await conn.execute("INSERT INTO write_back.pull_requests VALUES (7, 'shop') ON CONFLICT DO NOTHING")
        for title, status in [("Checkout", "open"), ("Search", "open"), ("Checkout", "done")]:
            await set_status(conn, 7, title, status)
        await conn.close()
        await drain(app)  # runs a worker until no job is due


if __name__ == "__main__":
    asyncio.run(main())
