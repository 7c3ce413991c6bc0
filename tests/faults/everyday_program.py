"""Healthy handlers, for tests in which only the network, the database or the process tree is at fault."""

import asyncio
import os
import subprocess
import time
from pathlib import Path

import rota
from tests.faults.records import MOVE, START, Recorder

app = rota.App()
folder = Path(os.environ["FAULTS_RECORDS"])
recorder = Recorder(folder)
BACKGROUND = "sleep 0.2 >/dev/null & echo $!"


@app.job(limit=2, lease_s=3, max_tries=1)
async def short_lease(ctx: rota.Context) -> None:
    recorder.record(START, ctx.job)
    await asyncio.sleep(0)


@app.job(limit=20, lease_s=12, heartbeat_s=1, max_tries=1)
async def reports_progress(ctx: rota.Context) -> None:
    recorder.record(START, ctx.job)
    while not (folder / "go").exists():
        await asyncio.sleep(0.05)
        recorder.record(MOVE, ctx.job)
        ctx.progress()


@app.job(limit=5, max_tries=1)
async def instant(ctx: rota.Context) -> None:
    await asyncio.sleep(0)


def leave_an_orphan() -> dict[str, int]:
    """Starts background processes and counts those that are never reaped. Only then waits for its own child."""
    child = subprocess.Popen(["sh", "-c", "exit 7"], start_new_session=True)
    orphans = [
        int(subprocess.run(command, shell=True, stdout=subprocess.PIPE, check=True).stdout)
        for command in (BACKGROUND, f"setsid {BACKGROUND}")
    ]
    give_up_at = time.monotonic() + 30
    while (left := sum(map(exists, orphans))) and time.monotonic() < give_up_at:
        time.sleep(0.05)
    return {"zombies": left, "status": child.wait()}


def exists(pid: int) -> bool:
    """Returns whether a process is in the process table, even as a zombie."""
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


@app.job(max_tries=1)
async def orphan_of_coroutine(ctx: rota.Context) -> dict[str, int]:
    child = await asyncio.create_subprocess_exec("sh", "-c", "sleep 0.1; exit 7")
    found = await asyncio.to_thread(leave_an_orphan)
    assert await child.wait() == 7
    return found


@app.job(max_tries=1)
def orphan_of_thread(ctx: rota.Context) -> dict[str, int]:
    return leave_an_orphan()


@app.job(max_tries=1, isolation="process")
def orphan_of_process(ctx: rota.Context) -> dict[str, int]:
    return leave_an_orphan()
