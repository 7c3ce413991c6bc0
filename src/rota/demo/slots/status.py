"""Polls the slots demo's exec servers for their overviews, and detects the grants made between two polls."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import aiohttp
import msgspec

from rota.demo.slots.handlers import Planned
from rota.demo.view import worker_of
from rota.queue.job import JobRow
from rota.slots.messages import JobView, Overview

REQUEST_TIMEOUT_S: Final = 2.0

_decoder: Final = msgspec.json.Decoder(Overview)


@dataclass(frozen=True, slots=True)
class Grant:
    """A slot that was granted: to which job, on which server, and after what wait."""

    job_id: str
    label: str
    kind: str
    server: str
    worker: str
    waited_s: float | None


@dataclass(slots=True)
class Fleet:
    """The last known state of the exec servers.

    Attributes:
        ports: The loopback port of each server, by name.
        planned: The demo's jobs, by id.
        seen: The latest overview of each server, including dead ones.
        dead: The servers that were killed.
        grants: All grants observed so far, in order.
    """

    ports: Mapping[str, int]
    planned: Mapping[str, Planned]
    seen: dict[str, Overview] = field(default_factory=dict)
    dead: set[str] = field(default_factory=set)
    grants: list[Grant] = field(default_factory=list)
    _waited: dict[str, float] = field(default_factory=dict)
    _known: set[str] = field(default_factory=set)

    async def poll(self, session: aiohttp.ClientSession, rows: Sequence[JobRow], workers: Mapping[str, str]) -> None:
        """Fetches the overview of every live exec server, and records new grants."""
        names = [name for name in self.ports if name not in self.dead]
        found = await asyncio.gather(*(_fetch_overview(session, self.ports[name]) for name in names))
        holders = {str(row.id): worker_of(row, workers) for row in rows}
        for name, overview in zip(names, found, strict=True):
            if overview is not None:
                self.seen[name] = overview
                self._record_grants(name, overview, holders)

    def running(self, name: str) -> list[JobView]:
        """Returns the calls that are running on a server, or none if it is dead."""
        overview = self.seen.get(name)
        if overview is None or name in self.dead:
            return []
        return [view for view in overview.jobs if view.state == "running"]

    def waiting(self) -> list[JobView]:
        """Returns the waiting calls in the order in which they will get a slot. A call that waits at several servers is
        listed once.
        """
        first: dict[str, JobView] = {}
        for name, overview in self.seen.items():
            for view in overview.jobs if name not in self.dead else ():
                known = first.get(view.job_id)
                if view.state == "waiting" and (known is None or (view.ahead or 0) < (known.ahead or 0)):
                    first[view.job_id] = view
        taken = {view.job_id for name in self.seen for view in self.running(name)}
        still_waiting = [view for view in first.values() if view.job_id not in taken]
        return sorted(still_waiting, key=lambda view: (view.ahead or 0, -view.priority, view.job_id))

    def succeeded(self, name: str) -> int:
        """Returns how many commands succeeded on a server, as of its latest overview."""
        overview = self.seen.get(name)
        return 0 if overview is None else sum(service.runs for service in overview.services.values())

    def plan_of(self, view: JobView) -> Planned | None:
        """Returns the job that made a call."""
        return self.planned.get(job_of(view))

    def _record_grants(self, name: str, overview: Overview, holders: Mapping[str, str]) -> None:
        for view in overview.jobs:
            if view.state == "waiting":
                self._waited[view.job_id] = max(view.for_s, self._waited.get(view.job_id, 0.0))
            elif view.state == "running" and view.job_id not in self._known:
                self._known.add(view.job_id)
                plan = self.plan_of(view)
                if plan is not None:
                    holder, waited_s = holders.get(job_of(view), ""), self._waited.get(view.job_id)
                    self.grants.append(Grant(view.job_id, plan.label, plan.kind, name, holder, waited_s))


def job_of(view: JobView) -> str:
    """Returns the id of the job that made a call, which is the first part of the call's id."""
    return view.job_id.rpartition(".")[0]


async def _fetch_overview(session: aiohttp.ClientSession, port: int) -> Overview | None:
    try:
        async with session.get(
            f"http://127.0.0.1:{port}/overview", timeout=aiohttp.ClientTimeout(REQUEST_TIMEOUT_S)
        ) as response:
            return _decoder.decode(await response.read())
    except OSError, aiohttp.ClientError, TimeoutError, msgspec.DecodeError:
        return None


def count_grants(grants: Sequence[Grant], by: str) -> dict[str, int]:
    """Counts the grants per `server`, `worker` or `kind`, as chosen with `by`."""
    found: dict[str, int] = {}
    for grant in grants:
        key: Any = getattr(grant, by) or "?"
        found[key] = found.get(key, 0) + 1
    return dict(sorted(found.items()))
