"""The application for the worker fault tests. Each kind is one type of work or misbehaviour.

Handlers record their steps in the folder named by FAULTS_RECORDS, where tests also create the flag files that handlers
wait for.
"""

import asyncio
import ctypes
import multiprocessing
import os
import resource
import signal
import subprocess
import sys
import threading
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain, repeat
from mmap import mmap
from pathlib import Path
from types import SimpleNamespace

import rota
from rota.io import clock
from rota.io.postgres import database
from rota.model.lease import LeaseTable
from rota.queue.io.store import Store
from rota.worker.io import worker
from rota.worker.io.execution import executor
from rota.worker.io.leases import heartbeat, retirement
from rota.worker.io.leases.table import LockedLeaseTable
from tests.faults.records import END, MOVE, PULSE, START, STOPPED, Recorder

LEASE_S = 2.0
HEARTBEAT_S = 0.5
FENCED_S = 6.0
"""A lease for a stuck thread, which leaves its process time for the final writes on a busy machine."""
CALM_S = 20.0
"""A lease long enough for the watchdog to see which thread is busy, and for a margin of five seconds."""
CALM_ASLEEP_S = 14
"""The watchdog samples CPU time in the eighteenth second of that lease, so the handler can sleep until then."""
LONG_S = 60.0
"""A lease that outlasts a test."""
SLEPT_S = 3 * 3600.0
SOON = rota.Fixed(0.1)
STEP_S = 0.03

app = rota.App()
folder = Path(os.environ["FAULTS_RECORDS"])
recorder = Recorder(folder)

if "FAULTS_TIMEOUT_S" in os.environ:
    # Shorten the timeouts after which a worker gives up on a dead connection.
    database.COMMAND_TIMEOUT_S = float(os.environ["FAULTS_TIMEOUT_S"])
    database.CONNECT_TIMEOUT_S = float(os.environ["FAULTS_TIMEOUT_S"])

if "FAULTS_GRACE_S" in os.environ:
    # Shorten the grace periods that have no setting.
    executor.KILL_GRACE_S = heartbeat.TAKEN_GRACE_S = float(os.environ["FAULTS_GRACE_S"])  # type: ignore[attr-defined, misc]

if "FAULTS_LOOP_BLOCKED_S" in os.environ:
    executor.LOOP_BLOCKED_S = float(os.environ["FAULTS_LOOP_BLOCKED_S"])

if "FAULTS_DRAIN_S" in os.environ:
    retirement.DRAIN_S = float(os.environ["FAULTS_DRAIN_S"])  # type: ignore[misc]

if "FAULTS_MARGIN_S" in os.environ:
    # Stop jobs earlier, which leaves an exiting process more than the default half second for its final writes.
    worker.LockedLeaseTable = lambda: LockedLeaseTable(LeaseTable(margin_s=float(os.environ["FAULTS_MARGIN_S"])))

if "FAULTS_STAND_STILL" in os.environ:
    # Suspend the process (SIGSTOP) between its final writes and its exit, and let it run briefly after it resumes.
    # Reading the database's clock is one of the heartbeat thread's last steps.
    read_clock = Store.clock

    async def suspend_then_read_clock(store: Store) -> object:
        if threading.current_thread().name == "rota-heartbeat":
            os.kill(os.getpid(), signal.SIGSTOP)
            time.sleep(10 * STEP_S)
        return await read_clock(store)

    Store.clock = suspend_then_read_clock  # type: ignore[assignment, method-assign]

if "FAULTS_SLEEPER" in os.environ:
    # Simulate a machine that slept for hours. Once the file `slept` exists, only the lease clock has advanced.
    true_clock = clock.lease_clock

    def slept_clock() -> float:
        return true_clock() + (SLEPT_S if (folder / "slept").exists() else 0.0)

    for module in list(sys.modules.values()):
        if getattr(module, "lease_clock", None) is true_clock:
            module.lease_clock = slept_clock  # type: ignore[attr-defined]


@dataclass
class Work:
    """How long to work: for `seconds`, or until the flag file `until` exists."""

    seconds: float = 60.0
    until: str | None = None
    progress: bool = True
    deaf: bool = False
    """Ignores `should_stop`, and reports no progress."""

    def done(self, began: float) -> bool:
        """Whether the work is done."""
        return time.monotonic() - began > self.seconds or (self.until is not None and (folder / self.until).exists())


def hold(ctx: rota.Context, *, asleep_s: int = 0) -> None:
    """Holds the GIL forever, in a loop that runs entirely in C, and keeps writing the monotonic time to a file.

    For the first `asleep_s` seconds it sleeps while holding the GIL, which leaves the CPU to other tests.
    """
    path = folder / f"{ctx.id}-{ctx.job.lease.epoch}{PULSE}"
    path.write_bytes(bytes(8))
    # A memoryview writes all eight bytes at once. `struct` would clear them first, and a kill could come in between.
    with path.open("r+b") as file, mmap(file.fileno(), 8) as pulse, memoryview(pulse).cast("d") as beat:
        beats = map(beat.__setitem__, repeat(0), iter(time.monotonic, None))
        deque(chain(map(ctypes.PyDLL(None).sleep, [asleep_s]), beats), maxlen=0)


@app.job(limit=20, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON)
async def work(ctx: rota.Context, job: Work) -> str:
    """Works in small steps."""
    recorder.record(START, ctx.job)
    began = time.monotonic()
    try:
        while not job.done(began):
            await asyncio.sleep(STEP_S)
            recorder.record(MOVE, ctx.job)
            if job.progress:
                ctx.progress()
    except BaseException:
        recorder.record(STOPPED, ctx.job)
        raise
    recorder.record(END, ctx.job)
    return f"by {os.getpid()}"


@app.job(limit=20, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON)
def plain(ctx: rota.Context, job: Work) -> str | None:
    """Like `work`, but runs in a thread."""
    recorder.record(START, ctx.job)
    began = time.monotonic()
    while not job.done(began):
        time.sleep(STEP_S)
        if ctx.should_stop and not job.deaf:
            recorder.record(STOPPED, ctx.job)
            return None
        recorder.record(MOVE, ctx.job)
        if job.progress and not job.deaf:
            try:
                ctx.progress()
            except rota.LeaseLost:  # The stop has arrived since the check above.
                recorder.record(STOPPED, ctx.job)
                raise
    recorder.record(END, ctx.job)
    return f"by {os.getpid()}"


@app.job(limit=2, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON, isolation="process")
def in_child(ctx: rota.Context, job: Work) -> str | None:
    """Like `work`, but runs in a child process."""
    return plain(ctx, job)


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON)
async def long_work(ctx: rota.Context, job: Work) -> str:
    """Like `work`, with a lease that outlasts the test."""
    return await work(ctx, job)


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON)
def long_plain(ctx: rota.Context, job: Work) -> str | None:
    """Like `long_work`, but runs in a thread."""
    return plain(ctx, job)


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON, isolation="process")
def long_in_child(ctx: rota.Context, job: Work) -> str | None:
    """Like `long_work`, but runs in a child process."""
    return plain(ctx, job)


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON)
async def long_blocker(ctx: rota.Context) -> None:
    """Blocks the event loop, and reports progress."""
    recorder.record(START, ctx.job)
    while True:
        time.sleep(STEP_S)
        with suppress(rota.LeaseLost):
            ctx.progress()


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON)
def long_deaf(ctx: rota.Context) -> None:
    """A thread that reports progress and ignores requests to stop."""
    recorder.record(START, ctx.job)
    while True:
        time.sleep(STEP_S)
        with suppress(rota.LeaseLost):
            ctx.progress()
        recorder.record(MOVE, ctx.job)


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON)
def long_insistent(ctx: rota.Context) -> None:
    """A thread that never returns, but takes a step only after a progress report has been accepted."""
    recorder.record(START, ctx.job)
    while True:
        time.sleep(STEP_S)
        with suppress(rota.LeaseLost):
            ctx.progress()
            recorder.record(MOVE, ctx.job)


@app.job(limit=20, lease_s=30, heartbeat_s=1, max_tries=5, retry=SOON)
async def patient(ctx: rota.Context, job: Work) -> None:
    """Works like `work`, with a lease that outlasts a restart of the database."""
    recorder.record(START, ctx.job)
    began = time.monotonic()
    while not job.done(began):
        await asyncio.sleep(STEP_S)
        ctx.progress()
    recorder.record(END, ctx.job)


@app.job(limit=2, lease_s=30, heartbeat_s=1, max_tries=5, retry=SOON)
def endless(ctx: rota.Context) -> None:
    """A thread that ignores requests to stop, with a lease that outlasts a worker's shutdown."""
    recorder.record(START, ctx.job)
    while True:
        time.sleep(STEP_S)
        recorder.record(MOVE, ctx.job)


@app.job(limit=2, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=3, retry=SOON)
async def deadly(ctx: rota.Context) -> None:
    """Kills its own process, as the kernel does when memory runs out."""
    recorder.record(START, ctx.job)
    os.kill(os.getpid(), signal.SIGKILL)


@app.job(limit=2, lease_s=LONG_S, max_tries=1)
def quits(ctx: rota.Context) -> None:
    """Exits its process with the status of a clean shutdown."""
    os._exit(0)


@app.job(limit=2, lease_s=FENCED_S, heartbeat_s=HEARTBEAT_S, max_tries=1, retry=SOON)
def deaf(ctx: rota.Context) -> None:
    """A thread that ignores requests to stop."""
    recorder.record(START, ctx.job)
    while True:
        time.sleep(STEP_S)


@app.job(limit=2, lease_s=CALM_S, heartbeat_s=HEARTBEAT_S, max_tries=1, retry=SOON)
async def blocker(ctx: rota.Context) -> None:
    """Blocks the event loop with a busy loop, so that other threads get the GIL only when it is preempted."""
    recorder.record(START, ctx.job)
    while True:
        time.monotonic()


@app.job(limit=2, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=2, retry=SOON)
async def hog(ctx: rota.Context) -> None:
    """Holds the GIL."""
    recorder.record(START, ctx.job)
    hold(ctx)


@app.job(limit=2, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=2, retry=SOON)
def plain_hog(ctx: rota.Context) -> None:
    """Like `hog`, but runs in a thread."""
    recorder.record(START, ctx.job)
    hold(ctx)


@app.job(limit=2, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=2, retry=SOON, isolation="process")
def child_hog(ctx: rota.Context) -> None:
    """Like `hog`, but runs in a child process."""
    recorder.record(START, ctx.job)
    hold(ctx)


@app.job(limit=2, lease_s=30, heartbeat_s=1, max_tries=2, retry=SOON)
def late_hog(ctx: rota.Context) -> None:
    """Takes the GIL just before its process exits, when stdout is flushed."""
    sys.stdout = SimpleNamespace(flush=lambda: hold(ctx))
    recorder.record(START, ctx.job)
    threading.Event().wait()


@app.job(limit=2, lease_s=CALM_S, heartbeat_s=CALM_S / 2.5, max_tries=2, retry=SOON, at_most_once=False)
async def calm_hog(ctx: rota.Context) -> None:
    """Holds the GIL under a longer lease."""
    recorder.record(START, ctx.job)
    hold(ctx, asleep_s=CALM_ASLEEP_S)


@app.job(limit=2, lease_s=CALM_S, heartbeat_s=CALM_S / 2.5, max_tries=2, retry=SOON, at_most_once=False)
def plain_calm_hog(ctx: rota.Context) -> None:
    """Like `calm_hog`, but runs in a thread."""
    recorder.record(START, ctx.job)
    hold(ctx, asleep_s=CALM_ASLEEP_S)


@app.job(limit=5, lease_s=2 * LONG_S, max_tries=5, retry=SOON)
async def calm(ctx: rota.Context, job: Work) -> None:
    """Waits under a lease that outlasts a hog's, however long the watchdog takes to give the job back."""
    recorder.record(START, ctx.job)
    began = time.monotonic()
    while not job.done(began):
        await asyncio.sleep(STEP_S)


@app.job(limit=5, lease_s=2 * LONG_S, max_tries=5, retry=SOON)
def plain_calm(ctx: rota.Context, job: Work) -> None:
    """Like `calm`, but runs in a thread."""
    recorder.record(START, ctx.job)
    began = time.monotonic()
    while not job.done(began) and not ctx.should_stop:
        time.sleep(STEP_S)


@app.job(limit=2, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=2, retry=SOON)
async def idler(ctx: rota.Context) -> None:
    """Waits without ever reporting progress."""
    recorder.record(START, ctx.job)
    try:
        await asyncio.sleep(60)
    except asyncio.CancelledError:
        recorder.record(STOPPED, ctx.job)
        raise


@app.job(limit=2, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=1, retry=SOON)
async def stubborn(ctx: rota.Context) -> None:
    """Swallows every exception that is meant to stop it."""
    recorder.record(START, ctx.job)
    while True:
        try:
            await asyncio.sleep(STEP_S)
            recorder.record(MOVE, ctx.job)
        except BaseException:
            recorder.record(STOPPED, ctx.job)


@app.job(limit=5, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=100, retry=SOON)
async def tiny(ctx: rota.Context) -> None:
    """Does almost nothing."""
    recorder.record(START, ctx.job)
    await asyncio.sleep(0)
    recorder.record(END, ctx.job)


@app.job(limit=40, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=5, retry=SOON)
async def waits_for_a_thread(ctx: rota.Context) -> None:
    """Waits for a thread of the event loop's default executor, which has only a few."""
    recorder.record(START, ctx.job)
    await asyncio.to_thread(time.sleep, 10 * LONG_S)


@dataclass(frozen=True)
class Call:
    """Selects the handler's behaviour."""

    how: str


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=1)
async def loses_streams(ctx: rota.Context, payload: Call) -> None:
    """Closes stdout and stderr, or sets them to None."""
    if payload.how == "closed":
        sys.stdout.close()
        sys.stderr.close()
    else:
        sys.stdout = sys.stderr = None  # type: ignore[assignment]


def start_and_stop(how: str) -> object:
    """Terminates a subprocess or a forked process and returns its status, or uses a pool, which does the same."""
    if how == "program":
        with subprocess.Popen(["sleep", "60"]) as program:
            program.terminate()
            return program.wait()
    forking = multiprocessing.get_context("fork")
    if how == "forked":
        forked = forking.Process(target=time.sleep, args=(60,))
        forked.start()
        forked.terminate()
        forked.join()
        return forked.exitcode
    with forking.Pool(2) as pool:
        return pool.map(abs, [-1, -2, -3])


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=1)
def stops_others(ctx: rota.Context, payload: Call) -> object:
    """Runs `start_and_stop` in a thread."""
    return start_and_stop(payload.how)


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=1, isolation="process")
def stops_others_in_a_child(ctx: rota.Context, payload: Call) -> object:
    """Runs `start_and_stop` in a child process."""
    return start_and_stop(payload.how)


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=1)
async def stops_others_in_the_loop(ctx: rota.Context, payload: Call) -> object:
    """Runs `start_and_stop` from a coroutine."""
    return start_and_stop(payload.how)


@dataclass(frozen=True)
class AfterStart:
    """What the handler does after starting its processes."""

    then: str = "waits"


def start_programs(ctx: rota.Context, job: AfterStart) -> None:
    """Starts a subprocess, a daemon that leaves its group and parent, and a fork that inherits all open files.

    Their process IDs are written to the file `left`.
    """
    daemon = subprocess.run(["sh", "-c", "setsid sleep 600 >/dev/null & echo $!"], stdout=subprocess.PIPE, check=True)
    forked = multiprocessing.get_context("fork").Process(target=time.sleep, args=(600,))
    forked.start()
    with subprocess.Popen(["sleep", "600"]) as program:
        (folder / "left").write_text(f"{program.pid} {int(daemon.stdout)} {forked.pid}")
        recorder.record(START, ctx.job)
        if job.then == "crashes":
            os.kill(os.getpid(), signal.SIGKILL)
        elif job.then == "aborts":
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
            os.abort()


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=1)
def starts_programs(ctx: rota.Context, job: AfterStart) -> None:
    """Runs `start_programs` in a thread."""
    start_programs(ctx, job)


@app.job(limit=2, lease_s=LONG_S, heartbeat_s=HEARTBEAT_S, max_tries=1, isolation="process")
def starts_programs_in_child(ctx: rota.Context, job: AfterStart) -> None:
    """Runs `start_programs` in a child process."""
    start_programs(ctx, job)
