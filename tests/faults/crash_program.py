"""Jobs that kill their process, the jobs beside them, quiet tasks and at-most-once jobs."""

import asyncio
import ctypes
import os
import resource
import signal
import time
from pathlib import Path

import rota

RECORDS = "FAULTS_RECORDS"

app = rota.App(defaults={"at_most_once": False})
OPTIONS = {"limit": 300, "retry": rota.Fixed(0)}


def record_start() -> None:
    with Path(os.environ[RECORDS], f"{rota.current().id}.starts").open("a") as file:
        file.write(f"{os.getpid()}\n")


def is_set(flag: str | None) -> bool:
    return flag is None or Path(os.environ[RECORDS], flag).exists()


def die(how: str | None) -> None:
    if how == "exit":
        os._exit(1)
    if how == "segfault":
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        ctypes.string_at(0)
    if how == "kill":
        os.kill(os.getpid(), signal.SIGKILL)


def work(seconds: float = 0, until: str | None = None, death: str | None = None) -> None:
    record_start()
    die(death)
    time.sleep(seconds)
    while not is_set(until):
        time.sleep(0.02)


@app.task(**OPTIONS)
def plain(seconds: float = 0, until: str | None = None, death: str | None = None) -> None:
    work(seconds, until, death)


@app.task(**OPTIONS)
async def coroutine(seconds: float = 0, until: str | None = None, death: str | None = None) -> None:
    record_start()
    die(death)
    await asyncio.sleep(seconds)
    while not is_set(until):
        await asyncio.sleep(0.02)


@app.task(isolation="thread", **OPTIONS)
def pinned(seconds: float = 0, death: str | None = None) -> None:
    work(seconds, death=death)


@app.task(isolation="process")
def in_child(seconds: float) -> None:
    work(seconds)


@app.task
def exhausts_memory() -> None:
    held = b"x" * 200_000_000
    work(until="never")
    del held


@app.task(lease_s=2)
async def with_lease(seconds: float) -> None:
    await asyncio.sleep(seconds)


@app.job(lease_s=5)
async def with_long_lease() -> None:
    await asyncio.Event().wait()


@app.job(fair=True)
async def with_steps(ctx: rota.Context) -> int:
    await ctx.step("first", record_start)
    await ctx.sleep("pause", 0.01)
    return os.getpid()


@app.task(isolation="thread", **OPTIONS)
def dies_at_each_step() -> None:
    def die_once(name: str) -> None:
        if not is_set(name):
            Path(os.environ[RECORDS], name).touch()
            die("kill")

    for name in "abcd":
        rota.current().step_sync(name, die_once, name)


@app.job
async def needs_worker(ctx: rota.Context) -> None:
    ctx._host.commands()


@app.task(at_most_once=True)
def plain_once(until: str | None = None) -> None:
    work(until=until)


@app.task(at_most_once=True)
async def coroutine_once(until: str | None = None) -> None:
    await coroutine(until=until)


@app.task(at_most_once=True, isolation="process")
def child_once(until: str | None = None) -> None:
    work(until=until)
