"""Measures one round, with a worker in the same process, and prints its figures as JSON on the last line.

It uses only Rota's public API, so that it also runs on a release.
"""

import asyncio
import gc
import importlib.util
import json
import os
import statistics
import sys
import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from types import ModuleType
from typing import Any, Final

import asyncpg
import msgspec
import uvloop
from pydantic import BaseModel

import rota
from bench.fleet import usage
from bench.values import records

DSN: Final = os.environ["BENCH_DSN"]
SERVER_PID: Final = int(os.environ["BENCH_SERVER_PID"])
SCALE: Final = float(os.environ["BENCH_SCALE"])
"""The factor for all sizes: 1, or less in a smoke test."""
CALLS: Final = round(100 * SCALE)
STEPS: Final = round(30 * SCALE)
JOBS: Final = round(40 * SCALE)
LARGE_BYTES: Final = round(1_000_000 * SCALE)
ORDER_BYTES: Final = 2000
WAIT_S: Final = 120

type Work = Callable[[], Awaitable[object]]

app = rota.App(settings=rota.Settings(dsn=DSN, log_level="warning"))


def records_with_subclasses() -> ModuleType:
    """Imports `records` once more, and gives each order of that copy a subclass that nothing uses."""
    spec = importlib.util.spec_from_file_location("subclassed_records", records.__file__)
    assert spec is not None and spec.loader is not None
    module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    for order_class, _ in module.CLASSES.values():
        name = f"Unused{order_class.__name__}"
        setattr(module, name, type(order_class)(name, (order_class,), {"__module__": spec.name}))
    return module


class Tasks:
    """The tasks that take and return one value, which they declare as `declared`."""

    def __init__(self, name: str, declared: Any, value: Any) -> None:
        self.value = value
        self.received: Any = None

        async def take(value: declared) -> None:
            self.received = value

        async def give() -> declared:
            return value

        async def steps() -> None:
            ctx = rota.current()
            for number in range(STEPS):
                self.received = await ctx.step(f"step-{number}", give)

        self.take = app.task(name=f"take.{name}")(take)
        self.give = app.task(name=f"give.{name}")(give)
        self.steps = app.task(name=f"steps.{name}")(steps)

    async def describe(self) -> None:
        """Describes jobs without storing them."""
        for _ in range(CALLS):
            self.take.new(self.value)

    async def as_argument(self) -> None:
        """Runs a job that takes the value."""
        await app.result(await self.take.aenqueue(self.value), timeout_s=WAIT_S)

    async def as_result(self) -> None:
        """Runs a job that returns the value, and reads its result."""
        self.received = await app.result(await self.give.aenqueue(), timeout_s=WAIT_S)

    async def as_results(self) -> None:
        """Does the same for many jobs at once."""
        jobs = await app.enqueue_many([self.give.new() for _ in range(JOBS)])
        self.received, *_ = await asyncio.gather(*(app.result(job, timeout_s=WAIT_S) for job in jobs))

    async def as_steps(self) -> None:
        """Runs a job whose steps return the value."""
        await app.result(await self.steps.aenqueue(), timeout_s=WAIT_S)

    def check(self) -> None:
        """Exits unless the value has arrived since the last check."""
        if self.received != self.value:
            sys.exit(f"the value of {self.take.name} did not arrive as it was sent")
        self.received = None


def library_round_trip(value: Any) -> Work:
    """Returns the baseline of `Tasks.describe`: the dump and the validation of pydantic, or else of msgspec."""
    if isinstance(value, BaseModel):
        encode, decode = type(value).model_dump_json, type(value).model_validate_json
    else:
        encode, decode = msgspec.json.Encoder().encode, msgspec.json.Decoder(type(value)).decode

    async def work() -> None:
        for _ in range(CALLS):
            decode(encode(value))

    return work


async def bare_round_trip(connection: asyncpg.Connection, value: Any) -> None:
    """Stores a value in a jsonb column and reads it back."""
    row_id = await connection.fetchval("INSERT INTO bare (value) VALUES ($1) RETURNING id", json.dumps(value))
    json.loads(await connection.fetchval("SELECT value FROM bare WHERE id = $1", row_id))


async def cpu_s(work: Work, *, with_server: bool) -> tuple[float, float]:
    """Returns the CPU time that this process and the server use for the work."""
    server_before = server_cpu_s() if with_server else 0
    gc.collect()
    before = time.process_time()
    await work()
    python_s = time.process_time() - before
    return python_s, server_cpu_s() - server_before if with_server else 0


def server_cpu_s() -> float:
    """Returns the CPU time that all of PostgreSQL's processes have used."""
    return usage.cpu_s(usage.trees([SERVER_PID]))


async def compare(
    works: Mapping[str, Work], *, repeats: int, unit_s: float, with_server: bool = False
) -> dict[str, float]:
    """Runs the works in turns, and returns the median CPU time of each as a multiple of `unit_s`."""
    for work in works.values():
        await work()
    gc.collect()
    gc.freeze()  # A full collection would otherwise charge one work for the values of all others.
    times: dict[str, list[tuple[float, float]]] = {key: [] for key in works}
    keys = list(works)
    for _ in range(max(1, round(repeats * SCALE))):
        for key in keys:
            times[key].append(await cpu_s(works[key], with_server=with_server))
        keys.reverse()
    figures = {key: statistics.median(map(sum, pairs)) / unit_s for key, pairs in times.items()}
    if with_server:
        for key, pairs in times.items():
            figures[f"{key}.server"] = statistics.median(server_s for _, server_s in pairs) / unit_s
    return figures


class Workloads:
    """Declares the tasks. Each method is a workload, and returns its figures by key."""

    def __init__(self, connection: asyncpg.Connection) -> None:
        self._connection = connection
        self._empty = Tasks("empty", None, None)
        self._dicts = Tasks("dicts", list[dict[str, Any]], records.rows(LARGE_BYTES))
        self._orders, self._subclassed, self._lists = {}, {}, {}
        subclassed = records_with_subclasses()
        for kind, (order_class, _) in records.CLASSES.items():
            self._orders[kind] = Tasks(kind, order_class, records.order(kind))
            self._subclassed[kind] = Tasks(f"{kind}.subclassed", subclassed.CLASSES[kind][0], subclassed.order(kind))
            orders = [records.order(kind, number) for number in range(LARGE_BYTES // ORDER_BYTES)]
            self._lists[kind] = Tasks(f"{kind}.list", list[order_class], orders)

    async def new(self) -> dict[str, float]:
        """Microseconds per `task.new()`."""
        works = {}
        for kind, tasks in self._orders.items():
            works[f"new.{kind}"] = tasks.describe
            works[f"new.{kind}.library"] = library_round_trip(tasks.value)
        return await compare(works, repeats=5, unit_s=CALLS * 1e-6)

    async def step(self) -> dict[str, float]:
        """Microseconds per step."""
        return await self._returned("step", Tasks.as_steps, STEPS)

    async def result(self) -> dict[str, float]:
        """Microseconds per job with a result."""
        return await self._returned("result", Tasks.as_results, JOBS)

    async def _returned(self, name: str, run: Callable[[Tasks], Awaitable[None]], count: int) -> dict[str, float]:
        compared = {f"{name}.empty": self._empty}
        for kind in records.CLASSES:
            compared[f"{name}.{kind}"] = self._orders[kind]
            compared[f"{name}.{kind}.subclassed"] = self._subclassed[kind]
        works = {key: partial(run, tasks) for key, tasks in compared.items()}
        figures = await compare(works, repeats=3, unit_s=count * 1e-6)
        for tasks in compared.values():
            tasks.check()
        return figures

    async def dicts(self) -> dict[str, float]:
        """Milliseconds per job with 1 MB of dicts."""
        return await self._large("dicts", {"dicts": self._dicts}, self._dicts.value, repeats=5)

    async def lists(self) -> dict[str, float]:
        """Milliseconds per job with 1 MB of orders."""
        plain = json.loads(msgspec.json.encode(self._lists["struct"].value))
        return await self._large(
            "lists", {f"lists.{kind}": tasks for kind, tasks in self._lists.items()}, plain, repeats=1
        )

    async def _large(self, name: str, compared: Mapping[str, Tasks], plain: Any, *, repeats: int) -> dict[str, float]:
        works: dict[str, Work] = {f"{name}.bare": partial(bare_round_trip, self._connection, plain)}
        for key, tasks in compared.items():
            works[f"{key}.argument"] = tasks.as_argument
            works[f"{key}.result"] = tasks.as_result
        figures = await compare(works, repeats=repeats, unit_s=1e-3, with_server=True)
        for tasks in compared.values():
            tasks.check()
        return figures


async def main(names: list[str]) -> None:
    """Runs the workloads with these names."""
    connection = await asyncpg.connect(DSN)
    await connection.execute("CREATE TABLE bare (id bigserial PRIMARY KEY, value jsonb NOT NULL)")
    workloads, figures = Workloads(connection), {}
    async with app, asyncio.TaskGroup() as group:
        worker = app.worker()
        group.create_task(worker.run())
        for name in names:
            figures |= await getattr(workloads, name)()
        worker.stop()
    await connection.close()
    print(json.dumps(figures))


if __name__ == "__main__":
    uvloop.run(main(sys.argv[1:]))
