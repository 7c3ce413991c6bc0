"""Keeps a worker's idle runs alive without their slots, and passes their events on. See `rota.steps.idle`."""

import asyncio
from collections.abc import Callable, Container
from contextlib import suppress
from contextvars import copy_context
from dataclasses import dataclass
from math import inf
from random import Random
from typing import Final

from msgspec import structs

from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.io.store import Store
from rota.steps.idle import Evict, Idle, Reply, Resume
from rota.worker import eviction
from rota.worker.claiming import events
from rota.worker.claiming.capacity import ALL_LIMITS, Slots
from rota.worker.claiming.held import Wait
from rota.worker.io.leases.table import LockedLeaseTable
lazy from rota.worker.io.execution.job_run import JobRun

CHECK_S: Final = 0.2
QUERY_S: Final = 1.0
"""How often all waits are read, in case a notification is lost or the worker cannot listen."""


@dataclass(slots=True)
class _Entry:
    run: JobRun
    report: Idle
    since: float
    progressed_at: float
    has_thread: bool
    wait: Wait
    reply: Reply | None = None
    resume: Resume | None = None
    blocks_a_job: bool = False
    """Whether a job may be waiting for its share of a global limit or a key limit."""

    @property
    def most(self) -> int:
        """How many such runs may stay without a slot."""
        return eviction.THREADS_MAX if self.has_thread else eviction.COROUTINES_MAX


class IdleRuns:
    """The idle runs of one worker. Call its methods on the worker's event loop.

    Args:
        suspects: The runs that are kept apart after a crash.
        lacks_connections: Returns whether a handler waits for a connection of the job pool.

    Attributes:
        slots: The worker's slots. Set it before the first job starts.
        to_planner: Passes an event to the claim planner. Set it likewise.
        in_test: Whether a test waits until no job is running.
    """

    slots: Slots
    to_planner: Callable[[events.Event], None]

    def __init__(
        self,
        store: Store,
        leases: LockedLeaseTable,
        random: Random,
        *,
        suspects: Container[JobRun],
        lacks_connections: Callable[[], bool],
    ) -> None:
        self.in_test = False
        self._variables = copy_context()
        """The worker's context variables. A job that gets the slot of an idle run must not inherit those of the run."""
        self._store = store
        self._leases = leases
        self._random = random
        self._suspects = suspects
        self._lacks_connections = lacks_connections
        self._entries: dict[Lease, _Entry] = {}
        self._latest: dict[str, _Entry] = {}
        """The same by the job's id, as a notification has it."""
        self._staying: dict[bool, set[Lease]] = {False: set(), True: set()}
        """The runs that are not evicted, by `has_thread`."""
        self._unwatched: set[Lease] = set()
        self._changed = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None

    def request(self, run: JobRun, request: Idle | Resume, reply: Reply) -> None:
        """Takes a run's request, which replaces its previous one."""
        if isinstance(request, Idle) and request.patience_s and run.handler.kind.at_most_once:
            request = structs.replace(request, must_stay=True)
        self._variables.copy().run(self._request, run, request, reply)

    def _request(self, run: JobRun, request: Idle | Resume, reply: Reply) -> None:
        lease, now = run.job.lease, lease_clock()
        if (entry := self._entries.get(lease)) is None:
            if isinstance(request, Resume) or run.task is None:
                return reply(None)
            has_thread = run.in_thread or run.child is not None or request.has_threads
            wait = Wait(run.job, "idle_thread" if has_thread else "idle_coroutine")
            entry = _Entry(run, request, now, now, has_thread, wait)
            self._entries[lease] = self._latest[str(lease.job_id)] = entry
        self._answer(entry, None)
        entry.reply = reply
        self._staying[entry.has_thread].add(lease)
        self._keep_alive(entry)
        if isinstance(request, Resume):
            entry.resume, entry.since = request, now
            return self.resumed(lease) if self._has_slot(entry) else self.to_planner(events.SlotWanted(entry.wait))
        if entry.resume is not None:
            self.to_planner(events.WaitBegan(entry.wait))
        entry.report, entry.resume = request, None
        self._unwatched.add(lease)
        self._changed.set()
        self._check(entry, now)
        self._check_later()

    def resumed(self, lease: Lease) -> None:
        """Lets a run continue, which has a slot again or has ended."""
        if (entry := self._entries.pop(lease, None)) is None:
            return
        if self._latest.get(key := str(lease.job_id)) is entry:
            del self._latest[key]
        self._staying[entry.has_thread].discard(lease)
        if entry.run.timeout is not None:
            entry.run.timeout.resume(restart=entry.resume is not None and entry.resume.after_event)
        self._answer(entry, None)

    def ended(self, run: JobRun) -> None:
        """Forgets a run. The planner forgets its wait with its completion."""
        self.resumed(run.job.lease)

    def notified(self, job_id: str) -> None:
        """Tells a run that one of its steps may be able to continue."""
        if (entry := self._latest.get(job_id)) is not None and entry.resume is None:
            self._answer(entry, None)

    async def watch(self, backoff: Backoff) -> None:
        """Asks the database to announce the events of the idle runs, and reads those that it has not announced."""
        all_at, self._variables = -inf, copy_context()
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(max(0.0, all_at - lease_clock()) if self._entries else None):
                    await self._changed.wait()
            self._changed.clear()
            leases, self._unwatched = self._unwatched & self._entries.keys(), set()
            if is_round := lease_clock() >= all_at:
                leases, all_at = set(self._entries), lease_clock() + QUERY_S
            entries = {lease.job_id: self._entries[lease] for lease in leases if self._entries[lease].resume is None}
            waits = {entry.run.job.lease: entry.report.names for entry in entries.values()}
            for job_id in await self._store.steps.watch(waits, cancellations=is_round) if waits else ():
                self.notified(str(job_id))
            if is_round:
                await self._find_blocking(entries)
            backoff.reset()

    async def _find_blocking(self, entries: dict[JobId, _Entry]) -> None:
        kinds = {kind for kind, options in self.slots.kinds.items() if options.limits.limits_concurrency}
        if ids := [key for key, one in entries.items() if one.run.job.kind in kinds or one.run.job._key_stage]:
            blocking = await self._store.steps.blocking(ids, limited_kinds=kinds)
            for job_id in ids:
                entries[job_id].blocks_a_job = job_id in blocking

    def _check_later(self) -> None:
        if self._entries and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(CHECK_S, self._check_all)

    def _check_all(self) -> None:
        self._timer, now = None, lease_clock()
        for lease, entry in list(self._entries.items()):
            if lease in self._staying[entry.has_thread]:
                self._keep_alive(entry)
                self._check(entry, now)
        self._check_later()

    def _keep_alive(self, entry: _Entry) -> None:
        self._leases.progressed(entry.run.job.lease, None)
        if entry.run.timeout is not None:
            entry.run.timeout.pause()

    def _has_slot(self, entry: _Entry) -> bool:
        return entry.run.job.lease not in self.slots.held.waits[entry.wait.reason]

    def _may_give_up_slot(self, entry: _Entry) -> bool:
        return len(self.slots.held.waits[entry.wait.reason]) < entry.most

    def _check(self, entry: _Entry, now: float) -> None:
        if entry.resume is not None:
            if now - entry.since < eviction.slot_wait_s(entry.report):
                return
            if entry.report.must_stay:
                self.to_planner(events.WaitEnded(entry.wait))
                self.resumed(entry.run.job.lease)
            else:
                self.to_planner(events.WaitBegan(entry.wait))
                self._evict(entry, Evict(0.0))
        elif entry.reply and (evict := eviction.eviction_of(entry.report, self._situation(entry, now), self._random)):
            self._evict(entry, evict)
        elif self._has_slot(entry) and self._may_give_up_slot(entry):
            self.to_planner(events.WaitBegan(entry.wait))

    def _situation(self, entry: _Entry, now: float) -> eviction.Situation:
        run = entry.run
        if run.worker_steps is not None and run.worker_steps.has_progressed:
            run.worker_steps.has_progressed, entry.progressed_at = False, now
        has_slot = self._has_slot(entry)
        return eviction.Situation(
            idle_s=now - entry.since,
            is_overdue=now - entry.progressed_at >= max(run.held.quiet_s, run.held.lease_s)
            or (run.timeout is not None and now - entry.since >= run.timeout.limit.timeout_s),
            is_in_the_way=self._is_in_the_way(entry, has_slot=has_slot),
            lacks_room=has_slot and not self._may_give_up_slot(entry),
            is_stopping=not self.slots.open,
            is_suspect=run in self._suspects and bool(run.job.crashes),
            in_test=self.in_test,
        )

    def _is_in_the_way(self, entry: _Entry, *, has_slot: bool) -> bool:
        run, slots, kind = entry.run, self.slots, entry.run.job.kind
        if entry.blocks_a_job:
            return True
        lingers = not entry.report.patience_s
        if lingers and (slots.kinds[kind].limits or run.job._key_stage or not slots.accepts(kind)):
            return True
        if len(self._staying[entry.has_thread]) > entry.most:
            leaves_a_slot = has_slot and slots.accepts(kind) and slots.room(kind, ALL_LIMITS, is_urgent=True)
            if not leaves_a_slot:
                return True
        return any(one.is_held for one in list(run.borrowed or ())) and self._lacks_connections()

    def _evict(self, entry: _Entry, evict: Evict) -> None:
        """The timeout and the lease then bound a handler that does not end."""
        self._staying[entry.has_thread].discard(entry.run.job.lease)
        if entry.run.timeout is not None:
            entry.run.timeout.resume(restart=True)
        self._answer(entry, evict)

    def _answer(self, entry: _Entry, evict: Evict | None) -> None:
        reply, entry.reply = entry.reply, None
        if reply is not None:
            reply(evict)
