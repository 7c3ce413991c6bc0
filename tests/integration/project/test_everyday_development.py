"""Rota in a developer's other tools: FastAPI, a notebook and freezegun."""

import importlib
import subprocess
import sys
from datetime import UTC, datetime

import fastapi
import httpx
import msgspec
import pytest

import rota
from rota.model.ids import time_of, uuid_v7s
from rota.testing import in_memory

FROZEN = """
import asyncio, sys, freezegun, rota, rota.testing

app = rota.App(dsn=sys.argv[1])

@app.task
async def add(a: int, b: int) -> int:
    return a + b

async def main():
    async with app:
        job = await app.enqueue(add.new(1, 2))
        await rota.testing.drain(app)
        print((await app.status(job.id)).result)

with freezegun.freeze_time("2020-02-03"):
    asyncio.run(main())
"""
IMPORTED_FROZEN = """
import dataclasses, sys, freezegun

with freezegun.freeze_time("2020-02-03"):
    from datetime import UTC, date, datetime
    import rota

    app = rota.App(dsn=sys.argv[1])

    @dataclasses.dataclass
    class Visit:
        at: datetime

    @app.task
    def remind(visit: Visit, day): ...

    job = remind.enqueue(Visit(datetime.now(UTC)), date.today())
    app.sync.cancel(job)
    app.sync.jobs.retry(ids=[job.id])
    print(app.sync.status(job).state, app.sync.schedules.set("daily", "other", every_s=60).name)
"""
CELL = """
@app.cron("0 3 * * *")
@app.task
def answer() -> int:
    return {}
"""


def output_of(program, *arguments):
    done = subprocess.run(
        [sys.executable, "-c", program, *arguments], capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


@pytest.mark.soak
def test_a_real_worker_is_drained_under_freezegun(migrated_dsn):
    assert output_of(FROZEN, migrated_dsn) == ["3"]


def test_a_program_that_is_imported_under_freezegun_sends_times_and_reads_them(migrated_dsn):
    assert output_of(IMPORTED_FROZEN, migrated_dsn) == ["queued", "daily"]


@pytest.mark.soak
def test_a_cell_that_runs_again_replaces_its_task():
    start = "import rota, rota.testing; app = rota.App(dsn='postgresql://localhost/none')"
    run = "with rota.testing.in_memory(app) as queue: print(queue.sync.run_one(answer).result, len(app._passes))"
    assert output_of("\n".join([start, CELL.format(1), CELL.format(2), run])) == ["2", "1"]


def test_a_reloaded_module_replaces_its_tasks_but_one_module_cannot_have_a_name_twice(tmp_path, monkeypatch):
    app = rota.App(dsn="postgresql://localhost/none")
    monkeypatch.setattr("builtins.app", app, raising=False)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "reloaded_tasks.py").write_text(CELL.format(1))
    module = importlib.import_module("reloaded_tasks")
    try:
        (tmp_path / "reloaded_tasks.py").write_text(CELL.format(22))
        importlib.reload(module)
        with in_memory(app) as queue:
            assert queue.sync.run_one("answer").result == 22
        (tmp_path / "reloaded_tasks.py").write_text(CELL.format(1) * 2)
        with pytest.raises(rota.SettingsError, match="Two tasks have the name"):
            importlib.reload(module)
    finally:
        del sys.modules["reloaded_tasks"]


class Total(msgspec.Struct):
    cents: int


async def test_a_fastapi_route_returns_what_the_app_returns():
    app, api = rota.App(dsn="postgresql://localhost/none"), fastapi.FastAPI()

    @app.task
    def total() -> Total:
        return Total(5)

    @api.post("/jobs")
    async def start():
        return await app.enqueue(total.new())

    @api.get("/jobs/{job_id}")
    async def status(job_id: str):
        return await app.status(job_id)

    @api.get("/typed/{job_id}")
    async def typed(job_id: str) -> rota.JobStatus:
        return await app.status(job_id)

    async with httpx.AsyncClient(transport=httpx.ASGITransport(api), base_url="http://shop") as client:
        with in_memory(app) as queue:
            job_id = (await client.post("/jobs")).json()["id"]
            await queue.drain()
            answers = [(await client.get(f"/{path}/{job_id}")).json() for path in ("jobs", "typed")]
        assert (await client.get("/openapi.json")).status_code == 200
    assert answers[0] == answers[1]
    assert answers[0].items() >= {"id": job_id, "state": "done", "result": {"cents": 5}}.items()


def test_an_id_has_its_time_to_the_microsecond():
    times = [time_of(one) for one in uuid_v7s(1000, unix_us=1_700_000_000_000_000)]
    assert times == [datetime(2023, 11, 14, 22, 13, 20, us, tzinfo=UTC) for us in range(1000)]
