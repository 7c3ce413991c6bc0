"""Registered workers, and the removal and manual runs of passes (periodic tasks)."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from rota.model.ids import Holder, JobId
from rota.queue.fleet.capacity_report import NO_FACTS, ServerFacts
from rota.queue.fleet.declared_kinds import DeclaredKind
from rota.queue.fleet.liveness import LIVE_S, STALE_S
from rota.queue.fleet.origins import Module
from rota.queue.fleet.servers import OrphanKind, Server, ServerRow
from rota.queue.job import State
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.fleet import MemoryFleet, pass_payload
from rota.queue.memory.rows import MemoryRows
from rota.queue.memory.steps import MemorySteps
from rota.queue.periodic import MarkPeriodic


class ReferenceFleet(MemoryFleet):
    """Adds the table `servers`, and the changes that a fleet or an operator makes to a pass."""

    def __init__(self, rows: MemoryRows, enqueuer: MemoryEnqueue, steps: MemorySteps) -> None:
        super().__init__(rows, enqueuer, steps)
        self._servers: dict[Holder, ServerRow] = {}

    def serve(
        self,
        server: Server,
        *,
        running: Mapping[str, int],
        draining: bool = False,
        facts: ServerFacts = NO_FACTS,
        declared: Mapping[str, DeclaredKind] | None = None,
        stale_s: float = STALE_S,
        now: datetime | None = None,
    ) -> datetime:
        """Registers a worker process or refreshes its row, deletes stale rows, and returns the current time."""
        at = self._rows.time(now)
        known = self._servers.get(server.holder)
        if known is None:
            self.declare(declared or {})
            known = ServerRow(**_fields(server), running={}, draining=False, started_at=at, seen_at=at, live=True)
        kept = [row for row in self._servers.values() if row.seen_at >= at - timedelta(seconds=stale_s)]
        self._servers = {row.holder: row for row in kept}
        self._servers[server.holder] = replace(known, running=dict(running), draining=draining, facts=facts, seen_at=at)
        return at

    def reset_seen_times(self, at: datetime, ahead: datetime) -> None:
        """Resets to `at` the `seen_at` times that are later than `ahead`, after the clock was set back."""
        for row in list(self._servers.values()):
            if row.seen_at > ahead:
                self._servers[row.holder] = replace(row, seen_at=at)

    def leave(self, holder: Holder) -> None:
        """Removes the registration made by `serve`."""
        self._servers.pop(holder, None)

    def servers(self, *, live_s: float = LIVE_S, now: datetime | None = None) -> list[ServerRow]:
        """Returns the worker processes by host and start time. Those seen in the last `live_s` seconds are `live`."""
        seen_since = self._rows.time(now) - timedelta(seconds=live_s)
        rows = [replace(row, live=row.seen_at >= seen_since) for row in self._servers.values()]
        return sorted(rows, key=lambda row: (row.host, row.started_at, row.holder))

    def orphan_kinds(self, *, live_s: float = LIVE_S, now: datetime | None = None) -> list[OrphanKind]:
        """Returns the kinds with due jobs, and the passes, that no live worker runs."""
        at = self._rows.time(now)
        live = [row for row in self.servers(live_s=live_s, now=at) if row.live and not row.draining]
        taken = {kind for row in live for kind in row.kinds}
        passes = {row.name: row.due_at for row in self._passes.values() if row.removed_at is None}
        waiting = [(row.kind, row.run_after) for row in self._rows.queued() if row.run_after <= at] + list(
            passes.items()
        )
        known = {kind for row in self.servers(live_s=live_s, now=at) if row.live for kind in row.kinds}
        unknown = {row.kind for row in self._rows.queued() if live} - known - passes.keys()
        oldest: dict[str, datetime] = {}
        for kind, due_at in waiting:
            if kind not in taken:
                oldest[kind] = min(due_at, oldest.get(kind, due_at))
        return [
            OrphanKind(kind, due_at, kind in passes, is_unknown=kind in unknown)
            for kind, due_at in sorted(oldest.items())
        ]

    def set_pass_app(self, names: Collection[str], app: tuple[Module, ...]) -> None:
        """Records the app that declares these passes."""
        for name in self._passes.keys() & names:
            self._passes[name] = replace(self._passes[name], app=app)

    def mark_pass(self, mark: MarkPeriodic, *, now: datetime | None = None) -> None:
        """Records whether any live worker still declares a pass."""
        at, row = self._rows.time(now), self._passes.get(mark.name)
        if row is not None:
            self._passes[mark.name] = replace(
                row,
                missing_since=(row.missing_since or at) if mark.missing else None,
                removed_at=(row.removed_at or at) if mark.removed else None,
            )

    def run_pass(self, name: str, *, now: datetime | None = None) -> tuple[JobId, State] | None:
        """Makes a run due immediately, and returns its id and state. Returns None if there is no such pass."""
        at, row = self._rows.time(now), self._passes.get(name)
        if row is None or row.removed_at is not None:
            return None
        run = self._open_run(name)
        if run is not None and (run.state is not State.QUEUED or run.run_after <= at):
            return run.id, run.state
        if row.due_at > at:
            self._passes[name] = replace(row, extra=True)
        if run is None:
            return self._add_run(name, row.priority, due_at=at, at=at), State.QUEUED
        # A run with steps is replayed, so its payload must not change.
        has_steps = bool(self._steps.load(run.id, signals=False).steps)
        self._rows.write(run, run_after=at, expires_at=None, payload=run.payload if has_steps else pass_payload(at))
        self._rows.wake([name], at)
        return run.id, State.QUEUED


def _fields(server: Server) -> dict[str, Any]:
    return {name: getattr(server, name) for name in Server.__dataclass_fields__}
