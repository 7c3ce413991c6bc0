"""Counts, starts, lists and aborts bulk actions. `bulk_runner` carries them out."""

import json
import time
from dataclasses import replace
from datetime import datetime
from typing import Any, Final
from uuid import UUID

import msgspec

from rota.io.postgres.database import Database
from rota.queue.admin.actions import Action, ActionOutcome, ActionResult, Actor
from rota.queue.admin.bulk import BulkAction, BulkPreview, BulkState, selection
from rota.queue.admin.consequences import Consequence, SideEffects, consequences, refusals
from rota.queue.admin.io.actions import CHUNK_MAX
from rota.queue.admin.io.masked_errors import masked_errors
from rota.queue.admin.io.matching import MatchingJobs
from rota.queue.admin.io.retries import preview, read_dependents
from rota.queue.admin.io.statements import admin_statements
from rota.queue.history.retry_plan import RetryPlan
from rota.queue.io.store import Store
from rota.queue.job import ENDED, State
from rota.queue.monitor.io.search import JobSearch
from rota.queue.monitor.overview import Viewer
from rota.queue.monitor.search import HIGHEST_ID, SearchFilter
from rota.queue.payloads.codec import cut_text

COUNT_S: Final = 2.0
"""How long jobs are counted while a user waits. After that, the count is a lower bound."""
RECENT_S: Final = 120.0
"""For this long after `as_of`, the current number of matching jobs may stand in for a large count."""
PLANNED_MAX: Final = 2000
"""The most jobs, and the most dependents, that the preview of a cancellation or a deletion examines."""
KEEP_S: Final = 30 * 86_400.0
"""How long an ended bulk action is kept."""


class BulkActions:
    """The bulk actions of one schema. A user of a tenant sees only those that the tenant's users started.

    Every method raises `DatabaseAway` if the database is unavailable, and `SchemaError` if the schema is missing.
    """

    def __init__(self, database: Database) -> None:
        self._database = database
        self._sql = admin_statements(database)

    async def preview(
        self, action: Action, wanted: SearchFilter, *, actor: Actor, as_of: datetime | None = None
    ) -> BulkPreview:
        """Counts the jobs that an action would select. It changes nothing."""
        now = await Store(self._database).clock()
        as_of = min(as_of or now, now)
        selected = selection(action, wanted, actor=actor, as_of=as_of)
        if selected is None:
            return BulkPreview(0, True, as_of, 0 if action is Action.DELETE else None)
        search = JobSearch(self._database, Viewer(actor.tenant), mask=masked_errors)
        spared = len(await MatchingJobs(self._database, action, selected, actor=actor).spared())
        if action is not Action.DELETE:
            count, is_exact = await self._count(search, selected, now)
            return BulkPreview(max(0, count - spared), is_exact, as_of)
        ended = tuple(state for state in selected.states if state is not State.QUEUED)
        queued, queued_exact = others, others_exact = 0, True
        if State.QUEUED in selected.states:
            queued, queued_exact = await self._count(search, replace(selected, states=(State.QUEUED,)), now)
            queued = max(0, queued - spared)
        if ended:
            others, others_exact = await self._count(search, replace(selected, states=ended), now)
        return BulkPreview(queued + others, queued_exact and others_exact, as_of, queued)

    async def consequences(
        self, action: Action, wanted: SearchFilter, *, actor: Actor, as_of: datetime
    ) -> list[Consequence]:
        """Returns the refusals and consequences of a cancellation, a deletion or Run now, for the newest jobs."""
        selected = selection(action, wanted, actor=actor, as_of=as_of)
        if selected is None or action in (Action.RETRY, Action.MOVE):
            return []
        search = JobSearch(self._database, Viewer(actor.tenant), mask=masked_errors)
        jobs = MatchingJobs(self._database, action, selected, actor=actor)
        found = await search.ids(selected, limit=CHUNK_MAX)
        known = refusals(await jobs.refused(found.ids))
        if found.next is not None and action is not Action.CANCEL:
            known.append(Consequence("This preview has checked only the newest jobs for reasons to skip them"))
        if action is Action.RUN_NOW or set(selected.states) <= set(ENDED):
            return known
        still_open = replace(selected, states=tuple(state for state in selected.states if state not in ENDED))
        found = await search.ids(still_open, limit=PLANNED_MAX)
        known += consequences(await jobs.cancel_plans(found.ids, dependents_max=PLANNED_MAX))
        if found.next is not None:
            known.append(Consequence("This preview has checked only the newest jobs. Others may have dependents too"))
        return known

    async def retry_plans(
        self, wanted: SearchFilter, *, actor: Actor, as_of: datetime
    ) -> tuple[list[RetryPlan], list[RetryPlan]]:
        """Returns the plans of the first chunk of a retry, and those of its dependents that the filter leaves out."""
        if (selected := selection(Action.RETRY, wanted, actor=actor, as_of=as_of)) is None:
            return [], []
        search = JobSearch(self._database, Viewer(actor.tenant), mask=masked_errors)
        ids = (await search.ids(selected, limit=CHUNK_MAX, below=HIGHEST_ID)).ids
        found = await read_dependents(self._database, ids, tenant=actor.tenant, limit=CHUNK_MAX)
        left = set(found).difference(await search.matches(selected, found, CHUNK_MAX))
        plans = (await preview(self._database, ids, dependents=sorted(left), by_filter=True)).values()
        return [plan for plan in plans if plan.id not in left], [plan for plan in plans if plan.id in left]

    async def _count(self, search: JobSearch, selected: SearchFilter, now: datetime) -> tuple[int, bool]:
        """Returns the number of selected jobs, and whether it is exact."""
        deadline = time.monotonic() + COUNT_S
        if selected.as_of == now:
            # Without a time, many filters are answered from the stored counts, however many jobs match.
            selected = replace(selected, as_of=None)
        matches = await search.count(selected)
        if matches.next is not None and selected.as_of and (now - selected.as_of).total_seconds() < RECENT_S:
            current = await search.count(replace(selected, as_of=None))
            matches = current if current.next is None else matches
        count = matches.count
        while matches.next is not None and time.monotonic() < deadline:
            matches = await search.count(selected, below=matches.next)
            count += matches.count
        return count, matches.next is None

    async def start(
        self,
        action: Action,
        wanted: SearchFilter,
        *,
        actor: Actor,
        as_of: datetime | None = None,
        to_queue: str | None = None,
    ) -> BulkAction:
        """Stores a bulk action for a `BulkRunner` to carry out.

        Args:
            action: What to do with the jobs.
            wanted: Which jobs.
            actor: The user.
            as_of: The time of the preview that the user confirmed. By default it is the current time.
            to_queue: The destination of a move.
        """
        preview = await self.preview(action, wanted, actor=actor, as_of=as_of)
        (row,) = await self._sql.fetch(
            "start_bulk.sql",
            action.value,
            json.dumps(wanted.plain()),
            preview.as_of,
            actor.tenant,
            cut_text(actor.name),
            preview.count,
            preview.exact,
            KEEP_S,
            to_queue,
            # An exact count has checked the filter in every job.
            HIGHEST_ID if wanted.has_fields and not preview.exact else None,
        )
        return bulk_from_row(row)

    async def get(self, bulk_id: UUID, *, actor: Actor) -> BulkAction | None:
        """Returns a bulk action, or None if it does not exist or the actor may not see it."""
        rows = await self._sql.fetch("bulk_action.sql", bulk_id, actor.tenant)
        return bulk_from_row(rows[0]) if rows else None

    async def page(self, *, actor: Actor, limit: int, below: UUID | None = None) -> list[BulkAction]:
        """Returns one page of bulk actions, newest first. For the next page, pass its last id as `below`."""
        return [bulk_from_row(row) for row in await self._sql.fetch("bulk_actions.sql", actor.tenant, below, limit)]

    async def abort(self, bulk_id: UUID, *, actor: Actor) -> BulkAction | None:
        """Stops a running bulk action and returns it, as `get` does. The jobs that it has changed stay changed."""
        await self._sql.fetch(
            "end_bulk.sql", bulk_id, actor.tenant, BulkState.ABORTED.value, cut_text(actor.name), None
        )
        return await self.get(bulk_id, actor=actor)


def bulk_from_row(row: Any) -> BulkAction:
    """Converts a row of the table `all_bulk_actions`."""
    values = {name: value for name, value in row.items() if name in BulkAction.__dataclass_fields__}
    values["action"] = Action(row["action"])
    values["state"] = BulkState(row["state"])
    values["filter"] = SearchFilter.from_plain(json.loads(row["filter"]))
    values["outcomes"] = msgspec.json.decode(row["outcomes"], type=dict[ActionOutcome, int])
    values["skipped"] = msgspec.json.decode(row["skipped"], type=list[ActionResult])
    values["effects"] = SideEffects(row["dependents"], row["later_dependents"], row["paused"])
    return BulkAction(**values)
