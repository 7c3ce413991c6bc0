"""Operators add a job of a chunk task by its item, and see how it shares its call."""

import pytest

import rota
from tests.integration.console.sites import serving, text_of
from tests.integration.programs import run_rota


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)

    @app.chunk_task
    async def double(numbers: list[int]) -> list[int]:
        return [2 * number for number in numbers]

    return app


async def test_a_job_is_added_by_its_item_and_shows_its_chunk(app):
    async with serving(app) as site:
        client = await site.client("operator")
        for payload in ({"numbers": [1]}, {"item": [1]}):
            refused = await client.post("/api/jobs", json={"kind": "double", "payload": payload})
            assert (refused.status_code, refused.json()["field"]) == (400, "payload")
        job_id = (await client.post("/api/jobs", json={"kind": "double", "payload": {"item": 1}})).json()["id"]
        assert await app.jobs.count(task="double", payload={"item": 1}) == 1
        assert "Chunk" not in text_of(await client.get(f"/jobs/{job_id}"))

        database = await app._database()
        await database.fetch("UPDATE rota.open_jobs SET lease_epoch = 1, chunk_size = 8, chunk_max = 4")
        assert "split to at most 4 jobs" in text_of(await client.get(f"/jobs/{job_id}"))
        await database.fetch("UPDATE rota.open_jobs SET state = 'leased', lease_until = now() + interval '1 hour'")
        assert "one of 8 jobs" in text_of(await client.get(f"/jobs/{job_id}"))


@pytest.mark.ci
async def test_the_command_shows_a_split(app, migrated_dsn, tmp_path):
    async with app:
        job = await app.enqueue("double", {"item": 1})
        await (await app._database()).fetch("UPDATE rota.open_jobs SET lease_epoch = 1, chunk_max = 4")
    shown = run_rota(["jobs", "show", str(job.id)], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
    assert "split to at most 4 jobs" in shown.out
