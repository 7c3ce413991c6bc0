"""Tasks run in real workers, in every isolation, and are enqueued in every way."""

import json
from dataclasses import dataclass

import asyncpg
import psycopg
import pytest

import rota
from tests.integration.project.reader import open_reader

PROGRAM = """
from __future__ import annotations

import asyncio
import os
from dataclasses import dataclass
from datetime import date

import rota

app = rota.App()


@app.task
async def in_coroutine(day: date) -> Seen:
    return await asyncio.to_thread(seen, day)


@app.task
def in_thread(day: date) -> Seen:
    return seen(day)


@app.task(isolation="process")
def in_child(day: date) -> Seen:
    return seen(day)


@app.task(isolation="process")
def with_dataclass(given: Seen) -> Seen:
    return seen(given.day)


def undecorated(day: date) -> Seen:
    return seen(day)


renamed = app.task(undecorated, name="renamed", isolation="process")


@dataclass
class Seen:
    day: date
    kind: str
    pid: int


def seen(day: date) -> Seen:
    assert type(day) is date
    rota.current().progress(0.5)
    return Seen(day, rota.current().job.kind, os.getpid())


async def main() -> None:
    day = date(2030, 1, 2)
    async with app:
        jobs = [await task.using(max_tries=1).aenqueue(day) for task in (in_coroutine, in_thread, in_child, renamed)]
        jobs.append(await with_dataclass.using(max_tries=1).aenqueue(Seen(day, "", 0)))
        worker = app.worker()
        running = asyncio.create_task(worker.run())
        try:
            for job in jobs:
                result = await app.result(job)
                print(result.kind, result.day == day, "worker" if result.pid == os.getpid() else "child")
        finally:
            worker.stop()
            await running
"""


@pytest.mark.soak
@pytest.mark.parametrize("start", ["python shop.py", "python start.py"])
def test_tasks_run_in_every_isolation_from_the_main_file_and_from_a_module(tmp_path, migrated_dsn, start):
    (tmp_path / "shop.py").write_text(f"{PROGRAM}\nif __name__ == '__main__':\n    asyncio.run(main())\n")
    (tmp_path / "start.py").write_text("import asyncio, shop\nasyncio.run(shop.main())\n")
    with open_reader(tmp_path, migrated_dsn) as reader:
        assert reader.run(start).splitlines() == [
            "in_coroutine True worker",
            "in_thread True worker",
            "in_child True child",
            "renamed True child",
            "with_dataclass True child",
        ]


@dataclass
class Receipt:
    order: int
    currency: str


def send_receipt(order: int, currency: str = "EUR") -> Receipt:
    return Receipt(order, currency)


@pytest.mark.soak
def test_a_worker_runs_jobs_from_python_and_from_sql(tmp_path, migrated_dsn, psql):
    (tmp_path / "shop.py").write_text(
        "import rota\napp = rota.App()\n@app.task\ndef send_receipt(order: int, currency: str = 'USD'):\n"
        "    return {'order': order, 'currency': currency}\n"
    )
    app = rota.App(dsn=migrated_dsn)
    first = app.task(send_receipt).enqueue(1)
    psql(migrated_dsn, """SELECT rota.enqueue('send_receipt', '{"order": 2, "currency": "GBP"}')""")
    with open_reader(tmp_path, migrated_dsn) as reader:
        reader.start_worker("rota worker shop:app")
        second = reader.query_value("SELECT id FROM rota.jobs WHERE payload->>'order' = '2'")
        # The default is that of the code that runs the job.
        assert app.sync.result(first, timeout_s=100) == Receipt(1, "USD")
        assert app.sync.result(second, timeout_s=100) == Receipt(2, "GBP")


async def test_an_enqueue_joins_the_transaction_of_its_connection(migrated_dsn):
    async with rota.App(dsn=migrated_dsn) as app:
        task = app.task(send_receipt)
        conn = await asyncpg.connect(migrated_dsn)
        try:
            await conn.execute("BEGIN")
            await task.using(conn=conn).aenqueue(1)
            await conn.execute("ROLLBACK")
            with psycopg.connect(migrated_dsn) as blocking:
                task.using(conn=blocking).enqueue(2)
                blocking.rollback()
                task.using(conn=blocking).enqueue(3)
            # The blocking form also works while an event loop runs in this thread.
            task.enqueue(4)
            payloads = await conn.fetch("SELECT payload FROM rota.jobs ORDER BY payload->>'order'")
        finally:
            await conn.close()
    assert [json.loads(row["payload"]) for row in payloads] == [{"order": 3}, {"order": 4}]
