"""The heartbeat thread, which renews a worker's leases and ensures that no job outlives its lease.

It shares only a lock and the GIL with the handlers, so neither a blocked event loop nor a busy thread can starve it. If
a handler holds the GIL, the `watchdog` process kills the worker instead.

If a job cannot be stopped in any other way, this thread exits the process: for a stuck thread, when `retirement` has
let the other jobs finish. It first freezes all jobs, and then gives back the others with a delay, so that they restart
after the process is gone. It also polls for cancelled jobs when the event loop has not done so for a while.

`rota.model.lease.LeaseTable` has the timing rules. Log events and the connection's name call this thread the "heart".
"""

import asyncio
import contextlib
import os
import sys
import threading
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, replace
from math import inf
from random import Random
from typing import Final

from rota.errors import RotaError
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Target
from rota.io.process.system.kill_timer import KillTimer
from rota.io.timeouts import is_set_within
from rota.model.ids import Holder, JobId
from rota.model.lease import Lease, Loss, Renewal
from rota.queue.io.rows import has_outcome_already
from rota.queue.io.store import Store
from rota.queue.job import Finish, Release, State
from rota.worker.io.leases.lock_file import LockFile
from rota.worker.io.leases.renewals import Answers, RenewalConnection
from rota.worker.io.leases.table import LockedLeaseTable
from rota.worker.io.leases.watchdog import Watchdog

FENCE_EXIT: Final = 70
"""The exit status of a process that exits so that a job cannot outlive its lease (EX_SOFTWARE in sysexits.h)."""
FENCE_WAIT_S: Final = 2.0
"""Jobs that an exiting process gives back may restart after this delay. The process must be gone by then."""
LOG_EVERY: Final = 10
"""Only one in this many consecutive renewal failures is logged."""
FINAL_WRITES_SHARE: Final = 0.8
"""The fraction of the remaining lease time that an exiting process may spend on its final writes."""
TAKEN_GRACE_S: Final = 3.0
"""How long a job may take to stop after the database has refused its renewal."""
TAKEN_LEFT_S: Final = 1.0
"""The lease time assumed to remain for such a job, so that the other jobs can still be given back."""
EXPIRED_LEFT_S: Final = 0.5
"""The lease time assumed to remain if the lease expired while the process was suspended."""
CANCEL_POLL_S: Final = 1.0
"""How often this thread polls for cancelled jobs while the event loop does not."""
STOP_MAX_S: Final = 10.0
"""How long the thread may take to stop. A statement in flight is abandoned with its connection."""
STOP_CHECK_S: Final = 0.01
"""How often to check whether the thread has stopped."""
PAUSE_MAX_S: Final = 0.5
"""The longest pause between two checks of the lease table. The shortest lease is one second."""
WAKE_MARGIN_S: Final = 0.3
"""How much longer than planned a pause may last on a busy machine."""
PAUSE_MIN_S: Final = 0.01
"""The shortest pause between two checks, which lets other threads take the GIL."""

log = get_logger("rota.worker")


@dataclass(frozen=True, slots=True)
class FinalWrites:
    """What a process writes before it exits because of a stuck job.

    Attributes:
        finishes: The completions of ended tries, including the stuck job's.
        releases: The jobs to give back.
        killing: The thread that kills the child processes in the meantime.
    """

    finishes: list[Finish]
    releases: list[Release]
    killing: threading.Thread


class HeartbeatThread:
    """The heartbeat thread of one worker. All callbacks are called from this thread.

    Args:
        leases: The worker's lease table.
        target: The database, to which the thread opens its own connection.
        holder: The holder of the leases.
        lock_file: Created and deleted together with the watchdog.
        through_pool: Sends renewals through the worker's pool when the thread's own connection fails.
        stop: Called with a job that must stop and the reason, possibly more than once.
        cancelled: Called with a job that was cancelled, possibly more than once.
        loop_late: Returns whether the event loop is overdue in polling for cancelled jobs.
        stuck: Called when a lease is about to expire, with the time at which its job was first asked to stop. Returns
            whether only exiting the process can stop the job.
        must_exit: Called while a thread is stuck under a kept lease. Returns whether the process must exit.
        final_writes: Freezes all jobs, even against a later suspension, and returns what to write before exiting.
        on_final_writes: Called with the final writes that failed their jobs. It may return a thread that reports them.
        random: The source of backoff jitter.
    """

    def __init__(
        self,
        leases: LockedLeaseTable,
        *,
        target: Target,
        holder: Holder,
        lock_file: LockFile,
        through_pool: Callable[[Sequence[Renewal]], Awaitable[Answers]],
        stop: Callable[[Lease, Loss], None],
        cancelled: Callable[[JobId], None],
        loop_late: Callable[[], bool],
        stuck: Callable[[Lease, float], bool],
        must_exit: Callable[[], bool],
        final_writes: Callable[[Lease], FinalWrites],
        on_final_writes: Callable[[list[Finish]], threading.Thread | None],
        random: Random,
        owns_process: bool = False,
    ) -> None:
        self._leases = leases
        self._connection = RenewalConnection(
            replace(target, application="rota heart"), holder=holder, through_pool=through_pool, random=random
        )
        self._connected: Future[Exception | None] = Future()
        """Resolved when the first connection attempt has ended: with its error, or None on success."""
        self._connected.set_running_or_notify_cancel()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._woken = asyncio.Event()
        self._holder = holder
        self._stop = stop
        self._cancelled = cancelled
        self._loop_late = loop_late
        self._stuck = stuck
        self._must_exit = must_exit
        self._final_writes = final_writes
        self._on_final_writes = on_final_writes
        self._thread: threading.Thread | None = None
        self._lock_file = lock_file
        self._watchdog = Watchdog(
            leases.watchdog_state,
            target=replace(target, application="rota warden"),
            holder=holder,
            lock_file=lock_file,
            owns_process=owns_process,
        )
        self._timer = KillTimer()
        self._stopping = threading.Event()
        self._renewing: asyncio.Task[None] | None = None
        self._keeping: asyncio.Task[None] | None = None
        self._polling: asyncio.Task[None] | None = None
        self._polled_at = 0.0
        self._taken: dict[Lease, float] = {}
        """When each lease was reported lost. The table has dropped these leases, but their jobs may still run."""
        self._failures = 0

    def start(self) -> None:
        """Starts the watchdog and the thread."""
        if self._thread is None:
            self._lock_file.create()
            self._watchdog.start()
            self._leases.notify_watchdog = self._watchdog.announce
            self._leases.wake_heartbeat = self._wake_before
            self._leases.set_kill_timer = self._timer.set
            self._thread = threading.Thread(target=self._run, name="rota-heartbeat", daemon=True)
            self._thread.start()

    async def connected(self) -> None:
        """Waits until the renewal connection is open. Call it after `start`.

        Raises:
            DatabaseError: The connection could not be opened.
            SettingsError: The connection settings are invalid.
        """
        error = await asyncio.wrap_future(self._connected)
        if error is not None:
            raise error

    async def stop(self) -> None:
        """Stops the thread, and the watchdog unless the process is about to exit. Idempotent, and safe before
        `start`.
        """
        self._stopping.set()
        self._wake()
        thread, self._thread = self._thread, None
        # Poll instead of joining in the default executor, whose threads may all be occupied by handlers.
        gives_up_at = lease_clock() + STOP_MAX_S
        try:
            while thread is not None and thread.is_alive() and lease_clock() < gives_up_at:  # noqa: ASYNC110 - a thread
                await asyncio.sleep(STOP_CHECK_S)
        finally:
            # Without the thread's updates, the watchdog and the timer would kill this process. That is intended if it
            # has given back jobs that still run in it, because one of them could take the GIL and prevent the exit.
            if self._leases.table.exit_by == inf:
                self._watchdog.close()
                self._lock_file.delete()
                self._timer.close()

    def _run(self) -> None:
        try:
            asyncio.run(self._run_checks())
        except Exception:
            log.critical("the heart failed; this process ends", exc_info=True)
            # Without this thread, nothing would stop jobs before their leases expire.
            os._exit(FENCE_EXIT)

    async def _run_checks(self) -> None:
        self._loop = asyncio.get_running_loop()
        connecting = asyncio.create_task(self._stay_connected())
        asked_since: dict[Lease, float] = {}
        try:
            while not self._stopping.is_set():
                self._woken.clear()
                now, store = lease_clock(), self._connection.store
                with self._leases.lock:
                    self._leases.table.keep_alive(now=now)
                    overdue = self._leases.table.overdue(now=now)
                    self._leases.table.keep(overdue, now=now)
                    ending = self._leases.table.ending(now=now) if overdue else []
                    due = self._leases.table.due(now=now) if _is_over(self._renewing) else []
                    self._leases.checked()
                if self._watchdog.gone:
                    self._start_watchdog()
                if due:
                    self._renewing = asyncio.create_task(self._renew(due, self._connection.renew))
                if self._polling is None and now - self._polled_at >= CANCEL_POLL_S and self._loop_late():
                    self._polled_at = now
                    self._polling = asyncio.create_task(self._poll_cancels(store))
                asked_since = {lease: asked_since.get(lease, now) for lease, _ in overdue}
                for lease, loss in overdue:
                    self._stop(lease, loss)
                for lease in ending:
                    if self._stuck(lease, asked_since.get(lease, now)):
                        await self._exit_process(store, lease)
                await self._exit_if_taken(store, now)
                await self._check_kept(store, now)
                await is_set_within(self._woken, self._pause_s())
        finally:
            for task in (connecting, self._renewing, self._keeping, self._polling):
                if task is not None:
                    task.cancel()
            await self._connection.close()

    async def _stay_connected(self) -> None:
        try:
            await self._connection.open()
        except Exception as error:
            self._connected.set_result(error)
        else:
            self._connected.set_result(None)
            await self._connection.keep_open()

    def _wake_before(self, check_by: float) -> None:
        """Wakes the thread if its pause could last until nearly `check_by`, when the watchdog would kill the
        process.
        """
        if check_by - lease_clock() < PAUSE_MAX_S + WAKE_MARGIN_S:
            self._wake()

    def _wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # The thread's loop has closed.
            if self._loop is not None:
                self._loop.call_soon_threadsafe(self._woken.set)

    def _start_watchdog(self) -> None:
        self._watchdog.start()
        with self._leases.lock:
            self._leases.announce(self._leases.check_by)

    async def _exit_if_taken(self, store: Store, now: float) -> None:
        for lease in [lease for lease, since in self._taken.items() if now - since >= TAKEN_GRACE_S]:
            if self._stuck(lease, self._taken.pop(lease)):
                await self._exit_process(store, lease)

    async def _check_kept(self, store: Store, now: float) -> None:
        with self._leases.lock:
            due = self._leases.table.kept_due(now=now) if _is_over(self._keeping) else []
            stuck = self._leases.table.stuck(now=now)
        if due:
            self._keeping = asyncio.create_task(self._renew(due, self._connection.keep))
        if stuck and self._must_exit():
            await self._exit_process(store, stuck[0])

    def _pause_s(self) -> float:
        with self._leases.lock:
            check_at, pace_s = self._leases.table.next_check(), self._leases.table.pace_s()
            check_by = self._leases.check_by
        now = lease_clock()
        # The watchdog expects a check by the announced time, even if the job that caused it has ended since.
        longest_s = max(PAUSE_MIN_S, (check_by - now) / 2)
        if check_at is None or pace_s is None:
            return min(longest_s, PAUSE_MAX_S / 2)
        return min(longest_s, PAUSE_MAX_S, pace_s, max(PAUSE_MIN_S, check_at - now))

    async def _renew(self, renewals: list[Renewal], send: Callable[[list[Renewal]], Awaitable[Answers]]) -> None:
        try:
            replies = await send(renewals)
        except (RotaError, OSError) as error:
            if self._failures % LOG_EVERY == 0:
                log.warning("heartbeats could not be written", jobs=len(renewals), error=str(error))
            self._failures += 1
            with self._leases.lock:
                self._leases.table.unanswered(renewals, now=lease_clock())
        except Exception:
            # Survive any error, so that the deadlines are still enforced.
            log.exception("heartbeats failed", jobs=len(renewals))
            with self._leases.lock:
                self._leases.table.unanswered(renewals, now=lease_clock())
        else:
            self._failures = 0
            kept = {job_id: asked for job_id, asked in replies.items() if asked is not None}
            # A None is not a refusal: another transaction has locked that job's row.
            locked = replies.keys() - kept.keys()
            answered = [renewal for renewal in renewals if renewal.lease.job_id not in locked]
            with self._leases.lock:
                unanswered = [renewal for renewal in renewals if renewal.lease.job_id in locked]
                self._leases.table.unanswered(unanswered, now=lease_clock())
                lost = self._leases.table.renewed(answered, kept=kept, now=lease_clock())
                # Publish the new deadlines now. If the reply was late, the next check may come after the old ones.
                self._leases.checked()
            for lease in lost:
                self._taken[lease] = lease_clock()
                self._stop(lease, Loss.TAKEN)
            for job_id, cancel_asked in kept.items():
                if cancel_asked:
                    self._cancelled(job_id)

    async def _poll_cancels(self, store: Store) -> None:
        """Polls for cancelled jobs, the one part of the worker's poll that cannot wait for a blocked event loop."""
        try:
            with self._leases.lock:
                held = len(self._leases.table)
            if held:
                poll = await store.poll([], holder=self._holder, none_expired_s=0.0)
                for job_id in poll.cancels:
                    self._cancelled(job_id)
        except RotaError, OSError:
            # The event loop logs the outage if it can, and the deadlines are enforced either way.
            pass
        except Exception:
            log.exception("cancelled jobs could not be asked for")
        finally:
            self._polling = None

    async def _exit_process(self, store: Store, lease: Lease) -> None:
        with self._leases.lock:
            now, known = lease_clock(), [held.job_id for held in self._leases.table]
            deadline = self._leases.table.deadline(lease) or now + TAKEN_LEFT_S
        ends_at = min(deadline, now + FENCE_WAIT_S * FINAL_WRITES_SHARE)
        final = self._final_writes(lease)
        # All leases are abandoned. The only deadline left is the time by which the process must be gone.
        self._leases.exit_by(ends_at if ends_at > now else now + EXPIRED_LEFT_S)
        left, reporting = ends_at - lease_clock(), None
        log.critical(
            "a job could not be stopped before its lease ends; this process ends",
            job_id=str(lease.job_id),
            given_back=len(final.releases),
        )
        try:
            async with asyncio.timeout(max(0.0, left * FINAL_WRITES_SHARE)):
                states = await write_final(store, final)
                failed = [one for one in final.finishes if states.get(one.lease.job_id) is State.FAILED]
                reporting = self._on_final_writes(failed)
                # Also give back what a claim has returned since, or is returning now. None of it will start here.
                await store.disown(self._holder, known=known, before=await store.clock())
        except (RotaError, OSError) as error:
            # The leases will expire. What matters is that this process exits.
            log.error("jobs could not be given back before the end", error=str(error) or "no time was left")
        finally:
            with contextlib.suppress(AttributeError, OSError, ValueError):
                sys.stderr.flush()
            if reporting is not None:
                reporting.join(max(0.0, ends_at - lease_clock()) * FINAL_WRITES_SHARE)
            final.killing.join(max(0.0, ends_at - lease_clock()))
            os._exit(FENCE_EXIT)


async def write_final(store: Store, final: FinalWrites) -> dict[JobId, State]:
    """Writes the completions of a process that must exit, and returns the states that its finishes have led to."""

    async def write() -> dict[JobId, State]:
        # Give back the other jobs first. The stuck job's try counts even if nothing is written for it.
        await store.release(final.releases)
        return await store.finish(final.finishes)

    try:
        return await write()
    except Exception as error:
        if not has_outcome_already(error):
            raise
    await store.apply_left_changes()
    return await write()


def _is_over(task: asyncio.Task[None] | None) -> bool:
    return task is None or task.done()
