"""`rota jobs add`: enqueues one job, or many from JSON lines in one transaction."""

import asyncio
import contextlib
import os
import stat
import sys
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Annotated, Any, Final
from uuid import UUID

from msgspec import structs

from rota.app import App
from rota.cli import database_option
from rota.cli.messages import warn
from rota.cli.options import Dsn, Json, Schema, duration_option, load_app, name_option, program_name, read_settings
from rota.cli.parameters import Argument, Option
from rota.cli.queue import job_flags, job_ids, json_input
from rota.cli.queue.job_builder import JobBuilder
from rota.cli.queue.names import warn_about_unknown_kinds
from rota.cli.queue.progress import progress_bar
from rota.errors import EnqueueError, PayloadError, SettingsError
from rota.formats.hints import ROTA
from rota.io import terminal
from rota.io.native import streams
from rota.queue.admin.manual import check_kind
from rota.queue.admin.start_times import has_times, past_start, why_never_runs
from rota.queue.arguments.after import checked_after
from rota.queue.client.io.results import Results
from rota.queue.io.store import Store
from rota.queue.job import Enqueued, NewJob, OnDuplicate, State
from rota.queue.payloads.noted import json_values
lazy from rota.formats.textfiles import TextFileError, read_text

STANDARD_INPUT: Final = "-"
CHUNK_JOBS: Final = 5000
"""The jobs in one statement, which keeps each statement well within the database's timeout."""
PIPE_WAIT_S: Final = 0.5
"""How long a command without a payload waits to see whether the user meant to pipe one in."""


def add(  # noqa: PLR0917 - the options of a command
    kind: Annotated[str | None, Argument(help="The task's name.", metavar="TASK")] = None,
    payload: Annotated[
        str | None, Argument(help="The payload as JSON, or - for standard input.", metavar="JSON")
    ] = None,
    file: Annotated[
        str | None,
        Option("--file", "-f", help="Read JSON or JSON lines from a file; - is standard input.", metavar="FILE"),
    ] = None,
    priority: job_flags.Priority = None,
    queue: job_flags.Queue = None,
    max_tries: job_flags.MaxTries = None,
    timeout_s: job_flags.Timeout = None,
    order_key: job_flags.OrderKey = None,
    limit_key: job_flags.LimitKey = None,
    key_concurrency: job_flags.KeyConcurrency = None,
    key_rate: job_flags.KeyRate = None,
    metadata: job_flags.Metadata = None,
    expires_s: job_flags.Expires = None,
    expires_at: Annotated[
        datetime | None, job_flags.time_option("--expires-at", help="Expire the job unless it starts by this time.")
    ] = None,
    run_after: Annotated[
        datetime | None, job_flags.time_option("--run-after", help="Start at this time: 2030-01-31T14:00Z.")
    ] = None,
    delay_s: Annotated[float | None, duration_option("--delay", help="Start after this time: 90s, 15m, 2h.")] = None,
    tenant: Annotated[str | None, name_option("--tenant", help="The job's tenant.", metavar="T")] = None,
    dedupe_key: Annotated[
        str | None,
        Option("--key", help="Add no job while one with this key is queued or running.", metavar="KEY"),
    ] = None,
    dedupe_scope: Annotated[
        str | None, Option("--dedupe-scope", help=f"The scope of --key: {job_flags.SCOPES}.", metavar="SCOPE")
    ] = None,
    dedupe_window_s: Annotated[
        float | None, duration_option("--dedupe-window", help="A throttle's window, or a debounce's longest delay.")
    ] = None,
    parent_id: Annotated[UUID | None, Option("--parent", help="The full ID of its parent.", metavar="ID")] = None,
    after: Annotated[
        list[str] | None,
        Option("--after", help="Start only once this job has ended. May be repeated.", metavar="ID"),
    ] = None,
    if_failed: Annotated[
        str | None,
        Option("--if-failed", help="If a job of --after does not succeed: cancel (default) or run.", metavar="RULE"),
    ] = None,
    wait: Annotated[bool, Option("--wait", help="Wait for the job to end, and print its result.")] = False,
    program: Annotated[
        str | None,
        Option("--app", help="Your rota.App, to validate the jobs. Default: the setting app.", metavar="APP"),
    ] = None,
    no_app: Annotated[
        bool, Option("--no-app", help="Ignore the setting app, as for a task of another program.")
    ] = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Enqueue a job: rota jobs add send_email '{"user_id": 7}'

    A file or standard input holds one payload, or one payload per line. Without TASK, each line is an object with the
    fields task and payload, and options such as priority, delay_s and key.

    Either all jobs are added or none. The limits are 1,000,000 jobs and 128 MiB.
    """
    kind, payload, file = _sources(kind, payload, file)
    if if_failed not in (None, "cancel", "run"):
        raise SettingsError(f"Invalid --if-failed {if_failed!r}: use cancel or run.")
    if if_failed == "run" and not after and kind is not None:
        raise SettingsError("--if-failed applies to the jobs of --after: add --after ID.")
    predecessors = _predecessors(after or ())
    name = None if no_app else program_name(program)
    app = app_for_jobs(name, dsn=dsn, schema=schema)
    # The IDs of --after may be abbreviated, so they are added once the database is open.
    defaults = job_flags.fields_of(kind or "", locals() | {"after": None})
    builder = JobBuilder(app, defaults, program=name, whole_jobs=kind is None)
    jobs = [job_from_argument(builder, payload)] if file is None else _from_file(builder, file, as_json=as_json)
    if len(jobs) > 1 and dedupe_key is not None and dedupe_scope != "merge":
        raise SettingsError("--key would allow only one of the jobs. Leave out TASK, and give each line its own key.")
    if len(jobs) != 1 and wait:
        raise SettingsError(f"--wait works with one job, and the input has {len(jobs):,}.")
    database = _database_for(app, jobs, predecessors)
    if database:
        app = app.on(database)
    asyncio.run(_enqueue(app, jobs, predecessors, validated=name is not None, wait=wait, as_json=as_json))


def _sources(kind: str | None, payload: str | None, file: str | None) -> tuple[str | None, str | None, str | None]:
    """Checks the task, the payload and the file, and returns them. A `-` for one of the first two becomes the file."""
    if kind == STANDARD_INPUT and payload is None:
        kind = None
        payload = STANDARD_INPUT
    if payload is not None and file is not None:
        raise SettingsError("Give the payload either as an argument or with --file, not both.")
    if payload == STANDARD_INPUT:
        payload = None
        file = STANDARD_INPUT
    if payload is None and file is None and _has_piped_input():
        raise SettingsError("Standard input has data. Add - to read the jobs from it, or give the payload, such as {}.")
    if kind is None and file is None:
        raise SettingsError(f"Missing argument TASK. For example: {ROTA} jobs add send_email '{{\"user_id\": 7}}'")
    return kind, payload, file


def _predecessors(values: Sequence[str]) -> list[str]:
    """Splits the values of `--after` at commas and spaces, and checks that each looks like an id."""
    texts = []
    for value in values:
        words = value.replace(",", " ").split()
        texts += words or [value]  # An empty value is an error.
    for text in texts:
        try:
            job_ids.id_range(text)
        except SettingsError as error:
            raise SettingsError(f"--after: {error} To start after a time, use --delay.") from None
    return texts


def _database_for(app: App, jobs: Sequence[NewJob], predecessors: Sequence[str]) -> str | None:
    """Returns the name of the database to add the jobs to, or None if there is only one."""
    # A tenant's database outranks ROTA_DATABASE, but not the command line.
    if database_option.given:
        return app.settings.database

    async def search() -> str | None:
        try:
            return await job_ids.database_with(app, predecessors)
        finally:
            await app.stop()

    # Unless a tenant decides the database, it is the one that has the jobs of --after.
    if predecessors and not any(app._router.home_of(job.tenant) for job in jobs):
        name = asyncio.run(search())
        if name:
            return name
    return app._router.name_for_all(jobs)


def app_for_jobs(name: str | None, *, dsn: str | None, schema: str | None) -> App:
    """Loads the program that validates the jobs, or with None returns an app without handlers."""
    if name is None:
        # The workers' rota.toml may have limits, which an app without those handlers would refuse.
        return App(settings=replace(read_settings(dsn=dsn, schema=schema), limits={}, fleet_limits={}))
    # What the program prints during its import is not a result of this command.
    with contextlib.redirect_stdout(sys.stderr):
        return load_app(name, dsn=dsn, schema=schema)


def _has_piped_input() -> bool:
    status = os.fstat(0)
    if stat.S_ISFIFO(status.st_mode):
        with contextlib.suppress(OSError):  # Windows cannot examine every pipe.
            return streams.is_readable(0, PIPE_WAIT_S) and bool(os.read(0, 1))
    return stat.S_ISREG(status.st_mode) and status.st_size > 0


def job_from_argument(builder: JobBuilder, text: str | None) -> NewJob:
    """Builds the job for a payload on the command line. Raises `SettingsError` if it is invalid."""
    try:
        if text is None:
            return builder.build(None)
        return builder.build(json_input.checked(text))
    except json_input.InvalidJson as error:
        hint = "Put the JSON in single quotes, as in '{\"user_id\": 7}', or read a file with --file."
        raise SettingsError(f"{error} {hint}") from None
    except (EnqueueError, PayloadError) as error:
        raise SettingsError(json_input.with_fix(error)) from None


def _from_file(builder: JobBuilder, path: str, *, as_json: bool) -> list[NewJob]:
    source = path
    if path == STANDARD_INPUT:
        source = "Standard input"
        path = "/dev/stdin"
    try:
        text = read_text(path, bytes_max=json_input.INPUT_BYTES_MAX)
    except TextFileError as error:
        raise SettingsError(f"{source} cannot be read: {error}.") from None
    values = json_input.split(text, source=source)
    jobs = []
    with progress_bar("Checking", total=len(values), hidden=as_json or len(values) <= CHUNK_JOBS) as advance:
        for line, value in values:
            try:
                checked = json_input.checked(value)
                if len(values) == 1:
                    builder.refuse_array_of_jobs(checked)
                jobs.append(builder.build(checked))
            except (EnqueueError, PayloadError) as error:
                number = line
                if isinstance(error, json_input.InvalidJson):
                    number += error.lines_before
                raise SettingsError(
                    f"{source}, line {number}: {json_input.with_fix(error)} No job was added."
                ) from None
            advance(1)
    return jobs


async def _enqueue(
    app: App, jobs: Sequence[NewJob], predecessors: Sequence[str], *, validated: bool, wait: bool, as_json: bool
) -> None:
    async with app:
        store = await app._store()
        if not validated:
            await _check_kinds(store, jobs, as_json=as_json)
        await _check_times(store, jobs, as_json=as_json)
        if predecessors:
            after = [(await job_ids.find(store, text)).id for text in predecessors]
            jobs = [structs.replace(job, after=checked_after([*job.after, *after])) for job in jobs]
        added: list[Enqueued] = []
        with progress_bar("Adding", total=len(jobs), hidden=as_json or len(jobs) <= CHUNK_JOBS) as advance:
            async with store.database.transaction() as conn:
                for start in range(0, len(jobs), CHUNK_JOBS):
                    chunk = jobs[start : start + CHUNK_JOBS]
                    try:
                        added += await app.enqueue_many(chunk, conn=conn)
                    except EnqueueError as error:
                        raise EnqueueError(str(error).removeprefix("rota: ")) from None
                    advance(len(chunk))
        if wait:
            for answer in () if added[0].created else (await store.results([added[0].id])).values():
                if app._registry.task_of(answer.kind) != app._registry.task_of(jobs[0].kind):
                    raise EnqueueError(
                        f"Job {added[0].id} of the task {answer.kind} holds this key, so no job was added and there "
                        "is no result to wait for. Put the task's name in the key."
                    )
            await _print_result(store, added[0], jobs[0], as_json=as_json)
            return
        # A job is cancelled at once if one that it runs after has already ended without success.
        may_be_cancelled = len(jobs) == 1 and jobs[0].after and added[0].created
        if may_be_cancelled and not as_json:
            for row in await store.show(added[0].id):
                if row.state is State.CANCELLED:
                    terminal.out.print(terminal.plain(f"{row.id} was cancelled: {row.last_error}"), soft_wrap=True)
                    return
        _report(added, jobs, as_json=as_json)


async def _check_kinds(store: Store, jobs: Sequence[NewJob], *, as_json: bool) -> None:
    """Checks the tasks of jobs that no app has validated: refuses a schedule's name, and warns about an unknown one."""
    kinds = dict.fromkeys(job.kind for job in jobs)
    passes = {row.name for row in await store.passes() if row.removed_at is None}
    for kind in kinds:
        try:
            check_kind(kind, passes=passes, run_now=f"{ROTA} schedules run {kind}")
        except EnqueueError as error:
            raise SettingsError(str(error)) from None
    await warn_about_unknown_kinds(store.database, kinds, as_json=as_json)


async def _check_times(store: Store, jobs: Sequence[NewJob], *, as_json: bool) -> None:
    """Refuses a job that would never run, and warns once about a start time that is long past."""
    timed = [(number, job) for number, job in enumerate(jobs, 1) if has_times(job)]
    if not timed:
        return
    now = await store.clock()
    warning = None
    for number, job in timed:
        where = f"Job {number:,} of the input: " if len(jobs) > 1 else ""
        if reason := why_never_runs(job, now):
            raise SettingsError(f"{where}{reason} No job was added.")
        if warning is None and (remark := past_start(job, now)):
            warning = where + remark
    if warning is not None:
        warn(warning, as_json=as_json)


async def _print_result(store: Store, job: Enqueued, sent: NewJob, *, as_json: bool) -> None:
    """Waits for a job to end, and prints its result."""
    if not as_json:
        sys.stderr.write(f"{_describe(job, sent)}. Waiting for its result; Ctrl-C does not cancel it.\n")
    # `app.result` would convert the stored JSON to the task's return type.
    results = Results(store.results, lambda _, text: json_values(text))
    try:
        result = await results.wait(job.id, timeout_s=None)
    finally:
        await results.stop()
    if as_json:
        terminal.print_json([_as_json(job) | {"result": result}])
    else:
        terminal.print_json(result)


def _report(added: Sequence[Enqueued], jobs: Sequence[NewJob], *, as_json: bool) -> None:
    if as_json:
        terminal.print_json([_as_json(one) for one in added])
    elif len(added) == 1:
        terminal.write(f"{_describe(added[0], jobs[0])}\n")
    else:
        duplicates = [job for job, one in zip(jobs, added, strict=True) if not one.created]
        applied = sum(_effect(job) is not None for job in duplicates)
        line = f"{len(added) - len(duplicates):,} queued"
        if applied:
            line += f", {applied:,} applied to the payload of the job that holds the key"
        if dropped := len(duplicates) - applied:
            line += f", {dropped:,} not added because another job holds the key"
        terminal.write(f"{line}\n")


def _effect(duplicate: NewJob) -> str | None:
    """Returns what a duplicate has done to the payload of its key's job, or None if it was dropped."""
    if duplicate.dedupe is None or duplicate.dedupe.twin is OnDuplicate.KEEP:
        return None
    return "merged with this one" if duplicate.dedupe.twin is OnDuplicate.MERGE else "replaced"


def _describe(job: Enqueued, sent: NewJob) -> str:
    if job.created:
        return f"{job.id} is queued"
    if effect := _effect(sent):
        return f"{job.id} holds this key, and its payload was {effect}"
    return f"{job.id} holds this key, so no job was added"


def _as_json(job: Enqueued) -> dict[str, Any]:
    return {"id": str(job.id), "created": job.created}
