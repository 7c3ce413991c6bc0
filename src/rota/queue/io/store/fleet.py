"""The methods of `Store` that concern all workers: their registrations, passes (periodic tasks) and pauses."""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict
from datetime import datetime
from typing import Any

import msgspec

from rota.io.postgres.database import Connection
from rota.model.ids import Holder, JobId
from rota.queue.declarations.kind_settings import OnFailure
from rota.queue.fleet.liveness import LIVE_S, STALE_S
from rota.queue.io.store.part import StorePart
from rota.queue.job import State
lazy from rota.queue.fleet.capacity_report import NO_FACTS, ServerFacts, decode_facts, encode_facts
lazy from rota.queue.fleet.declared_kinds import DeclaredKind
lazy from rota.queue.fleet.handler_waits import HandlerWait
lazy from rota.queue.fleet.origins import LiveWorker, Module, Origins
lazy from rota.queue.fleet.servers import OrphanKind, Server, ServerRow
lazy from rota.queue.pause import Pause, PauseScope
lazy from rota.queue.periodic import Declared, MarkPeriodic, PeriodicRow, PutPeriodic


class Fleet(StorePart):
    """A part of `Store`."""

    async def serve(
        self,
        server: Server,
        *,
        running: Mapping[str, int],
        draining: bool = False,
        facts: ServerFacts | None = None,
        declared: Mapping[str, DeclaredKind] | None = None,
        origins: Origins | None = None,
        stale_s: float = STALE_S,
        now: datetime | None = None,
        conn: Connection | None = None,
    ) -> datetime:
        """Registers a worker process or refreshes its row, and deletes the rows not refreshed for `stale_s` seconds.

        Returns:
            The database's current time.
        """
        rows = await self._sql.fetch(
            "serve.sql",
            holder=server.holder,
            host=server.host,
            pid=server.pid,
            version=server.version,
            role=server.role,
            kinds=json.dumps(dict(server.kinds)),
            running=json.dumps(dict(running)),
            passes=json.dumps({name: asdict(declared) for name, declared in server.passes.items()}),
            draining=draining,
            limits=json.dumps(dict(server.limits)),
            stale_s=stale_s,
            facts=encode_facts(facts or NO_FACTS),
            declared=json.dumps({name: asdict(kind) for name, kind in (declared or {}).items()}),
            now=now,
            settings=json.dumps(dict(server.settings)),
            uncompared_settings=list(server.uncompared_settings),
            origins=None if origins is None else msgspec.json.encode(origins).decode(),
            conn=conn,
        )
        seen_at: datetime = rows[0]["seen_at"]
        return seen_at

    async def hold_live_origins(self, *, conn: Connection) -> list[LiveWorker]:
        """Returns the origins of the live workers. No other worker starts until the transaction of `conn` ends."""
        await self._sql.fetch("hold_starts.sql", conn=conn)
        return [
            LiveWorker(Holder(holder), seen_at, draining, msgspec.json.decode(origins, type=Origins))
            for holder, seen_at, draining, origins in await self._sql.fetch("origins.sql", LIVE_S, conn=conn)
        ]

    async def declare_on_failure(
        self, holder: Holder, kinds: Mapping[str, OnFailure], *, now: datetime | None = None
    ) -> None:
        """Stores the `on_failure` kind of each kind. It applies to the jobs whose last try `holder` runs."""
        await self._sql.fetch("declare_on_failure.sql", holder, json.dumps(dict(kinds)), now)

    async def leave(self, holder: Holder) -> None:
        """Removes the registration made by `serve`."""
        await self._sql.fetch("leave.sql", holder)

    async def report_waits(self, holder: Holder, waits: Sequence[HandlerWait]) -> None:
        """Stores which of a worker's running jobs wait for other jobs."""
        await self._sql.fetch("report_waits.sql", holder, msgspec.json.encode(waits).decode())

    async def report_housekeeping(self, holder: Holder, failures: str) -> None:
        """Stores the housekeeping tasks that keep failing in a worker process, given as JSON."""
        await self._sql.fetch("report_housekeeping.sql", holder, failures)

    async def servers(self, *, live_s: float = LIVE_S, now: datetime | None = None) -> list[ServerRow]:
        """Returns the worker processes by host and start time. Those seen in the last `live_s` seconds are `live`."""
        return [_server_from_row(row) for row in await self._sql.fetch("servers.sql", live_s, now)]

    async def orphan_kinds(self, *, live_s: float = LIVE_S, now: datetime | None = None) -> list[OrphanKind]:
        """Returns the kinds with due jobs, and the passes, that no live worker runs."""
        rows = await self._sql.fetch("orphan_kinds.sql", live_s, now)
        return [OrphanKind(**{**row, "queues": tuple(row["queues"])}) for row in rows]

    async def passes(
        self, name: str | None = None, *, now: datetime | None = None, conn: Connection | None = None
    ) -> list[PeriodicRow]:
        """Returns the pass `name`, or all passes, each with its open run. Removed passes are included."""
        rows = await self._sql.fetch("passes.sql", name, now, conn=conn)
        return [_pass_from_row(row) for row in rows]

    async def hold_pass(self, name: str, *, conn: Connection) -> None:
        """Locks a pass until the transaction of `conn` ends."""
        await self._sql.fetch("hold_pass.sql", name, conn=conn)

    async def put_pass(self, put: PutPeriodic, *, now: datetime | None = None, conn: Connection | None = None) -> bool:
        """Writes a pass and makes sure that it has an open run. Returns False if its row differs from `put.seen`."""
        rows = await self._sql.fetch(
            "put_pass.sql",
            put.name,
            put.declared.schedule,
            put.declared.priority,
            put.due_at,
            put.extra,
            put.seen.schedule if put.seen else None,
            put.seen.due_at if put.seen else None,
            now,
            put.declared.expires_s,
            conn=conn,
        )
        return bool(rows)

    async def set_pass_app(self, names: Collection[str], app: tuple[Module, ...]) -> None:
        """Records the app that declares these passes."""
        await self._sql.fetch("set_pass_app.sql", list(names), msgspec.json.encode(app).decode())

    async def link_pass(self, name: str, renamed_to: str | None) -> None:
        """Records the pass whose task has `name` as an alias, or that there is none."""
        await self._sql.fetch("link_pass.sql", name, renamed_to)

    async def mark_pass(self, mark: MarkPeriodic, *, now: datetime | None = None) -> None:
        """Records whether any live worker still declares a pass."""
        await self._sql.fetch("mark_pass.sql", mark.name, mark.missing, mark.removed, now)

    async def run_pass(self, name: str, *, now: datetime | None = None) -> tuple[JobId, State] | None:
        """Makes a run of a pass due immediately.

        Returns:
            The run's id and state, which is `LEASED` if it is already running. None if there is no such pass.
        """
        rows = await self._sql.fetch("run_pass.sql", name, now)
        return (JobId(rows[0]["id"]), State(rows[0]["state"])) if rows else None

    async def pause(
        self,
        scope: PauseScope,
        name: str = "",
        *,
        note: str | None = None,
        paused_by: str,
        for_s: float | None = None,
        by_job: JobId | None = None,
        now: datetime | None = None,
        conn: Connection | None = None,
    ) -> None:
        """Pauses a kind, a queue, a tenant or all jobs. An existing pause is replaced, but keeps its start time."""
        if scope is PauseScope.QUEUE:
            await self._sql.fetch("pause_queue.sql", name, note, paused_by, for_s, now, conn=conn)
        else:
            await self._sql.fetch(
                "pause.sql",
                scope=scope.value,
                name=name,
                note=note,
                paused_by=paused_by,
                for_s=for_s,
                by_job=by_job,
                now=now,
                conn=conn,
            )

    async def set_aside_paused(self, kinds: Collection[str]) -> int:
        """Moves some of a long paused backlog of these kinds out of the way of claims. Returns the number of jobs."""
        return int((await self._sql.fetch("set_aside_paused.sql", list(kinds)))[0]["jobs"])

    async def resume(
        self, scope: PauseScope, name: str = "", *, now: datetime | None = None, conn: Connection | None = None
    ) -> Pause | None:
        """Removes a pause and returns it. Returns None if there was none."""
        rows = await self._sql.fetch("resume.sql", scope.value, name, now, conn=conn)
        return _pause_from_row(rows[0]) if rows else None

    async def pauses(self, *, now: datetime | None = None, conn: Connection | None = None) -> list[Pause]:
        """Returns the pauses that are in effect."""
        return [_pause_from_row(row) for row in await self._sql.fetch("pauses.sql", now, conn=conn)]


def _server_from_row(row: Mapping[str, Any]) -> ServerRow:
    """Converts a row of servers.sql."""
    values = dict(row)
    values["holder"] = Holder(values["holder"])
    for name in ("kinds", "running", "limits"):
        values[name] = json.loads(values[name])
    values["settings"] = json.loads(values["settings"] or "{}")
    values["uncompared_settings"] = tuple(values["uncompared_settings"] or ())
    values["facts"] = decode_facts(values["facts"])
    expiries = json.loads(values.pop("pass_expiries") or "{}")
    values["passes"] = {
        name: Declared(**declared, expires_s=expiries.get(name))
        for name, declared in json.loads(values["passes"]).items()
    }
    return ServerRow(**values)


def _pass_from_row(row: Mapping[str, Any]) -> PeriodicRow:
    """Converts a row of passes.sql."""
    values = dict(row)
    values["open_id"] = None if values["open_id"] is None else JobId(values["open_id"])
    values["app"] = msgspec.json.decode(values["app"] or "[]", type=tuple[Module, ...])
    return PeriodicRow(**values)


def _pause_from_row(row: Mapping[str, Any]) -> Pause:
    """Converts a row of pauses.sql or resume.sql."""
    values = dict(row)
    values["scope"] = PauseScope(values["scope"])
    return Pause(**values)
