"""Reads one job for a user, and leaves out what that user may not see."""

import asyncio
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Final, Literal

from msgspec import structs

from rota.io.postgres.database import Database
from rota.model.ids import BatchId, JobId
from rota.queue.admin.details import (
    BATCH_JOBS_MAX,
    STORED_BYTES_MAX,
    TEXT_CHARS_MAX,
    BatchSummary,
    JobDetails,
    Relative,
    StoredJson,
    describe_chunk,
)
from rota.queue.admin.hidden_fields import NOTHING_HIDDEN, JobMask, PayloadMask
from rota.queue.admin.io.masks import JobMasks
from rota.queue.admin.io.statements import admin_statements
from rota.queue.admin.io.steps import rejected_from_rows, related_from_rows, timeline_from_rows
from rota.queue.admin.quotes import Quotes
from rota.queue.admin.rejected import REJECTED_EXPLAINED, RejectedValues
from rota.queue.admin.related import COUNTED_MAX, JOBS_SHOWN, JOINS_MAX, Related
from rota.queue.admin.timeline import RESULT_CHARS_SHOWN, STEPS_SHOWN, CurrentStep, Timeline
from rota.queue.declarations.queues import DEFAULT_QUEUE
from rota.queue.history.tries import StoredLogEntry, Try
from rota.queue.io.rows import job_from_row
from rota.queue.io.store import Store
from rota.queue.job import JobRow, State
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.overview import Viewer
from rota.queue.monitor.substates import Substate
from rota.queue.monitor.waits import Waiting
from rota.queue.steps import RESULT_BYTES_MAX, StepState
from rota.queue.streams import StreamTail

PREVIEW_STORED_BYTES_MAX: Final = 4096
"""A list shows nothing of a payload that takes more bytes in the database."""
PREVIEW_CHARS_MAX: Final = 160
"""The most characters of a payload that a list shows."""
STREAM_ITEMS_SHOWN: Final = 10
LISTED_STEPS_MAX: Final = 1000
"""A list does not look for the current step of a job that has more steps, because it would have to read them all."""


class JobInspector:
    """Reads jobs with the rights of one user.

    A job without a tenant may concern any tenant, as a periodic cleanup does. A tenant's user therefore sees that job,
    but not its key, payload, result, progress, log or tracebacks, and its errors only if it is a run of a schedule in
    the code. Like a key, a step's name may name a customer, so the steps of that job are hidden too.

    Args:
        database: The database.
        viewer: Selects the jobs that the user may see.
        payloads: Whether the user may see payloads, results, progress, logs and tracebacks.
        masks: Masks all JSON and log records that this returns. Errors and keys stay as they are, because the caller
            may decide by them.
    """

    def __init__(self, database: Database, viewer: Viewer, *, payloads: bool, masks: JobMasks | None = None) -> None:
        self._sql = admin_statements(database)
        self._store = Store(database)
        self._waits = WaitQueries(database)
        self._tenant = viewer.tenant
        self._payloads = payloads
        self._masks = masks or JobMasks.on(database, NOTHING_HIDDEN)

    def shows_contents(self, job: JobRow) -> bool:
        """Returns whether the user may see this job's payload, result, progress, log and tracebacks."""
        return self._payloads and self._owns(job.tenant)

    async def get(self, job_id: JobId) -> JobDetails | None:
        """Returns a job, or None if it does not exist or belongs to another tenant."""
        found = await self._read(job_id, job_id, contents=self._payloads)
        return found[0] if found else None

    async def ids_between(self, lowest: JobId, highest: JobId) -> list[JobId]:
        """Returns up to two ids in a range, which is enough to tell whether a prefix is unique."""
        return [details.job.id for details in await self._read(lowest, highest, contents=False)]

    async def ids_of_execution(self, execution_id: str) -> list[JobId]:
        """Returns the id of the newest job with this execution ID, if the user may see that job."""
        job_id = await self._store.by_execution(execution_id)
        return [] if job_id is None else await self.ids_between(job_id, job_id)

    async def relative(self, job_id: JobId | None) -> Relative | None:
        """Returns a job that another refers to, or None if it does not exist or belongs to another tenant."""
        found = [] if job_id is None else await self._read(job_id, job_id, contents=False)
        return Relative(found[0].job.id, found[0].job.kind, found[0].job.state) if found else None

    async def batch(self, batch_id: BatchId) -> BatchSummary:
        """Summarizes a batch."""
        (row,) = await self._sql.fetch("batch_summary.sql", batch_id, self._tenant, BATCH_JOBS_MAX)
        stored = json.loads(row["counts"])
        counts = {state: stored[state] for state in State if state in stored}
        return BatchSummary(batch_id, row["open"], counts, row["exact"], await self.relative(row["then_id"]))

    async def chunk(self, job: JobRow) -> str | None:
        """Describes how an open job of a chunk task shares its calls, if the role may read that."""
        if job.finished_at is not None or not job.lease_epoch:
            return None
        if not (await self._sql.fetch("may_read_open_jobs.sql"))[0]["allowed"]:
            return None
        rows = await self._sql.fetch("job_chunk.sql", job.id)
        return describe_chunk(rows[0]["chunk_size"], rows[0]["chunk_max"]) if rows else None

    async def waits(self, jobs: Sequence[JobRow]) -> dict[JobId, list[Waiting]]:
        """Returns what each of these jobs waits for, and leaves out those that are not waiting."""
        return self._visible(await self._waits.waits(jobs), {job.id: job.tenant for job in jobs})

    async def substates(self, jobs: Sequence[JobRow]) -> dict[JobId, Substate]:
        """Returns why these jobs are not due, and leaves out the others."""
        return await self._waits.substates(jobs)

    async def queues(self, jobs: Sequence[JobRow]) -> dict[JobId, list[str]]:
        """Returns the queue that each job names, or else those of its kind. It leaves out the jobs of runners."""
        rows = await self._sql.fetch("default_queues.sql", list({job.kind for job in jobs}))
        declared = {row["kind"]: row["queues"] for row in rows}
        for_workers = (job for job in jobs if job.place == "worker")
        return {job.id: [job.queue] if job.queue else declared.get(job.kind, [DEFAULT_QUEUE]) for job in for_workers}

    async def current_steps(self, jobs: Sequence[JobRow]) -> dict[JobId, CurrentStep]:
        """Returns the step that each of these jobs is at, if the user may see it."""
        ids = [job.id for job in jobs if self._owns(job.tenant)]
        rows = await self._sql.fetch("current_steps.sql", ids, LISTED_STEPS_MAX)
        return {row["id"]: CurrentStep(row["name"], StepState(row["state"]), row["number"]) for row in rows}

    async def timeline(
        self,
        job: JobRow,
        *,
        limit: int = STEPS_SHOWN,
        after: int | None = None,
        result_chars: int | None = RESULT_CHARS_SHOWN,
    ) -> Timeline:
        """Returns a job's steps, its unreceived signals, its unread messages and its rejected values.

        Args:
            job: The job.
            limit: The most steps. Without `after`, those that wait or have failed are chosen first, then the latest.
            after: Returns the page of steps that follows this number. The first page follows 0.
            result_chars: The most characters of each result, or None for all.
        """
        if not self._owns(job.tenant) or not await self._waits.allowed():
            return Timeline()
        # The database stores a signal's value with spaces, so it can exceed the limit of a result.
        chars = 2 * RESULT_BYTES_MAX if result_chars is None else result_chars
        rows = await self._sql.fetch("timeline.sql", job.id, limit, after, self._payloads, chars + 1, self._tenant)
        unread = await self._waits.unread_messages(
            job.id, limit=limit, value_chars=chars + 1 if self._payloads else None
        )
        rejected = await self.rejected(job, limit=limit, value_chars=chars)
        return timeline_from_rows(rows, unread, rejected, result_chars=chars, mask=await self._masks.of_job(job.id))

    async def rejected(
        self, job: JobRow, *, limit: int = REJECTED_EXPLAINED, value_chars: int = RESULT_CHARS_SHOWN
    ) -> RejectedValues:
        """Returns the latest signals and messages of a job that did not fit their types."""
        if not self._owns(job.tenant):
            return RejectedValues()
        chars_read = value_chars + 1 if self._payloads else None
        rows = await self._waits.rejected_values(job.id, limit=limit, value_chars=chars_read)
        return rejected_from_rows(rows, value_chars=value_chars, mask=await self._masks.of_job(job.id))

    async def related(self, job: JobRow, *, limit: int = JOBS_SHOWN) -> Related:
        """Returns a job's parent, children, joined jobs, predecessors and dependents: up to `limit` of each group."""
        if not await self._waits.allowed():
            return Related()
        joins_max = JOINS_MAX if self._owns(job.tenant) else 0
        found = await self._sql.fetch("related.sql", job.id, job.parent_id, self._tenant, limit, COUNTED_MAX, joins_max)
        rows = [dict(row) for row in found]
        for row in rows:
            # A child's step is one of this job, and a dependent's step is its own.
            if not self._owns(job.tenant if row["relation"] in ("child", "join") else row["tenant"]):
                row["step"] = None
        tenants = {row["id"]: row["tenant"] for row in rows if row["state"] == State.QUEUED}
        return related_from_rows(rows, self._visible(await self._waits.waits_by_id(list(tenants)), tenants))

    def _owns(self, tenant: str | None) -> bool:
        return self._tenant in (None, tenant)

    def _visible(
        self, waits: Mapping[JobId, list[Waiting]], tenants: Mapping[JobId, str | None]
    ) -> dict[JobId, list[Waiting]]:
        return {
            job_id: found if self._owns(tenants[job_id]) else [Waiting(found[0].type, due_at=found[0].due_at)]
            for job_id, found in waits.items()
        }

    async def tries(self, job: JobRow) -> list[Try]:
        """Returns a job's stored tries, oldest first."""
        tries = await self._store.tries([job.id])
        if not self._owns(job.tenant) and not await self._sql.fetch("shows_errors.sql", job.id, self._tenant):
            tries = [replace(attempt, error=None, error_class=None, fingerprint=None) for attempt in tries]
        return tries if self.shows_contents(job) else [replace(attempt, traceback=None) for attempt in tries]

    async def log(self, job: JobRow, *, limit: int) -> list[StoredLogEntry]:
        """Returns a job's last log records, oldest first."""
        records = await self._store.logs([job.id], limit=limit) if self.shows_contents(job) else []
        mask = await self._masks.of_job(job.id)
        return [
            replace(one, event=mask.text(one.event), fields=one.fields and mask.json(one.fields)) for one in records
        ]

    async def stream(self, job: JobRow) -> StreamTail:
        """Returns the size of a job's stream and its last items. It is empty if the user or role may not read it."""
        if not self.shows_contents(job) or not (await self._sql.fetch("may_read_streams.sql"))[0]["allowed"]:
            return StreamTail()
        tail = await self._store.streams.tail(job.id, items=STREAM_ITEMS_SHOWN, chars=PREVIEW_CHARS_MAX + 1)
        mask = await self._masks.of_job(job.id)
        last = [structs.replace(item, value=mask.json(_elided(item.value))) for item in tail.last]
        return structs.replace(tail, last=last)

    async def whole(self, job: JobRow, value: Literal["payload", "result"]) -> str | None:
        """Returns a job's payload or result as JSON text of any size, or None if it has none."""
        rows = await self._sql.fetch("job_value.sql", job.id, value == "result") if self.shows_contents(job) else []
        text = rows[0]["value"] if rows else None
        if text is None:
            return None
        mask = await self._masks.of_job(job.id)
        # Masking a large value can take a second.
        return await asyncio.to_thread(mask.json if value == "result" else mask.payload, text)

    async def previews(self, jobs: Sequence[JobRow]) -> dict[JobId, StoredJson]:
        """Returns the beginning of the payloads that the user may see."""
        kinds = {job.id: job.kind for job in jobs if self.shows_contents(job)}
        if not kinds:
            return {}
        # The beginning of a payload may quote a hidden value at its end.
        chars_read = TEXT_CHARS_MAX if self._masks.hidden.chosen else PREVIEW_CHARS_MAX
        rows = await self._sql.fetch("previews.sql", list(kinds), PREVIEW_STORED_BYTES_MAX, chars_read + 1)
        tasks = await self._masks.of_tasks(kinds.values())
        masks = await self._masks.of(kinds)
        return {row["id"]: _preview(row["preview"], tasks[kinds[row["id"]]], masks[row["id"]]) for row in rows}

    async def _read(self, lowest: JobId, highest: JobId, *, contents: bool) -> list[JobDetails]:
        rows = await self._sql.fetch(
            "job.sql", lowest, highest, self._tenant, contents, STORED_BYTES_MAX, TEXT_CHARS_MAX + 1
        )
        found = []
        for row in rows:
            values = dict(row)
            shown = values.pop("contents_shown")
            mask = await self._masks.of_job(row["id"]) if shown else self._masks.known(row["id"])
            payload, result = _cut(values.pop("payload"), mask.payload), _cut(values.pop("result"), mask.json)
            context, newline, metadata = (row["trace"] or "").partition("\n")
            values["trace"] = row["trace"] and context + newline + mask.json(metadata)
            values["progress"] = row["progress"] and mask.json(row["progress"])
            found.append(JobDetails(job_from_row(values), shown, payload, result))
        return found


def _cut(text: str | None, mask: Callable[[str], str]) -> StoredJson | None:
    return None if text is None else StoredJson(mask(text[:TEXT_CHARS_MAX]), 0 < len(text) <= TEXT_CHARS_MAX)


def _preview(text: str, task: PayloadMask, job: JobMask) -> StoredJson:
    if len(text) > TEXT_CHARS_MAX:
        return StoredJson("", complete=False)
    quotes = Quotes(task.values(text))
    return StoredJson(job.report(task.mask(text[:PREVIEW_CHARS_MAX], quotes)), 0 < len(text) <= PREVIEW_CHARS_MAX)


def _elided(text: str) -> str:
    return text if len(text) <= PREVIEW_CHARS_MAX else text[:PREVIEW_CHARS_MAX] + "…"
