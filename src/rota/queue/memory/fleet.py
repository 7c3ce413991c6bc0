"""Declared kinds, passes (periodic tasks) and pauses in memory."""

import json
from collections.abc import Collection, Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

from rota.model.ids import JobId
from rota.queue.conditions import Conditions
from rota.queue.declarations.queues import DEFAULT_QUEUE
from rota.queue.fleet.declared_kinds import DeclaredKind
from rota.queue.job import JobRow, NewJob, State, open_key
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.rows import MemoryRows
from rota.queue.memory.steps import MemorySteps
from rota.queue.pause import Pause, PauseScope
from rota.queue.periodic import PeriodicRow, PutPeriodic, deadline, key_of, next_runs
from rota.settings import WEBHOOK_KIND


class MemoryFleet:
    """Keeps the declared kinds, the passes and the pauses."""

    def __init__(self, rows: MemoryRows, enqueuer: MemoryEnqueue, steps: MemorySteps) -> None:
        self._rows = rows
        self._enqueuer = enqueuer
        self._steps = steps
        self._default_queues: dict[str, set[str]] = {}
        self._limits: dict[str, Mapping[str, Any]] = {}
        self.queues: Collection[str] | None = None
        """The queues whose jobs the claims see, or None for all."""
        self._passes: dict[str, PeriodicRow] = {}
        self._pauses: dict[tuple[PauseScope, str], Pause] = {}
        self._pausing_jobs: dict[tuple[PauseScope, str | None], set[JobId | None]] = {}

    # Declared kinds

    def declare(self, declared: Mapping[str, DeclaredKind]) -> None:
        """Stores each kind's limits, and the queues of its jobs that name none."""
        for kind, one in declared.items():
            self._limits[kind] = one.limits
            self._default_queues[kind] = set(one.roles)
            if kind == WEBHOOK_KIND:
                self._default_queues[kind].discard(DEFAULT_QUEUE)

    def limits_for(self, job: JobRow) -> Mapping[str, Any] | None:
        """Returns the declared limits of a job's kind, or None if the claims do not take the job."""
        if not self._serves(job):
            return None
        return self._limits.get(job.kind)

    def queues_of(self, job: JobRow) -> set[str]:
        """Returns the queues under which a search finds a job. A kind that is not declared is in the default queue."""
        if job.queue:
            return {job.queue}
        return self._default_queues.get(job.kind, {DEFAULT_QUEUE})

    def _serves(self, job: JobRow) -> bool:
        """Returns whether the claims see a job."""
        if self.queues is None:
            return True
        if job.queue:
            return job.queue in self.queues
        return any(queue in self.queues for queue in self._default_queues.get(job.kind, ()))

    # Passes

    def passes(self, name: str | None = None, *, now: datetime | None = None) -> list[PeriodicRow]:
        """Returns the pass `name`, or all passes, each with its open run. Removed passes are included."""
        at = self._rows.time(now)
        rows = sorted(self._passes.values(), key=lambda row: row.name)
        return [self._with_open_run(row, at) for row in rows if name in (None, row.name)]

    def _with_open_run(self, row: PeriodicRow, at: datetime) -> PeriodicRow:
        row = replace(row, paused=self.is_paused(row.name, None, None, at), now=at)
        run = self._open_run(row.name)
        if run is None:
            return replace(row, open_id=None, open_state=None, open_run_after=None, open_tries=None)
        return replace(
            row, open_id=run.id, open_state=run.state.value, open_run_after=run.run_after, open_tries=run.tries
        )

    def put_pass(self, put: PutPeriodic, *, now: datetime | None = None) -> bool:
        """Writes a pass and makes sure that it has an open run. Returns False if its row differs from `put.seen`."""
        at = self._rows.time(now)
        row = self._passes.get(put.name)
        if row is not None and not _is_as_seen(row, put):
            return False
        self._passes[put.name] = PeriodicRow(
            name=put.name,
            schedule=put.declared.schedule,
            priority=put.declared.priority,
            due_at=put.due_at,
            extra=put.extra,
            missing_since=None,
            removed_at=None,
            open_id=None,
            open_state=None,
            open_run_after=None,
            open_tries=None,
            paused=False,
            now=at,
            expires_s=put.declared.expires_s,
            app=row.app if row else (),
        )
        run = self._open_run(put.name)
        expires_at = deadline(put.due_at, put.declared.expires_s)
        if run is None:
            self._add_run(put.name, put.declared.priority, due_at=put.due_at, at=at, expires_at=expires_at)
        elif put.seen is not None and run.state is State.QUEUED and run.run_after == put.seen.due_at > at:
            # The run still waits for the old due time, and moves to the new one.
            self._rows.write(
                run,
                run_after=put.due_at,
                priority=put.declared.priority,
                payload=pass_payload(put.due_at),
                expires_at=expires_at,
            )
        return True

    def runs_after(self, name: str, *, ends: JobId, at: datetime) -> list[PutPeriodic]:
        """Returns the writes that schedule the pass's next run once the job `ends` has ended."""
        return next_runs(self.passes(name, now=at), ends=ends)

    def _add_run(
        self, name: str, priority: int, *, due_at: datetime, at: datetime, expires_at: datetime | None = None
    ) -> JobId:
        conditions = None if expires_at is None else Conditions(expires_at=expires_at)
        job = NewJob(
            name,
            pass_payload(due_at),
            priority=priority,
            dedupe=open_key(key_of(name)),
            run_after=due_at,
            conditions=conditions,
        )
        return self._enqueuer.enqueue(job, now=at).id

    def _open_run(self, name: str) -> JobRow | None:
        key = open_key(key_of(name))
        for row in self._rows.open.values():
            if row.dedupe_key == key.key and row.dedupe_scope == key.scope:
                return row
        return None

    # Pauses

    def pause(
        self,
        scope: PauseScope,
        name: str = "",
        *,
        note: str | None = None,
        paused_by: str,
        for_s: float | None = None,
        by_job: JobId | None = None,
        now: datetime | None = None,
    ) -> None:
        """Pauses a kind, a queue, a tenant or all jobs. An existing pause is replaced, but keeps its start time."""
        at = self._rows.time(now)
        self._pauses = {key: pause for key, pause in self._pauses.items() if _is_in_effect(pause, at)}
        existing = self._pauses.get((scope, name))
        if existing is None:
            paused_at = at
            self._pausing_jobs[scope, name] = set()
        else:
            paused_at = existing.paused_at
        if by_job is not None:
            self._pausing_jobs[scope, name].add(by_job)
        until = None if for_s is None else at + timedelta(seconds=for_s)
        self._pauses[scope, name] = Pause(scope, name, note, paused_by, paused_at, until)

    def resume(self, scope: PauseScope, name: str = "", *, now: datetime | None = None) -> Pause | None:
        """Removes a pause and returns it. Returns None if there was none."""
        pause = self._pauses.pop((scope, name), None)
        if pause is None or not _is_in_effect(pause, self._rows.time(now)):
            return None
        return pause

    def pauses(self, *, now: datetime | None = None) -> list[Pause]:
        """Returns the pauses that are in effect."""
        at = self._rows.time(now)
        paused = [pause for pause in self._pauses.values() if _is_in_effect(pause, at)]
        return sorted(paused, key=lambda pause: (pause.scope.value, pause.name))

    def pausing_job(self, row: JobRow) -> JobId | None:
        """Returns the job that this one descends from, if it has paused their tenant."""
        origin = self._rows.tenant_from.get(row.id)
        key = (PauseScope.TENANT, row.tenant)
        if key in self._pauses and origin in self._pausing_jobs[key]:
            return origin
        return None

    def passes_pause(self, row: JobRow) -> bool:
        """Returns whether a job may run although its tenant is paused, like `passes_pause` in fragments.sql."""
        key = (PauseScope.TENANT, row.tenant or "")
        is_paused_without_end = key in self._pauses and self._pauses[key].until is None
        if not is_paused_without_end or row.id not in self._rows.tenant_from:
            return False
        return row.id in self._pausing_jobs[key] or self.pausing_job(row) is not None

    def pausable_tenant(self, row: JobRow) -> str | None:
        """Returns the tenant whose pause applies to a job, which is None if the job may run in spite of it."""
        if self.passes_pause(row):
            return None
        return row.tenant

    def is_paused(self, kind: str, tenant: str | None, queue: str | None, at: datetime) -> bool:
        """Returns whether a pause of any scope applies to a job with this kind, tenant and queue option."""
        return any(self._applies(pause, kind, tenant, queue) for pause in self.pauses(now=at))

    def unpaused(self, at: datetime) -> list[JobRow]:
        """Returns the queued jobs of the served queues that no pause of their tenant or their queue holds."""
        rows = self._rows.queued()
        if self.queues is not None:
            rows = [row for row in rows if self._serves(row)]
        for pause in self.pauses(now=at):
            if pause.scope in (PauseScope.TENANT, PauseScope.QUEUE):
                rows = [row for row in rows if not self._applies(pause, row.kind, self.pausable_tenant(row), row.queue)]
        return rows

    def _applies(self, pause: Pause, kind: str, tenant: str | None, queue: str | None) -> bool:
        match pause.scope:
            case PauseScope.ALL:
                return pause.name == ""
            case PauseScope.KIND:
                return pause.name == kind
            case PauseScope.TENANT:
                return pause.name == tenant
            case PauseScope.QUEUE:
                if queue is None:
                    return pause.name in self._default_queues.get(kind, ())
                return pause.name == queue


def _is_in_effect(pause: Pause, at: datetime) -> bool:
    return pause.until is None or pause.until > at


def _is_as_seen(row: PeriodicRow, put: PutPeriodic) -> bool:
    """Returns whether a pass has not changed since the writer of `put` read it."""
    return put.seen is not None and row.schedule == put.seen.schedule and row.due_at == put.seen.due_at


def pass_payload(due_at: datetime) -> str:
    """Returns the payload of a pass's run."""
    return json.dumps({"due_at": f"{due_at.astimezone(UTC):%Y-%m-%dT%H:%M:%S.%f}Z"})
