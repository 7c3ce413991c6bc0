"""Keeps the vectors for a semantic search current, with one job for each tenant.

The job embeds a page of changed items and requeues itself with `rota.Again`, so the jobs table does not grow. It holds
no database connection while the model runs, so many tenants can share a small job pool.
"""

import asyncio

import asyncpg

import rota
from rota.testing import drain

PAGE_ITEMS = 100
REFRESH_S = 30.0

TABLES = """
CREATE SCHEMA IF NOT EXISTS search;
CREATE TABLE IF NOT EXISTS search.tenants (name text PRIMARY KEY);
CREATE TABLE IF NOT EXISTS search.items (
    id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    tenant text NOT NULL REFERENCES search.tenants,
    body text NOT NULL,
    version integer NOT NULL DEFAULT 1,  -- add 1 with each change of the body
    embedded_version integer NOT NULL DEFAULT 0,
    vector real[]
);
CREATE INDEX IF NOT EXISTS stale_items ON search.items (tenant, id) WHERE embedded_version < version;
"""

app = rota.App()


async def embed(texts: list[str]) -> list[list[float]]:
    """Replace this with a call to your model. This one counts vowels."""
    return [[text.lower().count(vowel) for vowel in "aeiou"] for text in texts]


@app.task(limit=20)
async def refresh_embeddings() -> rota.Again:
    """Embeds one page of the tenant's changed items."""
    ctx = rota.current()
    async with ctx.connection() as conn:
        items = await conn.fetch(
            "SELECT id, body, version FROM search.items WHERE tenant = $1 AND embedded_version < version "
            "ORDER BY id LIMIT $2",
            ctx.job.tenant,
            PAGE_ITEMS,
        )
    if items:
        vectors = await embed([item["body"] for item in items])
        # Store the version that was read. An item that changed in the meantime stays stale, and the next run takes it.
        async with ctx.connection() as conn:
            await conn.executemany(
                "UPDATE search.items SET vector = $2, embedded_version = $3 WHERE id = $1",
                [(item["id"], vector, item["version"]) for item, vector in zip(items, vectors, strict=True)],
            )
    return rota.Again(after_s=0 if len(items) == PAGE_ITEMS else REFRESH_S)


@app.every(minutes=1, first_after_s=0)
@app.task
async def start_refreshes() -> None:
    """Adds the job of each tenant that has none: a new tenant, or one whose job has failed."""
    ctx = rota.current()
    async with ctx.connection() as conn:
        for (name,) in await conn.fetch("SELECT name FROM search.tenants"):
            ctx.enqueue(refresh_embeddings, tenant=name, dedupe=rota.open_key(f"refresh_embeddings:{name}"))


async def main() -> None:
    async with app:
        conn = await asyncpg.connect(app.target.dsn)
        await conn.execute(TABLES)
        await conn.execute("INSERT INTO search.tenants VALUES ('acme'), ('globex') ON CONFLICT DO NOTHING")
        await conn.execute(
            "INSERT INTO search.items (tenant, body) SELECT name, 'Item ' || n "
            "FROM search.tenants, generate_series(1, 250) AS n WHERE NOT EXISTS (TABLE search.items)"
        )
        await start_refreshes.aenqueue()
        await drain(app)  # runs a worker until no job is due
        vectors = await conn.fetchval("SELECT count(vector) FROM search.items")
        jobs = await conn.fetchval("SELECT count(*) FROM rota.jobs WHERE kind = 'refresh_embeddings'")
        print(f"{vectors} vectors from {jobs} jobs")
        await conn.close()


if __name__ == "__main__":
    asyncio.run(main())
