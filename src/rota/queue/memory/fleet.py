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
            self._default_queues[kind] = {role for role in one.roles if (kind, role) != (WEBHOOK_KIND, DEFAULT_QUEUE)}

    def limits_for(self, job: JobRow) -> Mapping[str, Any] | None:
        """Returns the declared limits of a job's kind, or None if the claims do not take the job."""
        return self._limits.get(job.kind) if self._serves(job) else None

    def queues_of(self, job: JobRow) -> set[str]:
        """Returns the queues under which a search finds a job. A kind that is not declared is in the default queue."""
        return {job.queue} if job.queue else self._default_queues.get(job.kind, {DEFAULT_QUEUE})

    def _serves(self, job: JobRow) -> bool:
        own = {job.queue} if job.queue else self._default_queues.get(job.kind, set())
        return self.queues is None or not own.isdisjoint(self.queues)

    # Passes

    def passes(self, name: str | None = None, *, now: datetime | None = None) -> list[PeriodicRow]:
        """Returns the pass `name`, or all passes, each with its open run. Removed passes are included."""
        at = self._rows.time(now)
        found = []
        for row in sorted(self._passes.values(), key=lambda row: row.name):
            if name is not None and row.name != name:
                continue
            run = self._open_run(row.name)
            found.append(
                replace(
                    row,
                    open_id=run.id if run else None,
                    open_state=run.state.value if run else None,
                    open_run_after=run.run_after if run else None,
                    open_tries=run.tries if run else None,
                    paused=self.is_paused(row.name, None, None, at),
                    now=at,
                )
            )
        return found

    def put_pass(self, put: PutPeriodic, *, now: datetime | None = None) -> bool:
        """Writes a pass and makes sure that it has an open run. Returns False if its row differs from `put.seen`."""
        at = self._rows.time(now)
        row = self._passes.get(put.name)
        if row is not None and (put.seen is None or (row.schedule, row.due_at) != (put.seen.schedule, put.seen.due_at)):
            return False
        self._passes[put.name] = PeriodicRow(
            put.name, put.declared.schedule, put.declared.priority, put.due_at, put.extra, None, None,
            open_id=None, open_state=None, open_run_after=None, open_tries=None, paused=False, now=at,
            expires_s=put.declared.expires_s,
        )  # fmt: skip
        run, expires_at = self._open_run(put.name), deadline(put.due_at, put.declared.expires_s)
        if run is None:
            self._add_run(put.name, put.declared.priority, due_at=put.due_at, at=at, expires_at=expires_at)
        elif put.seen is not None and run.state is State.QUEUED and run.run_after == put.seen.due_at > at:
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
        return next(
            (row for row in self._rows.open.values() if (row.dedupe_key, row.dedupe_scope) == (key.key, key.scope)),
            None,
        )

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
        self._pauses = {key: pause for key, pause in self._pauses.items() if pause.until is None or pause.until > at}
        existing = self._pauses.get((scope, name))
        self._pausing_jobs[scope, name] = {by_job, *(self._pausing_jobs[scope, name] if existing else ())} - {None}
        until = None if for_s is None else at + timedelta(seconds=for_s)
        self._pauses[scope, name] = Pause(scope, name, note, paused_by, existing.paused_at if existing else at, until)

    def resume(self, scope: PauseScope, name: str = "", *, now: datetime | None = None) -> Pause | None:
        """Removes a pause and returns it. Returns None if there was none."""
        pause = self._pauses.pop((scope, name), None)
        return pause if pause is not None and (pause.until is None or pause.until > self._rows.time(now)) else None

    def pauses(self, *, now: datetime | None = None) -> list[Pause]:
        """Returns the pauses that are in effect."""
        at = self._rows.time(now)
        paused = [pause for pause in self._pauses.values() if pause.until is None or pause.until > at]
        return sorted(paused, key=lambda pause: (pause.scope.value, pause.name))

    def pausing_job(self, row: JobRow) -> JobId | None:
        """Returns the job that this one descends from, if it has paused their tenant."""
        origin, key = self._rows.tenant_from.get(row.id), (PauseScope.TENANT, row.tenant)
        return origin if key in self._pauses and origin in self._pausing_jobs[key] else None

    def passes_pause(self, row: JobRow) -> bool:
        """Returns whether a job may run although its tenant is paused, like `passes_pause` in fragments.sql."""
        key = (PauseScope.TENANT, row.tenant or "")
        if row.id not in self._rows.tenant_from or key not in self._pauses or self._pauses[key].until is not None:
            return False
        return row.id in self._pausing_jobs[key] or self.pausing_job(row) is not None

    def is_paused(self, kind: str, tenant: str | None, queue: str | None, at: datetime) -> bool:
        """Returns whether a pause of any scope applies to a job with this kind, tenant and queue option."""
        return any(self._applies(pause, kind, tenant, queue) for pause in self.pauses(now=at))

    def unpaused(self, at: datetime) -> list[JobRow]:
        """Returns the queued jobs of the served queues that no pause of their tenant or their queue holds."""
        rows = self._rows.queued() if self.queues is None else list(filter(self._serves, self._rows.queued()))
        for pause in self.pauses(now=at):
            if pause.scope in (PauseScope.TENANT, PauseScope.QUEUE):
                rows = [
                    row
                    for row in rows
                    if not self._applies(pause, row.kind, None if self.passes_pause(row) else row.tenant, row.queue)
                ]
        return rows

    def _applies(self, pause: Pause, kind: str, tenant: str | None, queue: str | None) -> bool:
        if pause.scope is PauseScope.QUEUE:
            return pause.name in (self._default_queues.get(kind, ()) if queue is None else (queue,))
        return pause.name == {PauseScope.ALL: "", PauseScope.KIND: kind, PauseScope.TENANT: tenant}[pause.scope]


def pass_payload(due_at: datetime) -> str:
    """Returns the payload of a pass's run."""
    return json.dumps({"due_at": f"{due_at.astimezone(UTC):%Y-%m-%dT%H:%M:%S.%f}Z"})
