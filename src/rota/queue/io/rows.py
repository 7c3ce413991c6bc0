"""Converts the queue's objects to statement parameters, and result rows back to objects.

Parameters are in the order given in each statement's header. This module does no I/O.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from operator import attrgetter
from typing import Any, Final

import msgspec

from rota.ids import BatchId, Holder, JobId
from rota.lease import Lease
from rota.queue.capacity_report import decode_facts
from rota.queue.claim_cursor import ClaimCursor
from rota.queue.failures import Failure
from rota.queue.job import ClaimedJob, Finish, JobRow, NewJob, Outcome, Scope, State, Swept, failure_to_store
from rota.queue.pause import Pause, PauseScope
from rota.queue.periodic import Declared
from rota.queue.servers import ServerRow
from rota.stored_options import STORED_OPTIONS, options_of

STATES: Final = {state.value: state for state in State}


def one_job(job: NewJob, *, now: datetime | None = None) -> tuple[Any, ...]:
    """Returns the parameters of enqueue.sql."""
    return (*_arguments(job), now, *[getattr(job, option.name) for option in STORED_OPTIONS])


def _arguments(job: NewJob) -> tuple[Any, ...]:
    return (
        job.kind,
        job.payload,
        job.priority,
        job.tenant,
        job.dedupe.key if job.dedupe else None,
        job.dedupe.word if job.dedupe else None,
        job.run_after,
        job.delay_s,
        job.max_tries,
        job.trace,
        None if job.parent_id is None else str(job.parent_id),
        None if job.batch_id is None else str(job.batch_id),
        job.dedupe.window_s if job.dedupe else None,
    )


def many_jobs(jobs: Sequence[NewJob], *extra: Any, now: datetime | None = None) -> tuple[Any, ...]:
    """Returns the parameters of enqueue_many.sql, with `extra` after the time. An unused column is one null."""
    columns = [null_if_all(list(column), None) for column in zip(*map(_arguments, jobs), strict=True)]
    options = [null_if_all(list(map(attrgetter(option.name), jobs)), None) for option in STORED_OPTIONS]
    return (*columns, now, *extra, null_if_all(list(map(_conditions, jobs)), None), *options)


def _conditions(job: NewJob) -> str | None:
    """Returns the argument of the SQL function `set_conditions`, if the job needs that call."""
    if job._needs is None and job._tenant_from is None:
        return None if job.conditions is None else msgspec.json.encode(job.conditions).decode()
    fields = {"needs": job._needs, "tenant_from": job._tenant_from, **msgspec.to_builtins(job.conditions or {})}
    return json.dumps({name: value for name, value in fields.items() if value is not None}, default=str)


def enqueue_statement(job: NewJob, *, now: datetime | None = None) -> tuple[str, tuple[Any, ...]]:
    """Returns the name of the .sql file that adds this job, and its parameters."""
    if job.after or job.conditions is not None or job._needs or job._tenant_from:
        return enqueue_many_statement([job], now=now)
    return "enqueue.sql", one_job(job, now=now)


def enqueue_many_statement(jobs: Sequence[NewJob], *, now: datetime | None = None) -> tuple[str, tuple[Any, ...]]:
    """Returns the name of the .sql file that adds these jobs, and its parameters."""
    if not any(map(attrgetter("after"), jobs)):
        inserts = any(job._needs or job._tenant_from for job in jobs) and all(map(_is_unkeyed, jobs))
        return "enqueue_unkeyed.sql" if inserts else "enqueue_many.sql", many_jobs(jobs, now=now)
    numbers = [number for number, job in enumerate(jobs, 1) for _ in job.after]
    awaited = [str(job_id) for job in jobs for job_id in job.after]
    return "enqueue_after.sql", many_jobs(jobs, numbers, awaited, list(map(if_failed, jobs)), now=now)


def _is_unkeyed(job: NewJob) -> bool:
    has_valid_options = all(option.is_valid(value) for option, value in options_of(job).items())
    return job.dedupe is None and job.conditions is None and has_valid_options


def if_failed(job: NewJob) -> str:
    """Returns the `if_failed` argument of the SQL functions."""
    return "run" if job.runs_after_failure else "cancel"


def one_finish(
    finish: Finish, *, unless_cancelled: bool = False, holder: Holder | None = None, now: datetime | None = None
) -> tuple[Any, ...]:
    """Returns the parameters of finish_one.sql."""
    lease = finish.lease
    return (
        str(lease.job_id), lease.epoch, finish.outcome.value, finish.error, finish.result, finish.progress,
        unless_cancelled, now, None if finish.how is None else finish.how.value, holder,
    )  # fmt: skip


def many_finishes(finishes: Sequence[Finish], *, holder: Holder | None, now: datetime | None = None) -> tuple[Any, ...]:
    """Returns the parameters of finish_each.sql, which are the first ones of finish.sql."""
    return (
        [finish.lease.job_id for finish in finishes],
        [finish.lease.epoch for finish in finishes],
        null_if_all([finish.outcome for finish in finishes], Outcome.DONE),
        null_if_all([finish.error for finish in finishes], None),
        null_if_all([finish.result for finish in finishes], None),
        null_if_all([finish.progress for finish in finishes], None),
        now,
        null_if_all([finish.how for finish in finishes], None),
        holder,
    )


def finish_parameters(
    finishes: Sequence[Finish], *, holder: Holder | None, now: datetime | None = None
) -> tuple[Any, ...]:
    """Returns the parameters of finish.sql."""
    columns = many_finishes(finishes, holder=holder, now=now)
    all_done = columns[2] is None
    return (*columns, *failure_columns([] if all_done else [failure_to_store(finish) for finish in finishes]))


def failure_columns(failures: Sequence[Failure | None]) -> tuple[list[str | None] | None, ...]:
    """Returns the error classes, causes and tracebacks of tries, or three nulls if none of them failed."""
    if not any(failures):
        return None, None, None
    return (
        [None if failure is None else failure.error_class for failure in failures],
        [None if failure is None else failure.cause for failure in failures],
        [None if failure is None else failure.traceback for failure in failures],
    )


def are_bare_successes(finishes: Iterable[Finish]) -> bool:
    """Returns whether succeed.sql can write these from their ids alone: done at epoch 1, with nothing to store."""
    done = Outcome.DONE
    return all(finish.lease.epoch == 1 and finish == Finish(finish.lease, done) for finish in finishes)


def one_batch(batch_id: BatchId, *, jobs: int, then: NewJob | None, now: datetime | None = None) -> tuple[Any, ...]:
    """Returns the parameters of begin_batch.sql."""
    options = [then and getattr(then, option.name) for option in STORED_OPTIONS]
    fields = [then and getattr(then, name) for name in ("kind", "payload", "priority", "tenant", "max_tries", "trace")]
    parent_id = str(then.parent_id) if then and then.parent_id else None
    return (str(batch_id), jobs, *fields, parent_id, now, then and _conditions(then), *options)


def null_if_all(values: list[Any], default: Any) -> list[Any] | None:
    """Returns the column, or None if every value is the default. Most completions then send two columns of six."""
    return None if values.count(default) == len(values) else values


def cursor_columns(cursors: Sequence[ClaimCursor]) -> tuple[list[Any], ...]:
    """Returns claim cursors as five columns: kind, priority, run_after, job id and age in seconds."""
    return (
        [cursor.kind for cursor in cursors],
        [cursor.priority for cursor in cursors],
        [cursor.run_after for cursor in cursors],
        [cursor.job_id for cursor in cursors],
        [cursor.age_s for cursor in cursors],
    )


def claimed_jobs(rows: Iterable[Sequence[Any]]) -> list[ClaimedJob]:
    """Converts rows of claim.sql or claim_turns.sql to jobs, sorted by `ClaimedJob.order`.

    An UPDATE returns its rows in no particular order.
    """
    # This runs for every job, so it reads columns by position and uses sort keys that call no Python code.
    claimed = [
        ClaimedJob(
            Lease(job_id, epoch), kind, tenant, payload, priority, tries, max_tries, due, created,
            None if scope is None else Scope(scope), *rest,
        )
        for job_id, kind, tenant, payload, priority, epoch, tries, max_tries, due, created, scope, *rest in rows
    ]  # fmt: skip
    claimed.sort(key=attrgetter("run_after_unix", "lease.job_id"))
    claimed.sort(key=attrgetter("priority"), reverse=True)
    return claimed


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


def server_from_row(row: Mapping[str, Any]) -> ServerRow:
    """Converts a row of servers.sql."""
    values = dict(row)
    values["holder"] = Holder(values["holder"])
    for name in ("kinds", "running", "limits"):
        values[name] = json.loads(values[name])
    values["settings"] = json.loads(values["settings"] or "null")
    values["facts"] = decode_facts(values["facts"])
    expiries = json.loads(values.pop("pass_expiries") or "{}")
    values["passes"] = {
        name: Declared(**declared, expires_s=expiries.get(name))
        for name, declared in json.loads(values["passes"]).items()
    }
    return ServerRow(**values)


def pause_from_row(row: Mapping[str, Any]) -> Pause:
    """Converts a row of pauses.sql or resume.sql."""
    values = dict(row)
    values["scope"] = PauseScope(values["scope"])
    return Pause(**values)
