"""The watchdog program: `python watchdog_process.py PIPE STATE WORKER json|text`. It imports nothing from Rota.

It reads from the pipe when the worker's heartbeat thread will next check its leases, and kills the worker if that time
passes without an update. It then reads the shared state to find the jobs that may be to blame. A second program,
`watchdog_release`, gives back the other jobs without counting a try. The configuration for that program arrives on the
watchdog's standard input.

A worker that shuts down ends its watchdog. If it dies instead, the second program waits until the processes that it
left behind are gone, and then expires its leases.

This file avoids dataclasses, whose import would be a third of its startup time.
"""

import contextlib
import json
import mmap
import os
import select
import signal
import subprocess
import sys
import time
from datetime import UTC, datetime
from math import inf
from pathlib import Path
from struct import Struct
from typing import Any, Final, NamedTuple

UPDATE: Final = Struct("d")
"""The format of an update from the worker: a time on the lease clock of `rota.io.clock`."""
CLOCK: Final = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
STEP_S: Final = 1.0
"""How often to check that the worker is still the parent. A process forked by a handler may hold the pipe open."""
LATE_S: Final = 0.1
"""A wait that overruns by this much means that the machine slept or is overloaded."""
GRACE_S: Final = 0.5
GRACE_CPU_S: Final = 0.05
"""The wall-clock and CPU time that the heartbeat thread gets to catch up after such a wait or a suspension. It needs
almost no CPU, while a handler that blocks it uses all it can get.
"""
SHORT_STEP_S: Final = 0.02
READ_BYTES: Final = 4096 * UPDATE.size
EXIT_WAIT_S: Final = 5.0
"""How long a killed process may take to disappear. It may have a lot of memory to free."""
PROGRAM_S: Final = 15.0
"""How long giving back the jobs may take, including the start of that program."""
ORPHANS_WAIT_S: Final = 300.0
"""How long to wait for the processes that a dead worker left behind. After that, its leases expire by themselves."""
PREPARE_SHARE: Final = 0.2
PREPARE_MIN_S: Final = 1.0
PREPARE_MAX_S: Final = 8.0
"""How long before a kill to start the release program: a fraction of the time since the worker's last update. A healthy
worker has renewed the lease or stopped the job by then. Below the minimum, it is not started early.
"""
SAMPLE_S: Final = 1.0
"""How long before a kill the watchdog samples the CPU time of each of the worker's threads."""
BUSY_TICKS: Final = 5
"""A thread that has used this many clock ticks (10 ms each) since the sample was holding the GIL."""
ID_BYTES: Final = 16
ENTRY: Final = Struct("16sq")
"""An entry for a job outside the event loop: its ID, and its native thread ID or 0 for a child process."""
ENTRIES_MAX: Final = 1024
"""The number of such entries in the shared state."""
OVERFLOW_AT: Final = ID_BYTES + ENTRIES_MAX * ENTRY.size
OVERFLOW: Final = Struct("q")
STATE_BYTES: Final = OVERFLOW_AT + OVERFLOW.size
"""The shared state holds the ID of the job that the event loop is stepping, the entries, and the number of jobs for
which no entry was free. Zeros mean none.
"""
PROGRAM: Final = """
import json, sys
sys.path[:] = sys.argv[1:]
from rota.worker.io.leases.watchdog_release import main
if config := sys.stdin.read():
    main(json.loads(config))
"""
EVENT: Final = "a handler held the interpreter until its lease was about to end; its process is killed"


class Process(NamedTuple):
    """The state of the worker process: whether it is suspended (SIGSTOP, a debugger), and its CPU time."""

    suspended: bool
    cpu_s: float


class Watch:
    """Decides when the worker must be killed. Pure; all times are on the lease clock."""

    check_by: float = inf
    """When the heartbeat thread has promised to check next."""
    _was_suspended: bool = False
    _grace_until: float = 0.0
    _grace_cpu_s: float = inf

    def wait_s(self, *, now: float) -> float:
        """Returns how long to wait for an update before it is time to sample or to act."""
        if now < self.check_by - SAMPLE_S:
            return min(STEP_S, self.check_by - SAMPLE_S - now)
        if now < self.check_by:
            return self.check_by - now
        return SHORT_STEP_S

    def must_sample(self, *, now: float) -> bool:
        """Returns whether a kill is near. If a handler is holding the GIL, it has started by now."""
        return self.check_by - SAMPLE_S <= now < self.check_by

    def must_kill(self, process: Process, *, now: float, late: bool) -> bool:
        """Returns whether the worker must be killed, given that no update has arrived.

        Args:
            process: The state of the worker process.
            now: The clock.
            late: Whether the watchdog's own wait took longer than it should have.
        """
        if now < self.check_by:
            return False
        if process.suspended:
            self._was_suspended = True
            return False
        if self._was_suspended or late:
            self._was_suspended, self._grace_until = False, now + GRACE_S
            self._grace_cpu_s = process.cpu_s + GRACE_CPU_S
            return False
        return now >= self._grace_until or process.cpu_s >= self._grace_cpu_s

    def update(self, check_by: float) -> None:
        """Records an update from the worker."""
        self.check_by, self._grace_until = check_by, 0.0


def prepare_time(check_by: float, *, updated_at: float) -> float:
    """Returns when to start the release program if no further update arrives; inf for only after a kill."""
    lead_s = min(PREPARE_MAX_S, PREPARE_SHARE * (check_by - updated_at))
    return check_by - lead_s if lead_s >= PREPARE_MIN_S else inf


def main(pipe: int, state: int, worker: int, log_format: str) -> None:
    """Watches the worker until it exits or is killed."""
    config = sys.stdin.read()
    if not config:
        return  # The worker was killed before it could send the configuration.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    given = json.loads(config)
    with contextlib.closing(GiveBack(given)) as give_back:
        watch_worker(pipe, state, worker, log_format, give_back)
        if wait_for_exit(worker):
            give_back.expire()


def watch_worker(pipe: int, state: int, worker: int, log_format: str, give_back: GiveBack) -> None:
    """The loop of `main`."""
    watch, sample, prepare_at = Watch(), dict[int, int](), inf
    while os.getppid() == worker:
        if prepare_at <= time.clock_gettime(CLOCK) < watch.check_by:
            give_back.prepare()
        wait_started_at = time.clock_gettime(CLOCK)
        wait_s = watch.wait_s(now=wait_started_at)
        readable, _, _ = select.select([pipe], [], [], wait_s)
        now = time.clock_gettime(CLOCK)
        if readable:
            data = os.read(pipe, READ_BYTES)
            if not data:
                return
            watch.update(UPDATE.unpack(data[-UPDATE.size :])[0])
            prepare_at = prepare_time(watch.check_by, updated_at=now)
            give_back.close()
            sample = thread_ticks(worker) if watch.must_sample(now=now) else {}
        elif os.getppid() != worker:
            return
        elif watch.must_sample(now=now):
            sample = thread_ticks(worker)
        elif now >= watch.check_by and watch.must_kill(
            process_state(worker), now=now, late=now - wait_started_at > wait_s + LATE_S
        ):
            log_kill(worker, log_format)
            busy = busy_threads(sample, thread_ticks(worker))
            os.kill(worker, signal.SIGKILL)
            with mmap.mmap(state, STATE_BYTES, access=mmap.ACCESS_READ) as memory:
                snapshot = Snapshot.of(memory[:])
            suspects = snapshot.suspects(busy, main=worker)
            if suspects and wait_for_exit(worker):
                give_back.run(suspects=suspects, apart=snapshot.children)
            return


class Snapshot(NamedTuple):
    """A parsed copy of the shared state. Job IDs are hexadecimal strings.

    Attributes:
        step: The job that the event loop was stepping.
        threads: The jobs in threads, by native thread ID.
        children: The jobs in child processes, which may outlive the worker briefly.
        whole: Whether every job had an entry.
    """

    step: str | None
    threads: dict[int, str]
    children: list[str]
    whole: bool

    @classmethod
    def of(cls, state: bytes) -> Snapshot:
        """Parses the shared memory."""
        entries = ENTRY.iter_unpack(state[ID_BYTES:OVERFLOW_AT])
        apart = [(job_id.hex(), thread) for job_id, thread in entries if any(job_id)]
        return cls(
            # The first eight bytes are cleared when a step ends. They are never all zero in a job ID.
            state[:ID_BYTES].hex() if any(state[:8]) else None,
            {thread: job_id for job_id, thread in apart if thread},
            [job_id for job_id, thread in apart if not thread],
            OVERFLOW.unpack(state[OVERFLOW_AT:])[0] == 0,
        )

    def suspects(self, busy: set[int], *, main: int) -> set[str]:
        """Returns the jobs of which one held the GIL, or an empty set if that is unknown.

        It is unknown if the culprit may be a task or thread that some job started.

        Args:
            busy: The threads that used CPU time.
            main: The event loop's thread.
        """
        if not self.whole:
            return set()
        if not busy:
            # The culprit is blocked in C code without releasing the GIL.
            return set() if self.step is None else {self.step, *self.threads.values()}
        found = {self.step if thread == main else self.threads.get(thread) for thread in busy}
        return set() if None in found else {job_id for job_id in found if job_id is not None}


def thread_ticks(worker: int) -> dict[int, int]:
    """Returns the CPU time of each thread of a process, in clock ticks. Empty on systems without /proc."""
    found = {}
    with contextlib.suppress(OSError):
        for thread in os.listdir(f"/proc/{worker}/task"):
            with contextlib.suppress(OSError):
                stat = Path(f"/proc/{worker}/task/{thread}/stat").read_text(errors="replace").rpartition(")")[2].split()
                found[int(thread)] = int(stat[11]) + int(stat[12])
    return found


def busy_threads(before: dict[int, int], after: dict[int, int]) -> set[int]:
    """Returns the threads that used CPU time between two samples."""
    return {thread for thread, ticks in after.items() if ticks - before.get(thread, ticks) >= BUSY_TICKS}


def wait_for_exit(worker: int) -> bool:
    """Waits until the worker has exited, so that none of its jobs is running. Returns False on a timeout."""
    gives_up_at = time.clock_gettime(CLOCK) + EXIT_WAIT_S
    while os.getppid() == worker:
        if time.clock_gettime(CLOCK) > gives_up_at:
            return False
        time.sleep(SHORT_STEP_S)
    return True


class GiveBack:
    """Runs the program that gives back jobs.

    It can be started before the kill, because on a busy machine its imports take longer than the leases have left
    afterwards.

    Args:
        config: The configuration that the worker sent at startup.
    """

    def __init__(self, config: dict[str, Any]) -> None:
        self._config = config
        self._process: subprocess.Popen[bytes] | None = None

    def prepare(self) -> None:
        """Starts the program unless it is running. It then waits for `run`."""
        if self._process is None:
            with contextlib.suppress(OSError):
                self._process = subprocess.Popen(  # noqa: S603 - our own interpreter
                    [sys.executable, "-I", "-c", PROGRAM, *self._config["path"]],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.DEVNULL,
                )

    def run(self, *, suspects: set[str], apart: list[str]) -> None:
        """Gives back all jobs but the suspects and those in child processes. If that fails, the leases expire."""
        self._send({**self._config, "suspects": sorted(suspects), "apart": apart})

    def expire(self) -> None:
        """Makes the worker's remaining leases expire, once its orphans are gone. They have this process's parent."""
        self._send({**self._config, "adopter": os.getppid()}, timeout_s=ORPHANS_WAIT_S + PROGRAM_S)

    def _send(self, request: dict[str, Any], *, timeout_s: float = PROGRAM_S) -> None:
        self.prepare()
        if self._process is not None:
            with contextlib.suppress(OSError, subprocess.TimeoutExpired):
                self._process.communicate(json.dumps(request).encode(), timeout=timeout_s)
        self.close()

    def close(self) -> None:
        """Kills the program if it is running."""
        process, self._process = self._process, None
        if process is not None:
            with process:
                process.kill()


def process_state(pid: int) -> Process:
    """Returns the state of a process."""
    try:
        # Parse the fields after the command name, which may contain any character: state, …, utime, stime.
        stat = Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(")")[2].split()
    except FileNotFoundError:
        argv = ["/bin/ps", "-o", "state=", "-p", str(pid)]
        state = subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=False).stdout.strip()  # noqa: S603
        return Process(state[:1] == "T", 0.0)
    return Process(stat[0] in ("T", "t"), (int(stat[11]) + int(stat[12])) / os.sysconf("SC_CLK_TCK"))


def log_kill(worker: int, log_format: str) -> None:
    """Logs that the worker is being killed."""
    now = datetime.now(UTC)
    if log_format == "json":
        fields = {"pid": worker, "logger_name": "rota.warden", "event": EVENT, "level": "critical"}
        line = json.dumps({**fields, "timestamp": now.isoformat().replace("+00:00", "Z")})
    else:
        line = f"{now.astimezone():%H:%M:%S} [critical ] {EVENT} pid={worker}"
    # The worker must be killed even if the log cannot be written.
    with contextlib.suppress(OSError):
        print(line, file=sys.stderr, flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]), sys.argv[4])
