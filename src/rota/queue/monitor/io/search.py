"""Finds jobs by a filter, newest first, with a bounded amount of work in each call.

A search alternates two statements. `candidates.sql` takes the next ids from the indexes, which serve kinds, states,
tenants, batches and parents. `matches.sql` reads those jobs and checks the rest, such as payload fields. The number of
candidates grows from round to round until the page is full or the bound is reached.

The candidates are known from the start if the filter names ids, or if one statement can find them by their metadata.
"""

import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from math import inf
from typing import Any, Final

from rota.io.clock import lease_clock
from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.io.rows import job_from_row
from rota.queue.io.statements import queue_statements
from rota.queue.job import State
from rota.queue.monitor.error_texts import error_matches, stored_part
from rota.queue.monitor.fields import FieldTests, FilterError, evidence
from rota.queue.monitor.io.fields import FieldQuery
from rota.queue.monitor.io.statistics import WITHOUT_TENANT, Spawn, Statistics, monitor_statements, scope_of, scopes_of
from rota.queue.monitor.overview import EVERYTHING, JobCount, Viewer, counted_at
from rota.queue.monitor.search import ALL_IDS, HIGHEST_ID, ID_TOLERANCE_S, IdPage, Matches, SearchFilter, SearchPage
from rota.queue.new_job import NO_TENANT
from rota.queue.payloads.signatures import read_signature

EXAMINED_MAX: Final = 10_000
"""The most jobs that one call compares with a filter, which takes under 100 ms unless the payloads are large."""
EVIDENCE_MAX: Final = 200_000
"""The most jobs that are read to prove that a condition is a mistake. With more, it is not refused."""
UNBOUNDED: Final = sys.maxsize
"""The `examined_max` of a search that continues to its end."""
SEARCH_S_MAX: Final = 2.0
"""No further round starts after this time, which bounds a search through large payloads."""
GROWTH: Final = 5
"""How many times more candidates each round takes than the one before."""
NEWEST_MIN: Final = 2000
"""How many of a table's newest rows are read, at least, before an index that needs sorting is used."""
NEWEST_PER_CANDIDATE: Final = 12
"""How many more are read for each candidate that is asked for."""

type MaskErrors = Callable[[Database, Sequence[str], Mapping[JobId, str]], Awaitable[Mapping[JobId, str]]]
"""Given the names of the hidden fields, returns the errors of jobs without their values."""


class JobSearch:
    """Searches the jobs that a viewer may see.

    Args:
        database: The database.
        viewer: Whose jobs to search.
        spawn: As for `Statistics`.
        mask: Needed for a filter that has `hidden` fields and tests the error.
    """

    def __init__(
        self, database: Database, viewer: Viewer, *, spawn: Spawn | None = None, mask: MaskErrors | None = None
    ) -> None:
        self._mask = mask
        self._database = database
        self._sql = monitor_statements(database)
        self._queue_sql = queue_statements(database)
        self._statistics = Statistics(database, spawn=spawn)
        self._viewer = viewer
        self._last_fields: tuple[SearchFilter, FieldQuery] | None = None

    async def page(
        self, wanted: SearchFilter, *, limit: int = 50, below: JobId | None = None, examined_max: int | None = None
    ) -> SearchPage:
        """Returns up to `limit` matching jobs. For the next page, pass the result's `next` as `below`.

        `examined_max` replaces the usual bounds on the number of jobs and the time.
        """
        # One more than the page holds shows whether there is a next page.
        found = await self.ids(wanted, limit=limit + 1, below=below, examined_max=examined_max)
        ids = found.ids[:limit]
        rows = await self._sql.fetch("listed.sql", ids, self._viewer.tenant) if ids else []
        states = wanted.possible_states
        jobs = [job for job in map(job_from_row, rows) if job.state in states]
        if len(found.ids) > limit:
            return SearchPage(jobs, ids[-1], partial=False, examined=found.examined)
        stopped_early = found.next is not None and len(ids) < limit
        return SearchPage(jobs, found.next, partial=stopped_early, examined=found.examined)

    async def ids(
        self, wanted: SearchFilter, *, limit: int = 1000, below: JobId | None = None, examined_max: int | None = None
    ) -> IdPage:
        """Returns the ids of up to `limit` matching jobs. To get all, pass `next` as `below` until it is None."""
        if self._hidden(wanted):
            return IdPage([], None)
        if wanted.payload and below in (None, HIGHEST_ID):
            await self._refuse_mistakes(wanted)
        lowest, above = await self._id_range(wanted)
        if above != HIGHEST_ID and (wanted.as_of is not None or examined_max is not None):
            above = await self._above_all(wanted, below)
        below = above if below is None else min(below, above)
        kinds_without_tenant = await self._kinds_without_tenant(wanted)
        known = await self._known_candidates(wanted, is_bounded=examined_max != UNBOUNDED)
        if examined_max is None:
            examined_max = max(limit, EXAMINED_MAX)
            deadline = lease_clock() + SEARCH_S_MAX
        else:
            deadline = inf

        found: list[JobId] = []
        examined = 0
        size = min(limit, examined_max)
        while True:
            if known is None:
                candidates = await self._candidates(wanted, lowest, below, size, kinds_without_tenant)
            else:
                candidates = [job_id for job_id in known if job_id < below][:size]
            found += await self._select(wanted, candidates, limit - len(found))
            if len(found) == limit:
                return IdPage(found, found[-1], examined + candidates.index(found[-1]) + 1)
            examined += len(candidates)
            if len(candidates) < size:
                return IdPage(found, None, examined)
            below = candidates[-1]
            size = min(size * GROWTH, examined_max - examined, EXAMINED_MAX)
            if size <= 0 or lease_clock() > deadline:
                return IdPage(found, below, examined)

    async def count(self, wanted: SearchFilter, *, below: JobId | None = None) -> Matches:
        """Counts the matching jobs. If the result has a `next`, it is a lower bound: pass that to count the rest."""
        if self._hidden(wanted):
            return Matches(0, None)
        if below is None and _summaries_can_count(wanted):
            matches = await self._count_from_summaries(wanted)
            # Few queued jobs are counted one by one, so that the number is current even in a long queue.
            if matches is not None and (matches.count >= EXAMINED_MAX or State.QUEUED not in wanted.possible_states):
                return matches
        found = await self.ids(wanted, limit=EXAMINED_MAX, below=below)
        return Matches(len(found.ids), found.next)

    async def _refuse_mistakes(self, wanted: SearchFilter) -> None:
        """Raises `FilterError` for a condition that neither the declared type nor any stored job can meet."""
        for match, error in (await self._fields(wanted)).mistakes.items():
            search = _EvidenceSearch(self._database, self._viewer)
            try:
                found = await search.ids(evidence(wanted, match), limit=1, examined_max=EVIDENCE_MAX)
            except FilterError:  # That job may have the value, and the whole filter may leave it out.
                continue
            if not found.ids and found.next is None:
                raise error

    def _hidden(self, wanted: SearchFilter) -> bool:
        """Returns whether the filter asks for a tenant that the viewer may not see."""
        return self._viewer.tenant is not None and wanted.tenant not in (None, self._viewer.tenant)

    async def _count_from_summaries(self, wanted: SearchFilter) -> Matches | None:
        scopes = scopes_of(self._viewer) if wanted.tenant is None else [scope_of(wanted.tenant)]
        counts = await self._statistics.counts(scopes, ended=True)
        if counts is None:
            return None
        states = wanted.possible_states
        counts = [one for one in counts if one.state in states]
        if wanted.kinds:
            counts = [one for one in counts if one.kind in wanted.kinds]
        return Matches(sum(_matching(one, wanted) for one in counts), None, counted_at(counts))

    async def _id_range(self, wanted: SearchFilter) -> tuple[JobId, JobId]:
        if wanted.id_range != ALL_IDS:
            (ids,) = await self._sql.fetch("ids_follow_time.sql", EXAMINED_MAX, ID_TOLERANCE_S)
            if ids["follow"]:
                return wanted.id_range
        return ALL_IDS

    async def _above_all(self, wanted: SearchFilter, below: JobId | None) -> JobId:
        """Returns an id above every match, for an action or a complete search.

        The estimate of `_id_range` misses a job from a long transaction, whose id is newer than its `created_at`.
        """
        if wanted.until is None or below not in (None, HIGHEST_ID):
            return HIGHEST_ID
        # The search may run in a caller's transaction, which must not lock the rollup.
        _, above = await self._statistics.id_range(replace(wanted, since=None), may_write=False)
        return above

    def _tenants(self, wanted: SearchFilter) -> tuple[str | None, bool]:
        """Returns the tenant to search (None: all), and whether to add the jobs that have no tenant."""
        if wanted.tenant is not None:
            return wanted.tenant, wanted.tenant is NO_TENANT
        tenant = self._viewer.tenant or wanted.caller_tenant
        return tenant, tenant is not None

    async def _kinds_without_tenant(self, wanted: SearchFilter) -> list[str] | None:
        """Returns the kinds that have queued jobs without a tenant, or None if they are not needed or not known.

        No index finds those jobs directly. In a long queue, the shared count records their kinds.
        """
        if wanted.tenant is None and self._viewer.tenant is not None and State.QUEUED in wanted.possible_states:
            return await self._statistics.queued_kinds(WITHOUT_TENANT)
        return None

    async def _known_candidates(self, wanted: SearchFilter, *, is_bounded: bool) -> list[JobId] | None:
        """Returns all candidates, newest first, or None if they have to be found in rounds."""
        if wanted.ids is not None:
            return sorted(wanted.ids, reverse=True)
        if wanted.fingerprint is not None:
            # `matches.sql` does not check the fingerprint, so the candidates must come from `candidates_of_error.sql`.
            return None
        objects = wanted.metadata_objects
        if not objects:
            return None
        # Reading the tables once is several times faster than rounds over nearly all jobs.
        is_narrow = is_bounded or wanted.kinds or wanted.tenant
        scans = not is_narrow and State.DONE in wanted.possible_states
        rows = await self._sql.fetch("candidates_of_metadata.sql", objects, EXAMINED_MAX, *self._tenants(wanted), scans)
        if not rows or len(rows[0]["ids"]) >= EXAMINED_MAX:
            return None
        return sorted(rows[0]["ids"], reverse=True)

    async def _candidates(
        self, wanted: SearchFilter, lowest: JobId, below: JobId, size: int, kinds_without_tenant: list[str] | None
    ) -> list[JobId]:
        tenant, without_tenant = self._tenants(wanted)
        states = wanted.possible_states
        if wanted.fingerprint is not None:
            if tenant is None:
                tenants = None
            elif without_tenant:
                tenants = [tenant, ""]
            else:
                tenants = [tenant]
            failed_only = states == [State.FAILED]
            return await self._ids(
                "candidates_of_error.sql",
                below,
                lowest,
                size,
                wanted.fingerprint,
                tenants,
                failed_only,
                self._viewer.tenant,
            )
        newest = NEWEST_MIN + NEWEST_PER_CANDIDATE * size
        return await self._ids(
            "candidates.sql",
            below=below,
            lowest=lowest,
            limit=size,
            kinds=wanted.kinds or None,
            states=states,
            tenant=tenant,
            without_tenant=without_tenant,
            kinds_without_tenant=kinds_without_tenant,
            due=wanted.due,
            batch_id=wanted.batch_id,
            parent_id=wanted.parent_id,
            newest=newest,
            substates=wanted.substates or None,
            queues=wanted.queues or None,
        )

    async def _select(self, wanted: SearchFilter, candidates: list[JobId], limit: int) -> list[JobId]:
        if wanted.indexed:
            return candidates
        return await self.matches(wanted, candidates, limit)

    async def matches(self, wanted: SearchFilter, candidates: list[JobId], limit: int) -> list[JobId]:
        """Returns the first `limit` of these jobs that match.

        Raises:
            FilterError: A condition on the payload or the metadata cannot be checked.
        """
        if wanted.ids is not None:
            candidates = [job_id for job_id in candidates if job_id in wanted.ids]
        fields = await self._fields(wanted)
        found: list[JobId] = []
        size = limit
        while candidates and len(found) < limit:
            rows = await self._possible_matches(wanted, candidates, size, fields)
            with_error = await self._with_error(wanted, rows)
            matching = (row["id"] for row in with_error if not wanted.has_fields or fields.matches(row))
            found += islice(matching, limit - len(found))
            if len(rows) < size:
                break
            candidates = candidates[candidates.index(rows[-1]["id"]) + 1 :]
            size *= GROWTH
        return found

    async def _with_error(self, wanted: SearchFilter, rows: Sequence[Any]) -> Sequence[Any]:
        """Returns the rows whose error matches as the user sees it."""
        if not wanted.tests_error:
            return rows
        errors: Mapping[JobId, str] = {row["id"]: row["last_error"] for row in rows}
        if wanted.hidden:
            assert self._mask is not None, "the stored error would confirm a guess of a hidden value"
            errors = await self._mask(self._database, wanted.hidden, errors)
        return [row for row in rows if error_matches(wanted, errors[row["id"]])]

    async def _fields(self, wanted: SearchFilter) -> FieldQuery:
        """Returns the filter's conditions on fields. All rounds of a search use the same signatures."""
        if self._last_fields is None or self._last_fields[0] is not wanted:
            is_described = wanted.kinds and set(wanted.kinds).issubset(wanted.signatures or ())
            rows = []
            if wanted.payload and not is_described:
                rows = await self._queue_sql.fetch("signatures.sql", wanted.kinds or None)
            declared = {row["kind"]: read_signature(row["signature"]) for row in rows}
            self._last_fields = (wanted, FieldQuery(FieldTests(wanted, declared)))
        return self._last_fields[1]

    async def _possible_matches(
        self, wanted: SearchFilter, candidates: list[JobId], limit: int, fields: FieldQuery
    ) -> Sequence[Any]:
        tenant, without_tenant = self._tenants(wanted)
        return await self._sql.fetch(
            "matches.sql",
            ids=candidates,
            limit=limit,
            kinds=wanted.kinds or None,
            states=wanted.possible_states,
            tenant=tenant,
            without_tenant=without_tenant,
            due=wanted.due,
            batch_id=wanted.batch_id,
            parent_id=wanted.parent_id,
            since=wanted.since,
            until=wanted.until,
            ended_since=wanted.ended_since,
            ended_until=wanted.ended_until,
            as_of=wanted.as_of,
            substates=wanted.substates or None,
            worker=wanted.worker,
            queues=wanted.queues or None,
            error=stored_part(wanted),
            reader=self._viewer.tenant,
            **fields.parameters,
        )

    async def _ids(self, name: str, /, *args: Any, **named: Any) -> list[JobId]:
        rows = await self._sql.fetch(name, *args, **named)
        ids: list[JobId] = rows[0]["ids"]
        return ids


class _EvidenceSearch(JobSearch):
    async def _refuse_mistakes(self, wanted: SearchFilter) -> None:
        """Refuses nothing, because its result decides that."""


class RangeSearch(JobSearch):
    """Searches all tenants' jobs in a given range of ids, instead of estimating that from the filter's times."""

    def __init__(self, database: Database, id_range: tuple[JobId, JobId]) -> None:
        super().__init__(database, EVERYTHING)
        self._range = id_range

    async def _id_range(self, wanted: SearchFilter) -> tuple[JobId, JobId]:
        return self._range

    async def _above_all(self, wanted: SearchFilter, below: JobId | None) -> JobId:
        return self._range[1]


class WorkflowSearch(JobSearch):
    """Lists only the jobs that have steps. `count` and `matches` do not apply that condition."""

    async def _candidates(
        self, wanted: SearchFilter, lowest: JobId, below: JobId, size: int, kinds_without_tenant: list[str] | None
    ) -> list[JobId]:
        by_filter = await super()._candidates(wanted, lowest, below, size, kinds_without_tenant)
        if len(by_filter) < size:
            return by_filter
        # Only these candidates are known to have the fingerprint, and a tenant's cursor must not name another's job.
        if wanted.fingerprint is not None or self._viewer.tenant is not None:
            return by_filter
        # Each list has every match down to its last id, so the one that reaches further back saves rounds.
        by_steps = await self._ids("candidates_with_steps.sql", below, lowest, size)
        if len(by_steps) < size or by_steps[-1] < by_filter[-1]:
            return by_steps
        return by_filter

    async def _select(self, wanted: SearchFilter, candidates: list[JobId], limit: int) -> list[JobId]:
        with_steps = await self._ids("with_steps.sql", candidates)
        return await self.matches(wanted, with_steps, limit)


def _summaries_can_count(wanted: SearchFilter) -> bool:
    """Returns whether the filter has only conditions that the summaries tell apart."""
    other_conditions = replace(wanted, kinds=(), states=(), tenant=None, due=None, substates=())
    return other_conditions == SearchFilter()


def _matching(count: JobCount, wanted: SearchFilter) -> int:
    """Returns how many of the counted jobs meet the conditions `due` and `substates`."""
    if wanted.substates and count.state is State.QUEUED:
        if wanted.due:
            return 0  # A job with a substate is not due.
        return sum(count.substates[one] for one in wanted.substates)
    if wanted.due is None:
        return count.count
    if wanted.due:
        return count.due
    return count.count - count.due
