"""The application for test_twenty_thousand_with_bad_jobs.py: many good jobs, and some that never stop voluntarily.

Each handler records its steps in the folder named by FAULTS_RECORDS.
"""

import asyncio
import os
import subprocess
import time
from pathlib import Path
from typing import Final

import rota
from tests.faults.records import END, MOVE, START, Recorder

LEASE_S: Final = 4.0
"""Long enough for a busy machine to give back the innocent jobs in the last part of the lease."""
HEARTBEAT_S: Final = 1.0
SOON: Final = rota.Fixed(0.1)
STEP_S: Final = 0.05
MANY_TRIES: Final = 100

app = rota.App()
recorder = Recorder(Path(os.environ["FAULTS_RECORDS"]))


@app.job(limit=16, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=MANY_TRIES, retry=SOON)
async def good(ctx: rota.Context) -> None:
    """A short job with two steps."""
    recorder.record(START, ctx.job)
    await asyncio.sleep(0.002)
    recorder.record(END, ctx.job)


@app.job(limit=4, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=MANY_TRIES, retry=SOON)
def good_thread(ctx: rota.Context) -> None:
    """Like `good`, but runs in a thread."""
    recorder.record(START, ctx.job)
    time.sleep(0.002)
    ctx.progress()
    recorder.record(END, ctx.job)


@app.job(limit=1, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, retry=SOON)
async def blocker(ctx: rota.Context) -> None:
    """Blocks the event loop."""
    recorder.record(START, ctx.job)
    while True:
        time.sleep(STEP_S)
        recorder.record(MOVE, ctx.job)


@app.job(limit=1, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, retry=SOON)
def endless(ctx: rota.Context) -> None:
    """A thread that ignores requests to stop."""
    recorder.record(START, ctx.job)
    while True:
        time.sleep(STEP_S)
        recorder.record(MOVE, ctx.job)


@app.job(limit=2, lease_s=2 * LEASE_S, heartbeat_s=HEARTBEAT_S, retry=SOON, isolation="process")
def parent(ctx: rota.Context) -> None:
    """A child process that ignores requests to stop and SIGTERM, with a grandchild in a new session."""
    recorder.record(START, ctx.job)
    subprocess.Popen(["sleep", "3600"], start_new_session=True)
    while True:
        time.sleep(STEP_S)
        recorder.record(MOVE, ctx.job)
