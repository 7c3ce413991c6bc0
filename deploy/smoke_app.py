"""The program that smoke.sh deploys, and the steps that it runs in a pod: start, finish and drop."""

import asyncio
import os
import sys

import rota

JOBS = 200
WAIT_S = 300

app = rota.App()


async def query(sql: str, *args: object) -> list[tuple[object, ...]]:
    database = await app.database()
    return [tuple(row) for row in await database.fetch(sql.format(schema=app.settings.schema), *args)]


async def wait_for(sql: str) -> None:
    while not await query(sql):  # noqa: ASYNC110 - another pod changes the rows
        await asyncio.sleep(0.5)


@app.job
async def smoke(ctx: rota.Context) -> None:
    """Records its run, and lasts until the old worker is shutting down."""
    await query("INSERT INTO {schema}.smoke_runs VALUES ($1, $2)", str(ctx.id), os.environ["SMOKE_REVISION"])
    await wait_for("SELECT FROM {schema}.smoke_upgraded")


async def start() -> None:
    await query("CREATE TABLE {schema}.smoke_runs (job text, revision text)")
    await query("CREATE TABLE {schema}.smoke_upgraded ()")
    await query("SELECT {schema}.enqueue('smoke') FROM generate_series(1, $1)", JOBS)
    await wait_for("SELECT FROM {schema}.smoke_runs")


async def finish() -> None:
    await query("INSERT INTO {schema}.smoke_upgraded DEFAULT VALUES")
    await wait_for("SELECT WHERE NOT EXISTS (SELECT FROM {schema}.open_jobs)")
    done = await query("SELECT id::text FROM {schema}.jobs WHERE state = 'done' ORDER BY 1")
    runs = await query("SELECT job FROM {schema}.smoke_runs ORDER BY 1")
    old = await query("SELECT FROM {schema}.smoke_runs WHERE revision = 'old'")
    print(f"{len(done)} of {JOBS} jobs are done after {len(runs)} runs, {len(old)} of them in the old pods.")
    if len(done) != JOBS or runs != done or len(old) == JOBS:
        sys.exit("Failed: each job must run once, and some in the new pods.")


async def drop() -> None:
    if not app.settings.schema.startswith("rota_smoke_"):
        sys.exit(f"The schema {app.settings.schema} stays, because smoke.sh has not created it.")
    await query("DROP SCHEMA {schema} CASCADE")


async def main(step: str) -> None:
    async with app, asyncio.timeout(WAIT_S):
        await {"start": start, "finish": finish, "drop": drop}[step]()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
