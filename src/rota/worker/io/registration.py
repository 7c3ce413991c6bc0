"""Maintains a worker's row in `rota.servers`, and does the housekeeping that all workers share.

The housekeeping keeps the table of passes in line with the code of the live workers (`rota.queue.periodic` makes those
decisions), and warns about kinds that no worker runs. It takes a few short statements every 15 seconds.

The poll loop calls this module, so a worker whose polls fail soon stops counting as live.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from random import Random
from typing import Final

from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Connection, Database
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.fleet.capacity_report import NO_FACTS, ServerFacts, change_key
from rota.queue.fleet.declared_kinds import DeclaredKind, stored_limits
from rota.queue.fleet.liveness import LIVE_S, SEEN_EVERY_S
from rota.queue.fleet.origins import Origins
from rota.queue.fleet.orphans import OrphanWarnings, advice_for, queues_of
from rota.queue.fleet.servers import ClockReading, Server, ServerRow, set_back_between
from rota.queue.io.store import Store
from rota.queue.periodic import (
    GONE_S,
    MarkPeriodic,
    PeriodicRow,
    PutPeriodic,
    changed_links,
    latest,
    may_remove,
    reconcile,
)
from rota.worker.io.other_programs import register_unless_clashing

CHANGE_REPORT_INTERVAL_S: Final = 3.0
"""The shortest interval between reports of changed capacity. Operators are waiting for these reports, but a moving
queue changes them constantly.
"""

log = get_logger("rota.worker")


class Registration:
    """The registration of one worker process.

    Args:
        store: The queue.
        server: The contents of the worker's row.
        random: The source of jitter, so that workers that start together do not refresh together.
        gone_s: How long a pass of its app may be missing from the code of all live workers before it is removed.
        declared: All kinds of the worker's program, which the database keeps for `rota.demand`.
        origins: Where its app and its tasks come from. Without them, it is compared with no other worker.

    Attributes:
        started: Returns the counts of running jobs, given those of the jobs in slots.
        is_burst: Whether the worker runs with `--burst`. Between two bursts, other workers may remove its passes.
    """

    def __init__(
        self,
        store: Store,
        server: Server,
        *,
        random: Random,
        gone_s: float = GONE_S,
        declared: Mapping[str, DeclaredKind] | None = None,
        origins: Origins | None = None,
    ) -> None:
        self.started: Callable[[Mapping[str, int]], Mapping[str, int]] = lambda in_slots: in_slots
        self.is_burst = False
        self._declared = declared
        self._origins = origins
        self._draining = False
        self._store = store
        self._server = self._written = server
        self._random = random
        self._gone_s = gone_s
        self._due_at = 0.0
        self._written_at = 0.0
        self._last_report: object = None
        self._clock: ClockReading | None = None
        self._orphans = OrphanWarnings()
        self._awaits_others = False

    async def start(self, database: Database, facts: ServerFacts) -> None:
        """Writes the first row. Raises `SettingsError` if another program has one of the worker's tasks."""
        if self._origins is None or not self._origins.modules:
            return

        async def register(conn: Connection) -> None:
            await self._store.serve(
                self._server, running={}, facts=facts, declared=self._declared, origins=self._origins, conn=conn
            )

        await register_unless_clashing(database, self._store, self._origins, register=register)

    async def refresh(
        self,
        running: Mapping[str, int],
        *,
        facts: ServerFacts = NO_FACTS,
        draining: bool = False,
        now: bool = False,
    ) -> None:
        """Updates the row if a refresh is due, if `now` is set, or if the kinds or the capacity report have changed.

        Database errors propagate, and the next call tries again.
        """
        draining = draining or self._draining
        clock, running = lease_clock(), {kind: count for kind, count in self.started(running).items() if count}
        if clock < self._due_at and not now:
            changed = change_key(facts, running) != self._last_report
            reports = changed and clock >= self._written_at + CHANGE_REPORT_INTERVAL_S
            if reports or self._server is not self._written:
                await self._write_row(running, facts, draining, clock)
            return
        was_absent = self._clock is None or clock > self._written_at + LIVE_S - SEEN_EVERY_S
        await self._write_row(running, facts, draining, clock)
        if not draining:
            await self.sync_passes()
            # After a start or an outage, the other workers get the time until the next refresh to write their rows.
            self._awaits_others = was_absent and not self._awaits_others
            if not self._awaits_others:
                await self._log_orphans()
        self._due_at = clock + SEEN_EVERY_S * (0.9 + 0.2 * self._random.random())

    def set_draining(self, draining: bool) -> None:
        """Sets whether the row shows the worker as draining, from the next call of `refresh` on."""
        self._draining, self._due_at = draining, 0.0

    def jobs_expired(self, kinds: Collection[str]) -> None:
        """Makes a refresh due if one of these kinds is a pass, because an expired run does not schedule the next."""
        if not self._server.passes.keys().isdisjoint(kinds):
            self._due_at = 0.0

    def add_kind(self, kind: str, limit: int) -> None:
        """Adds a kind to the row or changes its limit there, with the next refresh."""
        self._server = replace(self._server, kinds={**self._server.kinds, kind: limit})

    def change(self, role: str, added: Collection[KindSettings], declared: Mapping[str, DeclaredKind]) -> None:
        """Changes the row's queues and adds kinds to it, with the next refresh."""
        kinds = {**self._server.kinds, **{kind.name: kind.limit for kind in added}}
        limits = {**self._server.limits, **stored_limits(added)}
        self._server, self._declared = replace(self._server, role=role, kinds=kinds, limits=limits), declared

    async def _write_row(self, running: Mapping[str, int], facts: ServerFacts, draining: bool, clock: float) -> None:
        server = self._server
        database_time = await self._store.serve(
            server, running=running, draining=draining, facts=facts, declared=self._declared, origins=self._origins
        )
        self._written, self._last_report, self._written_at = server, change_key(facts, running), clock
        await self._check_clock(ClockReading(clock, database_time, lease_clock()))

    async def _check_clock(self, seen: ClockReading) -> None:
        """Corrects leases and due times if the database's clock was set back, so that no job waits for it to catch up.

        The first call always checks, because that may have happened before this process started.
        """
        if self._clock is None or set_back_between(self._clock, seen):
            leases, due = await self._store.set_back()
            if leases or due:
                log.warning("the database's clock was set back", leases=leases, due=due)
        self._clock = seen

    async def leave(self) -> None:
        """Deletes the worker's row."""
        await self._store.leave(self._server.holder)

    async def sync_passes(self) -> None:
        """Updates the table of passes to match the code of the live workers."""
        rows = await self._store.passes()
        if not rows and not self._server.passes:
            return
        await self._link_renamed(rows)
        live = [server for server in await self._store.servers() if server.live]
        declared = latest((server.started_at, server.holder, server.passes) for server in live)
        tasks = self._declared or self._server.kinds
        rows = [row for row in rows if row.name in declared or row.removed_at or may_remove(row, self._origins, tasks)]
        if not rows and not declared:
            return
        now = rows[0].now if rows else max(server.seen_at for server in live)
        catching_up = self._server.passes if self.is_burst else {}
        for step in reconcile(rows, declared=declared, now=now, gone_s=self._gone_s, catching_up=catching_up):
            match step:
                case PutPeriodic():
                    await self._put(step)
                case MarkPeriodic():
                    await self._mark(step)
        await self._record_app(rows, live)

    async def _link_renamed(self, rows: Sequence[PeriodicRow]) -> None:
        kinds = self._declared or {}
        aliases = {name: kinds[name].other_names for name in self._server.passes if name in kinds}
        for name, renamed_to in changed_links(rows, aliases).items():
            await self._store.link_pass(name, renamed_to)

    async def _record_app(self, rows: Sequence[PeriodicRow], live: Sequence[ServerRow]) -> None:
        """Stores this worker's app with its passes. As for their timing, the worker that started last wins."""
        if self._origins is None:
            return
        stored = {row.name: row.app for row in rows}
        in_order = sorted(live, key=lambda server: (server.started_at, server.holder))
        last = {name: server.holder for server in in_order for name in server.passes}
        names = [
            name
            for name in self._server.passes
            if not stored.get(name) or (stored[name] != self._origins.app and last.get(name) == self._server.holder)
        ]
        if names:
            await self._store.set_pass_app(names, self._origins.app)

    async def _put(self, put: PutPeriodic) -> None:
        if not await self._store.put_pass(put):
            return
        facts = {"name": put.name, "schedule": put.declared.schedule, "due_at": put.due_at.isoformat()}
        if put.seen is None or put.seen.removed_at is not None:
            log.info("pass added", **facts)
        elif put.seen.schedule != put.declared.schedule:
            log.info("pass changed", **facts)

    async def _mark(self, mark: MarkPeriodic) -> None:
        await self._store.mark_pass(mark)
        if mark.removed:
            log.info("pass removed: no live server has it in its code", name=mark.name)
        if mark.cancels is not None:
            reason = f"The schedule {mark.name} is no longer in the program's code"
            await self._store.cancel([mark.cancels], reason=reason)

    async def _log_orphans(self) -> None:
        served = set(self._server.role.split(", "))
        new, resolved = self._orphans.update(await self._store.orphan_kinds(), served=served)
        for orphan in new:
            facts = {"kind": orphan.kind, "due_at": orphan.due_at.isoformat(), "is_pass": orphan.is_pass}
            if orphan.queues:
                facts["queues"] = queues_of(orphan)
            log.warning("no live server takes this kind", **facts, advice=advice_for(orphan))
        for kind in resolved:
            log.info("a live server takes this kind again, or its work is gone", kind=kind)
