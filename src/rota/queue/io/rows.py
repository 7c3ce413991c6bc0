"""Converts the queue's objects to statement parameters, and result rows back to objects.

A tuple of parameters is in the order of its statement's header. This module does no I/O.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from itertools import groupby
from operator import attrgetter, itemgetter, neg
from typing import Any, Final

import msgspec
from msgspec import structs

from rota.model.ids import BatchId, Holder, JobId
from rota.model.lease import Lease
from rota.queue.arguments.metadata import as_revoked
from rota.queue.failures import Failure
from rota.queue.job import ClaimedJob, Finish, JobRow, NewJob, Outcome, Scope, State, Swept, as_chunk, failure_to_store
from rota.queue.new_job import size_of, values_of
from rota.queue.payloads.noted import NotedJson, noted, notes_of, with_its_notes

STATEMENT_CHARS_MAX: Final = 64 * 1024 * 1024
"""The most text of new jobs in one statement. As jsonb, it can take eight times as much, of PostgreSQL's 1 GB."""
STATES: Final = {state.value: state for state in State}
_SCOPES: Final = {None: None} | {scope.value: scope for scope in Scope}
_AFTER_TIMEOUT: Final = slice(
    NewJob.__struct_fields__.index("timeout_s") + 1, NewJob.__struct_fields__.index("_declared")
)
_UNSET: Final = structs.astuple(NewJob(""))[_AFTER_TIMEOUT]
_NO_FAILURES: Final = frozendict(error_classes=None, causes=None, tracebacks=None)
_NO_RERUNS: Final = frozendict(progress_steps=None, progress_after=None, failed_steps=None, undo_jobs=None)
_ENCODER: Final = msgspec.json.Encoder(enc_hook=str)


def one_job(job: NewJob, *, now: datetime | None = None) -> tuple[Any, ...]:
    """Returns the parameters of enqueue.sql, which are the fields of the job up to `timeout_s`."""
    key = job.dedupe
    return (
        job.kind,
        job.payload,
        job.priority,
        job.tenant,
        key and key.key,
        key and key.word,
        job.run_after,
        job.delay_s,
        job.max_tries,
        job.trace,
        job.parent_id and str(job.parent_id),
        job.batch_id and str(job.batch_id),
        key and key.window_s,
        now,
        job.timeout_s,
    )


def in_statements(jobs: Sequence[NewJob]) -> list[Sequence[NewJob]]:
    """Splits jobs, in their order, into parts that each fit into one statement."""
    if len(jobs) <= 1 or size_of(jobs) <= STATEMENT_CHARS_MAX:
        return [jobs] if jobs else []
    half = len(jobs) // 2
    return in_statements(jobs[:half]) + in_statements(jobs[half:])


def many_jobs(jobs: Sequence[NewJob], *, now: datetime | None = None) -> tuple[Any, ...]:
    """Returns the parameters of enqueue_many.sql."""
    return "\n".join(map(_as_json, jobs)), [job.payload for job in jobs], now


def _as_json(job: NewJob) -> str:
    values = values_of(job)
    for name, value in values.items():
        # msgspec would write NaN as null, and round the offset of a time zone.
        if isinstance(value, (float, datetime)):
            values[name] = str(value.astimezone(UTC) if isinstance(value, datetime) else value)
    return _ENCODER.encode(values).decode()


def enqueue_statement(job: NewJob, *, now: datetime | None = None) -> tuple[str, tuple[Any, ...]]:
    """Returns the name of the .sql file that adds this job fastest, and its parameters."""
    if structs.astuple(job)[_AFTER_TIMEOUT] == _UNSET:
        return "enqueue.sql", one_job(job, now=now)
    if job._execution_id is not None:
        return "enqueue_celery.sql", (_as_json(job), job.payload, job._execution_id, as_revoked(job.trace), now)
    return "enqueue_many.sql", many_jobs([job], now=now)


def one_finish(
    finish: Finish, *, unless_cancelled: bool = False, holder: Holder | None = None, now: datetime | None = None
) -> tuple[Any, ...]:
    """Returns the parameters of finish_one.sql."""
    lease, (result, notes) = finish.lease, with_its_notes(finish.result)
    return (
        str(lease.job_id),
        lease.epoch,
        finish.outcome.value,
        finish.error,
        result,
        finish.progress,
        unless_cancelled,
        now,
        None if finish.how is None else finish.how.value,
        holder,
        notes,
    )


def has_outcome_already(error: Exception) -> bool:
    """Returns whether a completion has failed because its run has a pending success. It accepts any driver's error."""
    return "tries_pkey" in str(error).partition("\n")[0]


def many_finishes(finishes: Sequence[Finish], *, holder: Holder | None, now: datetime | None = None) -> dict[str, Any]:
    """Returns the parameters of finish_each.sql, which finish.sql has too."""
    return {
        "ids": [finish.lease.job_id for finish in finishes],
        "epochs": [finish.lease.epoch for finish in finishes],
        "outcomes": null_if_all([finish.outcome for finish in finishes], Outcome.DONE),
        "errors": null_if_all([finish.error for finish in finishes], None),
        "results": null_if_all([finish.result for finish in finishes], None),
        "progress": null_if_all([finish.progress for finish in finishes], None),
        "how": null_if_all([finish.how for finish in finishes], None),
        "holder": holder,
        "now": now,
    }


def finish_parameters(
    finishes: Sequence[Finish], *, holder: Holder | None, now: datetime | None = None
) -> dict[str, Any]:
    """Returns the parameters of finish.sql."""
    columns = many_finishes(finishes, holder=holder, now=now)
    columns["result_notes"] = notes_column(columns["results"] or ())
    if columns["outcomes"] is None:
        return {**columns, **_NO_FAILURES, **_NO_RERUNS}
    failures = failure_columns([failure_to_store(finish) for finish in finishes])
    return {**columns, **failures, **_rerun_columns(finishes)}


def _rerun_columns(finishes: Sequence[Finish]) -> dict[str, Any]:
    """Returns what only a later run needs. A PostgreSQL array cannot have arrays of different lengths."""
    undo_jobs = [",".join(map(str, finish.undo_jobs)) or None for finish in finishes]
    return {
        "progress_steps": null_if_all([finish.progress_step for finish in finishes], None),
        "progress_after": null_if_all([finish.progress_after for finish in finishes], None),
        "failed_steps": null_if_all([finish.failed_step for finish in finishes], None),
        "undo_jobs": null_if_all(undo_jobs, None),
    }


def notes_column(texts: Sequence[str | None]) -> list[str | None] | None:
    """Returns the notes of each JSON text, or None if there are none."""
    return list(map(notes_of, texts)) if NotedJson in map(type, texts) else None


def failure_columns(failures: Sequence[Failure | None]) -> Mapping[str, Any]:
    """Returns the error classes, causes and tracebacks of tries, or three nulls if none of them failed."""
    if not any(failures):
        return _NO_FAILURES
    return {
        "error_classes": [None if failure is None else failure.error_class for failure in failures],
        "causes": [None if failure is None else failure.cause for failure in failures],
        "tracebacks": [None if failure is None else failure.traceback for failure in failures],
    }


def are_bare_successes(finishes: Iterable[Finish]) -> bool:
    """Returns whether succeed.sql can write these from their ids alone: done at epoch 1, with nothing to store."""
    done = Outcome.DONE
    return not [finish for finish in finishes if finish.lease.epoch != 1 or finish != Finish(finish.lease, done)]


def one_batch(
    batch_id: BatchId, *, jobs: int, then: NewJob | None, created_by: JobId | None = None, now: datetime | None = None
) -> tuple[Any, ...]:
    """Returns the parameters of begin_batch.sql."""
    return str(batch_id), jobs, then and _as_json(then), then and then.payload, now, created_by and str(created_by)


def null_if_all(values: list[Any], default: Any) -> list[Any] | None:
    """Returns the column, or None if every value is the default. Most completions then send two columns of six."""
    return None if values.count(default) == len(values) else values


def claimed_jobs(rows: Iterable[Sequence[Any]]) -> list[ClaimedJob]:
    """Converts rows of claim.sql or claim_turns.sql to jobs, sorted by `ClaimedJob.order`.

    An UPDATE returns its rows in no particular order.
    """
    # Working on whole columns runs no Python code for each job.
    if not (columns := list(zip(*rows, strict=True))):
        return []
    ids, kinds, tenants, payloads, priorities, epochs, tries, max_tries, due, created, scopes, *rest = columns
    jobs = map(
        ClaimedJob,
        map(Lease, ids, epochs, strict=True),
        kinds,
        tenants,
        payloads,
        priorities,
        tries,
        max_tries,
        due,
        created,
        map(_SCOPES.__getitem__, scopes),
        *rest,
        strict=True,
    )
    return list(map(itemgetter(-1), sorted(zip(map(neg, priorities), due, ids, jobs, strict=True))))


def claimed_chunks(rows: Iterable[Sequence[Any]]) -> list[ClaimedJob]:
    """Converts the jobs of claim_chunks.sql, which returns one chunk after another, to the first job of each chunk."""
    job_columns, chunk_id = itemgetter(slice(-3)), itemgetter(-3)
    chunks = [as_chunk(claimed_jobs(map(job_columns, own))) for _, own in groupby(rows, chunk_id)]
    return sorted(chunks, key=attrgetter("order"))


def result_from_row(row: Mapping[str, Any]) -> str | None:
    """Returns the JSON text of a job's result with its notes."""
    return None if row["result"] is None else noted(row["result"], row["result_notes"])


def swept_from_row(row: Mapping[str, Any]) -> Swept:
    """Converts a row of sweep.sql."""
    return Swept(Lease(JobId(row["id"]), row["epoch"]), row["kind"], row["holder"], State(row["state"]), row["tries"])


def job_from_row(row: Mapping[str, Any]) -> JobRow:
    """Converts a row of list.sql or show.sql."""
    values = dict(row)
    values["id"] = JobId(values["id"])
    values["state"] = State(values["state"])
    values["dedupe_scope"] = None if values["dedupe_scope"] is None else Scope(values["dedupe_scope"])
    return JobRow(**values)
