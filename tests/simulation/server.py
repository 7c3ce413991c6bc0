"""A simulated worker process: the real decision logic, with virtual time instead of asyncio and threads.

`Planner` (what to claim), `LeaseTable` (which leases hold) and `transitions` (what becomes of a job) are production
code. This module stands in for the poll loop, the executor, the completer and the heartbeat thread. It
models an event loop that handlers can block, a heartbeat thread that they cannot, writes that are retried until they
are acknowledged, and a process that exits when a job cannot be stopped in any other way.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any

from rota.errors import DatabaseAway
from rota.model.ids import Holder, JobId
from rota.model.lease import HeldLease, Lease, LeaseTable, Loss, Renewal
from rota.queue.job import ClaimedJob, Finish, Outcome, Release
from rota.queue.pause import paused_of
from rota.queue.periodic import PutPeriodic, reconcile
from rota.worker.claiming import events, prefetch
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.planner import Planner
from rota.worker.completions import transitions
from rota.worker.completions.transitions import Stop
from rota.worker.io.leases.heartbeat import PAUSE_MAX_S, WAKE_MARGIN_S
from tests.simulation.checks import Checks
from tests.simulation.claim_driver import ClaimDriver
from tests.simulation.scripts import Program, Script
from tests.simulation.world import World

POLL_S = 1.0
PASSES_S = 15.0
LOOP_BLOCKED_S = 0.2
LATE_POLL_S = 4.0
CANCEL_GRACE_S = 6.0
FENCE_WAIT_S = 2.0
SUSPENDED_BEFORE_EXIT = 0.3
"""The probability that a process is suspended between its final writes and its exit."""
FINAL_WRITES_SHARE = 0.8
BLOCKED_STEP_S = 0.25
RESUMED_S = 0.5
"""How long blocking code may keep running after its process is resumed, until the heartbeat thread ends the process.

No program can prevent that, so only fencing protects the job during this time.
"""
STOP_GRACE_S = 10.0
HEARTBEAT_MIN_S = 0.05

Write = Finish | Release


@dataclass(slots=True, eq=False)
class Run:
    """One claimed job and its handler."""

    job: ClaimedJob
    script: Script
    held: HeldLease
    started: bool = False
    loss: Loss | None = None
    cancel_asked: bool = False
    given_back: bool = False
    stop_seen_at: float | None = None
    over: bool = False


class Server(ClaimDriver):
    """One worker process, from its start to its exit.

    Args:
        world: The clock, the randomness and the database.
        checks: Notified of each step of a handler.
        holder: The process's name. Every start has a new one.
        offset_s: The reading of its lease clock when the simulation began.
        program: Its kinds, handlers and passes.
    """

    def __init__(self, world: World, *, checks: Checks, holder: Holder, offset_s: float, program: Program) -> None:
        self.world = world
        self.holder = holder
        self.alive = True
        self.paused_until = -RESUMED_S
        self._checks = checks
        self._offset_s = offset_s
        self._random = Random(world.random.getrandbits(32))
        self._program = program
        self._kinds = program.kinds
        self._slots = Slots(program.kinds)
        self.planner = Planner(self._slots, listens=False)
        self._leases = LeaseTable()
        self._runs: dict[JobId, Run] = {}
        self._blocked_until = 0.0
        self._pending: list[Write] = []
        self._writing: list[Write] = []
        self._renewing = False
        self._stopping = False
        self._polled_at = self.clock()
        self._overdue_since: dict[Lease, float] = {}
        self._on_loop(0, self._poll)
        self._next_heartbeat = object()
        self._schedule_heartbeat(0)
        self._on_thread(POLL_S, self._poll_cancels)
        if program.passes:
            self._on_loop(0, self._reconcile_passes)

    def clock(self) -> float:
        """Returns this machine's lease clock, which is monotonic and keeps running while the process is suspended."""
        return self.world.now_s + self._offset_s

    # Faults

    def crash(self) -> None:
        """Ends the process immediately."""
        self.alive = False

    def pause(self, seconds: float) -> None:
        """Suspends all threads of the process, like SIGSTOP."""
        self.paused_until = max(self.paused_until, self.world.now_s + seconds)

    def stop(self) -> None:
        """Begins a graceful shutdown."""
        if not self._stopping:
            self._stopping = True
            self._slots.open = False
            self._on_loop(self._random.uniform(0, STOP_GRACE_S), self._give_back_all)
            self._on_loop(0, self._end_if_idle)

    def _give_back_all(self) -> None:
        for run in list(self._runs.values()):
            run.given_back = True
            self._stop_run(run)

    def _end_if_idle(self) -> None:
        if self._runs or self._pending or self._writing or self.statement:
            self._on_loop(0.2, self._end_if_idle)
        else:
            self.alive = False

    # Scheduling

    def _on_thread(self, delay_s: float, event: Callable[[], None]) -> None:
        """Schedules an event on a thread. Only an exit or a suspension of the process holds it up."""
        self.world.after(delay_s, partial(self._run_event, event, False))

    def _on_loop(self, delay_s: float, event: Callable[[], None]) -> None:
        """Schedules an event on the event loop, which a handler may block."""
        self.world.after(delay_s, partial(self._run_event, event, True))

    def _run_event(self, event: Callable[[], None], needs_loop: bool) -> None:
        if not self.alive:
            return
        now_s = self.world.now_s
        if now_s < self.paused_until:
            self.world.after(self.paused_until - now_s, partial(self._run_event, event, needs_loop))
        elif needs_loop and now_s < self._blocked_until:
            self._on_loop(self._blocked_until - now_s, event)
        else:
            event()

    # Claiming and polling

    def _poll(self) -> None:
        if not self._stopping:
            self.world.call(
                "poll",
                list(self._kinds),
                holder=self.holder,
                takes=list(self._kinds),
                answer=lambda seen: self._on_loop(0, lambda: self._polled(seen)),
            )
        self._on_loop(POLL_S * self._random.uniform(0.9, 1.1), self._poll)

    def _polled(self, seen: Any) -> None:
        self._polled_at = self.clock()
        if isinstance(seen, DatabaseAway):
            return
        if (paused := paused_of(seen.paused)) != self._slots.paused or seen.cancels:
            self.handle(events.Polled(paused, seen.cancels))
        if seen.next_due_s is not None and seen.next_due_s < POLL_S:
            self._on_loop(seen.next_due_s, self._claim)
        for job_id in seen.cancels:
            run = self._runs.get(job_id)
            if run is not None:
                self._cancel(job_id)
        if seen.expired:
            self.world.call("sweep", takes=list(self._kinds), answer=lambda _: self._on_loop(0, self._claim))

    def _held_ids(self) -> list[JobId]:
        return [lease.job_id for lease in self._leases]

    def _claim(self) -> None:
        self.handle(events.BecameDue(self._kinds))

    def _give_back(self, jobs: list[ClaimedJob]) -> None:
        self._pending += map(prefetch.give_back, jobs)
        self._write()

    def _start(self, start: events.Start) -> None:
        sent_at = start.sent_at
        for job in start.jobs:
            kind = self._kinds[job.kind]
            held = self._leases.grant(
                job.lease, self._leases.terms(lease_s=kind.lease_s, heartbeat_s=kind.heartbeat_s, sent_at=sent_at)
            )
            held.prefetched = start.prefetched
            run = self._runs[job.id] = Run(job, self._program.script_of(job), held)
            too_late = transitions.starts_too_late(left_s=sent_at + kind.lease_s - self.clock(), lease_s=kind.lease_s)
            run.given_back = self._stopping or too_late
            self._on_loop(0, lambda run=run: self._begin(run))
            # As in a real worker, a claim that is answered late wakes the heartbeat thread.
            check_by = sent_at + self._leases.first_check_s(kind.lease_s, kind.heartbeat_s)
            if check_by - self.clock() < PAUSE_MAX_S + WAKE_MARGIN_S:
                self._schedule_heartbeat(0)

    # Passes

    def _reconcile_passes(self) -> None:
        if not self._stopping:
            self.world.call("passes", answer=lambda rows: self._on_loop(0, lambda: self._reconcile(rows)))
            self._on_loop(PASSES_S * self._random.uniform(0.9, 1.1), self._reconcile_passes)

    def _reconcile(self, rows: Any) -> None:
        if isinstance(rows, DatabaseAway):
            return
        now = rows[0].now if rows else self.world.clock()
        for step in reconcile(rows, declared=self._program.passes, now=now):
            if isinstance(step, PutPeriodic):
                self.world.call("put_pass", step, answer=lambda _: None)

    # Running

    def _begin(self, run: Run) -> None:
        if self._must_stop(run):
            self._stopped(run)
            return
        run.started = True
        if run.held.prefetched:
            run.held.report_start(now=self.clock())
        self._checks.acted(run.job.lease)
        if run.script.style == "blocking":
            self._blocked_until = self.world.now_s + run.script.pauses_s[0]
            self._block(run)
        else:
            self._next_step(run, 0)

    def _block(self, run: Run) -> None:
        """Runs a blocking handler. It never checks for a stop, and only the exit of the process can end it."""
        if self.world.now_s - self.paused_until > RESUMED_S:
            self._checks.acted(run.job.lease)
        left_s = self._blocked_until - self.world.now_s
        if left_s > BLOCKED_STEP_S:
            self._on_thread(BLOCKED_STEP_S, lambda: self._block(run))
        else:
            self._on_loop(left_s, lambda: self._return(run))

    def _next_step(self, run: Run, number: int) -> None:
        if number == len(run.script.pauses_s):
            self._return(run)
            return
        later = self._on_thread if run.script.style == "thread" else self._on_loop
        later(run.script.pauses_s[number], lambda: self._step(run, number))

    def _step(self, run: Run, number: int) -> None:
        if run.over:
            return
        if self._must_stop(run):
            self._stopped(run)
            return
        self._checks.acted(run.job.lease)
        if run.script.reports_progress:
            self._checks.progressed(run.job.lease)
            self._leases.progressed(run.job.lease)
        self._next_step(run, number + 1)

    def _must_stop(self, run: Run) -> bool:
        return run.loss is not None or run.cancel_asked or run.given_back or self._past_deadline(run)

    def _past_deadline(self, run: Run) -> bool:
        return self.clock() >= run.held.deadline - (run.held.stop_margin_s if run.script.style == "coroutine" else 0.0)

    def _return(self, run: Run) -> None:
        if run.over:
            return
        kind = self._kinds[run.job.kind]
        if run.script.raises:
            if self._must_stop(run):
                self._stopped(run)
                return
            self._ended(run, transitions.failed_try(run.job, kind=kind, error="raised", random=self._random))
        else:
            self._ended(run, transitions.settle(run.job, kind=kind, returned=run.script.returned, random=self._random))

    def _stop_run(self, run: Run) -> None:
        """Asks a run to stop. A coroutine stops at once, and a thread at its next check."""
        run.stop_seen_at = self.clock()
        if run.script.style != "thread" and not run.over:
            self._on_loop(0, lambda: self._stopped(run))

    def _stopped(self, run: Run) -> None:
        if run.over:
            return
        if self._leases.abandoned:
            self._ended(run, None)
            return
        why = Stop(
            loss=run.loss,
            cancel_asked=run.cancel_asked,
            given_back=run.given_back,
            over=self._past_deadline(run),
            started=run.started,
        )
        self._ended(run, transitions.stopped(run.job, kind=self._kinds[run.job.kind], why=why, random=self._random))

    def _ended(self, run: Run, write: Write | None) -> None:
        run.over = True
        if self._runs.get(run.job.id) is run:
            del self._runs[run.job.id]
        if write is None:
            self._leases.drop(run.job.lease)
        else:
            write = transitions.with_follow_ups(write, run.script.follow_ups)
            self._pending.append(transitions.with_next_pass_run(write, self._kinds[run.job.kind]))
            self._write()
        self.handle(events.Ended([run.job]))

    # Writing completions

    def _write(self) -> None:
        if self._writing or not self._pending:
            return
        self._writing, self._pending = self._pending, []
        finishes = [write for write in self._writing if isinstance(write, Finish)]
        releases = [write for write in self._writing if isinstance(write, Release)]
        left: list[str] = []
        for name, writes in (("finish", finishes), ("release", releases)):
            if writes:
                left.append(name)
                self.world.call(
                    name,
                    writes,
                    answer=lambda a, n=name, w=writes: self._on_loop(0, lambda: self._written(a, n, w, left)),
                )

    def _written(self, answer: Any, name: str, writes: list[Any], left: list[str]) -> None:
        left.remove(name)
        if isinstance(answer, DatabaseAway):
            self._pending.extend(writes)
        else:
            for write in writes:
                self._leases.drop(write.lease)
        if not left:
            self._writing = []
            self._on_loop(0.5 if isinstance(answer, DatabaseAway) else 0, self._write)

    # The heartbeat thread

    def _schedule_heartbeat(self, delay_s: float) -> None:
        """Sets the time of the next check, in place of an earlier choice. An exiting process makes no more checks."""
        self._next_heartbeat = this = object()
        if not self._leases.abandoned:
            self._on_thread(delay_s, lambda: self._heartbeat() if self._next_heartbeat is this else None)

    def _heartbeat(self) -> None:
        now = self.clock()
        overdue = self._leases.overdue(now=now)
        ending = self._leases.ending(now=now) if overdue else []
        due = self._leases.due(now=now) if not self._renewing else []
        if due:
            self._renewing = True
            self.world.call("renew", due, answer=lambda kept: self._on_thread(0, lambda: self._renewed(due, kept)))
        self._overdue_since = {lease: self._overdue_since.get(lease, now) for lease, _ in overdue}
        for lease, loss in overdue:
            self._on_loop(0, lambda lease=lease, loss=loss: self._lose(lease, loss))
        for lease in ending:
            if self._is_stuck(lease):
                self._end_process(lease)
                return
        next_check, pace_s = self._leases.next_check(), self._leases.pace_s()
        pause_s = (
            0.25
            if next_check is None or pace_s is None
            else min(0.5, pace_s, max(HEARTBEAT_MIN_S, next_check - self.clock()))
        )
        self._schedule_heartbeat(pause_s)

    def _renewed(self, due: list[Renewal], kept: Any) -> None:
        self._renewing = False
        if isinstance(kept, DatabaseAway):
            self._leases.unanswered(due, now=self.clock())
            return
        for lease in self._leases.renewed(due, kept=kept, now=self.clock()):
            self._on_loop(0, lambda lease=lease: self._lose(lease, Loss.TAKEN))
        for job_id, cancel_asked in kept.items():
            if cancel_asked:
                self._cancelled(job_id)

    def _poll_cancels(self) -> None:
        """Polls for cancellations from the heartbeat thread while the event loop does not."""
        if self.clock() - self._polled_at > LATE_POLL_S:
            self.world.call(
                "poll",
                [],
                holder=self.holder,
                answer=lambda seen: self._on_thread(0, lambda: self._cancels_polled(seen)),
            )
        self._on_thread(POLL_S, self._poll_cancels)

    def _cancels_polled(self, seen: Any) -> None:
        for job_id in () if isinstance(seen, DatabaseAway) else seen.cancels:
            self._cancelled(job_id)

    def _cancelled(self, job_id: JobId) -> None:
        self._note_cancel(job_id)
        self._on_loop(0, lambda: self._cancel(job_id))

    def _note_cancel(self, job_id: JobId) -> None:
        run = self._runs.get(job_id)
        if run is not None and not run.cancel_asked:
            run.cancel_asked = True
            self._leases.cancelled(job_id, ends_at=self.clock() + CANCEL_GRACE_S)

    def _cancel(self, job_id: JobId) -> None:
        self._note_cancel(job_id)
        run = self._runs.get(job_id)
        if run is not None and run.stop_seen_at is None:
            self._stop_run(run)

    def _lose(self, lease: Lease, loss: Loss) -> None:
        run = self._runs.get(lease.job_id)
        if run is not None and run.job.lease == lease:
            run.loss = run.loss or loss
            self._stop_run(run)

    def _is_stuck(self, lease: Lease) -> bool:
        run = self._runs.get(lease.job_id)
        if run is None or run.job.lease != lease:
            return False
        if run.script.style == "thread":
            return run.started
        seen = self._overdue_since.get(lease, self.clock()) if run.stop_seen_at is None else run.stop_seen_at
        return self.clock() - seen > LOOP_BLOCKED_S

    def _end_process(self, lease: Lease) -> None:
        """The last resort: stops all jobs, releases those that are not at fault, and exits before the lease expires."""
        left_s = max(0.0, self._leases.deadline(lease) - self.clock())
        self._leases.abandon(now=self.clock())
        self._slots.open = False
        releases, finishes = [], []
        for run in self._runs.values():
            if run.job.lease == lease and run.cancel_asked:
                finishes.append(Finish(run.job.lease, Outcome.CANCELLED))
            elif run.job.lease == lease:
                finishes.append(transitions.fenced_try(run.job, kind=self._kinds[run.job.kind], random=self._random))
            else:
                releases.append(transitions.give_back(run.job, wait_s=FENCE_WAIT_S))
        self.world.call("release", releases, answer=lambda _: None)
        self.world.call("finish", finishes, answer=lambda _: None)
        if self._random.random() < SUSPENDED_BEFORE_EXIT:
            # The worst moment for a suspension: other workers may claim the released jobs before this process resumes.
            self.pause(self._random.uniform(0, 4 * FENCE_WAIT_S))
        self._on_thread(left_s * FINAL_WRITES_SHARE * self._random.random(), self.crash)
