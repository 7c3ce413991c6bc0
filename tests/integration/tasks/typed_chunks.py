"""Chunk tasks as input for the type checkers, like `typed_program.py`."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, assert_type

import rota

app = rota.App()


@dataclass
class Size:
    width: int


@app.chunk_task(size=64, wait_s=0.5, max_tries=5)
async def embed(pages: list[Size], factor: int = 2) -> list[list[float] | Exception]:
    return []


@app.chunk_task
def store(rows: Sequence[int]) -> None: ...


@rota.Blueprint().chunk_task
def weigh(rows: list[int]) -> list[Size | rota.Fail | rota.Snooze]:
    return []


@app.chunk_task("lengths")
async def count(rows: list[str]) -> list[int] | None:
    return None


@app.chunk_task
async def name_all(rows: list[int]) -> list[str]:
    return []


@app.chunk_task(size=2)
async def check_all(rows: list[int]) -> list[Exception | None]:
    return []


async def chunk_tasks() -> None:
    assert_type(await app.result(await embed.using(priority=1).aenqueue(Size(1))), list[float])
    assert_type(store.enqueue(1), rota.Enqueued[None])
    assert_type(weigh.enqueue(1), rota.Enqueued[Size])
    assert_type(count.enqueue("a"), rota.Enqueued[Any])
    assert_type(name_all.enqueue(1), rota.Enqueued[str])
    assert_type(check_all.enqueue(1), rota.Enqueued[None])
    assert_type(await name_all([1]), list[str])
    assert_type(await embed([Size(1)], factor=3), list[list[float] | Exception])
    assert_type(weigh.new(1), rota.NewJob[Size])
    await app.enqueue_many([store.new(1)])
    await app.enqueue(store, {"item": 1})
    embed.enqueue([Size(1)])  # rejected
    store.new("1")  # rejected
    store(1)  # rejected
    store.enqueue("1")  # rejected
