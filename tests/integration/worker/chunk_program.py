"""Chunk tasks whose items say what happens to them. Each exists in a coroutine, a thread and a child process."""

import asyncio
import json
import os
import re
import signal
import time
from contextlib import suppress
from pathlib import Path
from typing import TypedDict

import rota

app = rota.App(defaults={"max_tries": 2, "retry": rota.Fixed(0)})


class Item(TypedDict):
    do: str
    key: str


def record(items):
    with open("calls", "a") as calls:
        calls.write(json.dumps([item["key"] for item in items]) + "\n")


def is_first_time(item):
    path = Path(f"{item['key']}.seen")
    try:
        path.touch(exist_ok=False)
    except FileExistsError:
        return False
    return True


def must_wait(items):
    return any(item["do"] in ("hang", "wait") and not Path(f"{item['key']}.go").exists() for item in items)


def entry(item):  # noqa: PLR0912 - one arm for each
    """Changes the item, as a function may that is called with it only once."""
    do = item.pop("do")
    match do:
        case "error":
            return ValueError("bad entry")
        case "final error":
            return KeyError("bad key")
        case "fail":
            return rota.Fail("refused")
        case "cancelled":
            return rota.Cancelled("not needed")
        case "snooze" if is_first_time(item):
            return rota.Snooze(0)
        case "again":
            return rota.Again(payload={"item": {"do": "ok", "key": item["key"]}})
        case "unstorable":
            return object()
        case "raise":
            raise ValueError("bad item")
        case "raise fail":
            raise rota.Fail("refused")
        case "raise snooze" if is_first_time(item):
            raise rota.Snooze(0)
        case "raise cancellation":
            raise asyncio.CancelledError
        case "cancel and raise":
            if rota.current().job.task.startswith("in_loop"):
                asyncio.current_task().cancel()
            raise ValueError("bad item")
        case "exit":
            os._exit(3)
        case "kill worker":
            os.kill(os.getpid(), signal.SIGKILL)
        case "hold the GIL":
            re.match(r"(a+)+$", "a" * 64 + "b")
        case "block":
            time.sleep(600)
        case "step":
            rota.current().step_sync("one", int)
        case "id":
            return str(rota.current().job.id)
        case "context":
            return use_context()
        case "user":
            with suppress(BaseException):
                return rota.current().metadata["user"]
        case "metadata":
            return rota.current().metadata
    return {"did": do}


def use_context():
    ctx = rota.current()
    ctx.log.info("called", rows=7)
    ctx.progress(0.5, "half")
    return {"task": ctx.job.task, "tenant": ctx.job.tenant, "region": ctx.metadata["region"]}


def entries(items):
    return [entry(item) for item in items if item["do"] != "omit"]


async def in_loop(items: list[Item]):
    record(items)
    while must_wait(items):
        await asyncio.sleep(0.01)
        if rota.current().job.task == "renews":
            rota.current().progress()
    return entries(items)


def in_thread(items: list[Item]):
    record(items)
    while must_wait(items):
        if rota.current().should_stop:
            Path(f"{items[0]['key']}.stopping").touch()
            while must_wait([item for item in items if item["do"] == "wait"]):
                time.sleep(0.01)
            return [rota.Fail("stopped")] * len(items)
        time.sleep(0.01)
    return entries(items)


def in_child(items: list[Item]):
    return in_thread(items)


for function, options in (in_loop, {}), (in_thread, {}), (in_child, {"isolation": "process"}):
    for size in 1, 8:
        name = f"{function.__name__}_{size}"
        app.chunk_task(function, name=name, size=size, wait_s=0, limit=2, fail_on=[KeyError], **options)

app.chunk_task(in_loop, name="one_slot", size=4, wait_s=0, limit=1)
app.chunk_task(in_loop, name="backs_off", size=8, wait_s=0, retry=rota.Fixed(3600), rate=rota.Rate(4, 3600))
app.chunk_task(in_loop, name="rated", size=8, wait_s=0, rate=rota.Rate(2, 3600))
app.chunk_task(in_loop, name="short_lease", size=4, wait_s=0, lease_s=2, max_tries=1, limit=1)
app.chunk_task(in_thread, name="short_lease_in_thread", size=4, wait_s=0, lease_s=2, max_tries=1, limit=1)
app.chunk_task(in_loop, name="renews", size=4, wait_s=0, lease_s=600, heartbeat_s=0.1)


@app.chunk_task(size=8, wait_s=0)
async def fan_out(numbers: list[int]):
    await asyncio.gather(*(app.enqueue("unserved", number) for number in numbers))


@app.middleware
def guard(ctx):
    metadata = ctx.metadata
    if "guarded" in metadata and "secret" in ctx.job.payload:
        raise rota.Fail(f"blocked {ctx.id}")
    yield
    if "checked" in metadata and "-1" in ctx.job.payload:
        raise rota.Fail(f"rejected {ctx.id}")
