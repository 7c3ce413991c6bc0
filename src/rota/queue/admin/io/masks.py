"""Reads what the mask of a job needs: its task's parameters and its hidden values."""

import re
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from typing import Any, Final, Self

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.hidden_fields import HiddenFields, JobMask, PayloadMask
from rota.queue.admin.io.statements import admin_statements
from rota.queue.admin.quoted_jobs import MaskedJob, with_sources
from rota.queue.arguments.metadata import metadata_json
from rota.queue.io.statements import queue_statements
from rota.queue.payloads.signatures import Signature, read_signature

LISTED_BYTES_MAX: Final = 128 * 1024
"""A list hides the texts of a job whose payload, result or steps take more bytes, rather than read those."""
LISTED_VALUES_MAX: Final = 1000
"""The same for a job with more steps and messages, or with more dependencies and children."""
SOURCES_MAX: Final = 1000
"""The most other jobs that are read because a job may quote their errors. With more, its texts are hidden."""
LISTED_SOURCES_MAX: Final = 200
"""The same for all jobs of a list together."""
JOBS_MAX: Final = 50
"""The most jobs whose payloads are in memory at once."""

type Fetch = Callable[..., Awaitable[Sequence[Any]]]
"""Runs the statement with a file name and arguments."""


class JobMasks:
    """Reads masks, and keeps them for one request. If the application hides no field, it sends no statement."""

    def __init__(self, hidden: HiddenFields, *, admin: Fetch, queue: Fetch) -> None:
        self.hidden = hidden
        self._plain = JobMask(PayloadMask(hidden, Signature()))
        self._admin, self._queue = admin, queue
        self._may_read: Any = None
        self._tasks: dict[str, PayloadMask] = {}
        self._jobs: dict[JobId, JobMask] = {}
        self._whole: set[JobId] = set()

    @classmethod
    def on(cls, database: Database, hidden: HiddenFields) -> Self:
        """Returns a reader that uses a pool."""
        return cls(hidden, admin=admin_statements(database).fetch, queue=queue_statements(database).fetch)

    async def of_task(self, kind: str) -> PayloadMask:
        """Returns the mask for the payloads of a task."""
        return (await self.of_tasks([kind]))[kind]

    async def of_tasks(self, kinds: Collection[str]) -> dict[str, PayloadMask]:
        """Returns the mask for the payloads of each task."""
        if missing := list(set(kinds) - self._tasks.keys()):
            is_read = self.hidden.chosen and await self._may("signatures")
            rows = await self._queue("signatures.sql", missing) if is_read else []
            signatures = {row["kind"]: read_signature(row["signature"]) for row in rows}
            self._tasks |= {kind: PayloadMask(self.hidden, signatures.get(kind)) for kind in missing}
        return {kind: self._tasks[kind] for kind in kinds}

    async def of_job(self, job_id: JobId) -> JobMask:
        """Returns the mask of one job of any size."""
        return (await self.of([job_id], whole=True))[job_id]

    async def of(self, ids: Collection[JobId], *, whole: bool = False) -> dict[JobId, JobMask]:
        """Returns the mask of each job. Without `whole`, that of a large job hides every text."""
        missing = list(set(ids) - (self._whole if whole else self._jobs.keys()))
        if missing and self.hidden.chosen:
            self._jobs |= dict.fromkeys(missing, self._plain) | await self._read(missing, whole=whole)
            self._whole.update(missing if whole else ())
        return {job_id: self.known(job_id) for job_id in ids}

    def known(self, job_id: JobId) -> JobMask:
        """Returns the mask of a job that has been read."""
        return self._jobs.get(job_id, self._plain)

    async def of_errors(self, ids: Collection[JobId], *, whole: bool = False) -> dict[JobId, JobMask]:
        """Like `of`, for errors that may have outlived their jobs. The mask of a deleted job hides every text."""
        masks = await self.of(ids, whole=whole)
        deleted = self._plain.quoting(None) if self.hidden.chosen else self._plain
        return {job_id: deleted if mask is self._plain else mask for job_id, mask in masks.items()}

    async def _read(self, ids: list[JobId], *, whole: bool) -> dict[JobId, JobMask]:
        jobs = await self._read_alone(ids, whole=whole)
        wanted, asked = list(jobs), set(ids)
        room = SOURCES_MAX if whole else LISTED_SOURCES_MAX
        while missing := sorted({one for job in jobs.values() for one in job.sources} - asked)[: min(room, JOBS_MAX)]:
            jobs |= await self._read_alone(missing, whole=False)
            asked.update(missing)
            room -= len(missing)
        return {job_id: with_sources(job_id, jobs) for job_id in wanted}

    async def _read_alone(self, ids: list[JobId], *, whole: bool) -> dict[JobId, MaskedJob]:
        bytes_max, values_max = (None, None) if whole else (LISTED_BYTES_MAX, LISTED_VALUES_MAX)
        given = [*map(str, ids)]
        jobs = await self._admin("masked_jobs.sql", given, bytes_max)
        tasks = await self.of_tasks({job["kind"] for job in jobs})
        steps, sources = {}, {}
        if jobs and await self._may("steps"):
            patterns = _patterns(name for task in tasks.values() for name in task.fields.chosen)
            # The last source of the job's own values, so that it has the name of each one that was removed meanwhile.
            rows = await self._admin("masked_steps.sql", given, patterns, bytes_max, values_max)
            steps = {row["id"]: row for row in rows}
            rows = await self._admin("masked_sources.sql", given, values_max)
            sources = {row["id"]: row["sources"] or () for row in rows if row["complete"]}
        return {
            job["id"]: MaskedJob(
                _mask(job, tasks[job["kind"]], steps[job["id"]] if job["id"] in sources else None, bytes_max),
                job["tenant"],
                sources.get(job["id"], ()),
            )
            for job in jobs
        }

    async def _may(self, source: str) -> bool:
        if self._may_read is None:
            (self._may_read,) = await self._admin("may_read_masked.sql")
        return bool(self._may_read[source])


def _mask(job: Any, task: PayloadMask, steps: Any, bytes_max: int | None) -> JobMask:
    def is_complete(text: str | None) -> bool:
        return text is None or bytes_max is None or 0 < len(text) <= bytes_max

    payload = (job["payload"] or "") if is_complete(job["payload"]) else None
    if steps is None or not steps["complete"] or not is_complete(job["result"]):
        return JobMask(task, payload, None)
    # Each report of progress overwrites the last, often before that was stored.
    if task.hides_any(steps["removed"]) or task.fields.values(job["progress"] or ""):
        return JobMask(task, payload, None)
    others = [job["result"], metadata_json(job["trace"]), *(steps["texts"] or ())]
    return JobMask(task, payload, filter(None, others))


def _patterns(names: Iterable[str]) -> list[str]:
    """Returns the patterns for the JSON that may have these keys. Other characters may be stored as escapes."""
    return list({f"%{name}%" if re.fullmatch(r"[\w -]+", name, re.ASCII) else "%" for name in names})
