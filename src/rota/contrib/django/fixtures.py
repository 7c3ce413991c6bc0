"""Restores the jobs of a fixture that `manage.py dumpdata` wrote. Each comes back whole, or is left out."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any, Final

import msgspec
from django.db import connections

from rota.contrib.django import conf
from rota.contrib.django.dumps import RELATED, Dump, Row, columns_of
from rota.io.postgres import migrate
from rota.queue.admin.actions import is_built_in
from rota.queue.client.io.adapters import fetch_on_sync
from rota.queue.io.statements import queue_sql
from rota.queue.job import ENDED, State
from rota.queue.monitor.waits import KEY_WAITS
from rota.queue.payloads.codec import readable
from rota.queue.steps import NEVER

_STEP_ERRORS: Final = ("Step '", 'Step "')
"""How the error of a job begins while a step waits for its next try, in a fixture without dumps."""


class _Collected:
    """The jobs that `loaddata` has read. They are restored together, because a job can wait for a later one."""

    def __init__(self, command: Any) -> None:
        self._command = command
        self.jobs: list[Any] = []

    def save_deferred_fields(self, using: str) -> None:
        """Django calls this in the command's transaction, after the last fixture."""
        for message in restore(self.jobs, connections[using]):
            self._command.stderr.write(message)


def defer(job: Any, command: Any) -> None:
    """Restores a job when `loaddata` resolves its forward references."""
    deferred = command.objs_with_deferred_fields
    if not (deferred and isinstance(deferred[0], _Collected)):
        deferred.insert(0, _Collected(command))
    deferred[0].jobs.append(job)


def restore(jobs: Iterable[Any], connection: Any) -> list[str]:
    """Inserts jobs in the caller's transaction, and returns messages about those that it could not restore whole.

    A job that the database has stays as it is: an older copy must not make a finished job run again.
    """
    with connection.cursor() as cursor:
        loader = _Loader(cursor, columns_of(connection), {str(job.id): job for job in jobs})
        left_out = loader.left_out()
        restored = [job_id for job_id in loader.jobs if job_id not in left_out]
        for job_id in restored:
            loader.insert_job(job_id)
        for job_id in restored:
            loader.insert_dependencies(job_id)
        loader.convert_old_rows(restored)
    messages = [f"Left out the job {loader.jobs[job_id]}: {reason}." for job_id, reason in sorted(left_out.items())]
    if partial := sum(not loader.jobs[job_id].dump for job_id in restored):
        messages.append(
            f"The fixture lacks the metadata, steps and batches of {partial:,} of its jobs, and may lack their "
            "timeouts. To keep those, write it with the dumpdata of this release of Rota. A job that was running or "
            "awaiting a retry repeats any steps that it had finished."
        )
    return messages


class _Loader:
    """Checks and inserts those of some jobs that the database lacks."""

    def __init__(self, cursor: Any, columns: Mapping[str, Mapping[str, str]], jobs: Mapping[str, Any]) -> None:
        self._cursor, self._columns = cursor, columns
        self._schema = f'"{conf.schema()}"'
        self._taken: set[tuple[str, str]] = set()
        self.jobs = {job_id: job for job_id, job in jobs.items() if not self._exists(job_id)}
        self._dumps = {job_id: _dump_of(job) for job_id, job in self.jobs.items()}

    def left_out(self) -> dict[str, str]:
        """Returns why each job cannot be restored, including the jobs that need such a job."""
        reasons = {job_id: reason for job_id in self.jobs if (reason := self._fault_of(job_id))}
        # A job needs the open jobs that it waits for. An open batch and its jobs need each other.
        needed_by, sizes = defaultdict(list), {}
        members = Counter(dump.job.get("batch_id") for dump in self._dumps.values())
        for job_id, dump in self._dumps.items():
            for row in dump.related.get("dependencies", ()):
                if "state" not in row and self.jobs[job_id].state != "done":
                    needed_by[row["awaited_id"]].append(job_id)
            if dump.batch_jobs is not None:
                sizes[batch := dump.job["batch_id"]] = dump.batch_jobs
                needed_by[batch].append(job_id)
                needed_by[job_id].append(batch)
        missing = [*reasons]
        missing += [one for one in needed_by if one not in sizes and one not in self.jobs and not self._exists(one)]
        stored = "SELECT count(*) FROM {}.jobs WHERE batch_id = %s"
        missing += [batch for batch, size in sizes.items() if members[batch] + self._run(stored, batch) < size]
        while missing:
            lacked = missing.pop()
            reason = "a job of its batch is missing" if lacked in sizes else f"it needs the missing job {lacked}"
            for one in needed_by.pop(lacked, ()):
                missing.append(one)
                if one in self.jobs:
                    reasons.setdefault(one, reason)
        return reasons

    def insert_job(self, job_id: str) -> None:
        """Inserts a job with its related rows, except its dependencies."""
        job, dump = self.jobs[job_id], self._dumps[job_id]
        self._run("SELECT {}.delete_leftovers_of(%s)", job_id)
        for table in RELATED:
            for row in dump.related.get(table, ()) if table != "dependencies" else ():
                if table in ("forever_keys", "throttle_keys"):
                    # A fixture may be older than these columns.
                    self._insert(table, {"has_owner": True, "tenant": job.tenant} | row, "ON CONFLICT DO NOTHING")
                else:
                    self._insert(table, row, "ON CONFLICT DO NOTHING")
        row = _row_of(job, dump, self._columns[_table_of(job)])
        # With the name of its worker, a failed job would get its on_failure job a second time.
        holder = row.pop("leased_by") if job.state == "failed" else None
        self._insert(_table_of(job), row)
        if holder is not None:
            self._fetch("restore_holder.sql", job_id, holder)

    def insert_dependencies(self, job_id: str) -> None:
        """Inserts a job's dependencies. A trigger fills in the current outcomes, and the dumped ones replace those."""
        for row in self._dumps[job_id].related.get("dependencies", ()):
            if "state" in row:
                # The trigger would drop the spawn of a child that retention has deleted.
                self._insert("dependencies", row | {"type": row["type"].replace("spawn", "join")})
                self._run(
                    "UPDATE {}.dependencies SET type = %s, state = %s, error = %s, result = %s, other_tenant = %s, "
                    "result_notes = %s WHERE job_id = %s AND step = %s AND position = %s",
                    *map(row.get, ("type", "state", "error", "result", "other_tenant", "result_notes")),
                    *map(row.get, ("job_id", "step", "position")),
                )
            elif self._exists(row["awaited_id"]):
                self._insert("dependencies", row)

    def convert_old_rows(self, ids: Iterable[str]) -> None:
        """Repeats for these jobs the migration that converts old rows, because a fixture may be older than it."""
        unsuccessful = [job_id for job_id in ids if self.jobs[job_id].state in ENDED - {State.DONE}]
        if not unsuccessful:
            return
        (migration,) = (one for one in migrate.migrations(conf.schema()) if one.name == "old_rows")
        self._run("SELECT set_config('rota.restored_jobs', %s::uuid[]::text, true)", unsuccessful)
        self._cursor.execute(migration.text)

    def _fault_of(self, job_id: str) -> str | None:
        job, dump = self.jobs[job_id], self._dumps[job_id]
        for table, rows in {**dump.related, _table_of(job): [dump.job]}.items():
            known = self._columns[table] if table in (*RELATED, _table_of(job)) else {}
            if unknown := set().union(*rows) - known.keys():
                return f"this database has no place for its {table}.{min(unknown)}"
        if dump.uncommitted and job.state != "done":
            return "the transaction of one of its steps had not committed"
        if job.state in ENDED:
            return None
        if job.place != "worker" or is_built_in(job.kind):
            return "a dump has no runner sessions or webhook deliveries"
        if not job.dump and job._may_have_steps and self._may_be_waiting(job):
            return "it may be waiting at a step or for other jobs, and the fixture has no steps or dependencies"
        return None if self._take_keys(job, dump) else "another job holds its key"

    def _may_be_waiting(self, job: Any) -> bool:
        """Returns whether an open job in the fixture of an older release may wait at a step or for other jobs."""
        if job.run_after.year >= NEVER.year - 1 and job.key_stage not in KEY_WAITS:
            return True
        if job.started_at is None:
            return False
        # A suspension counts no try.
        return not job.tries or (job.last_error or "").startswith(_STEP_ERRORS)

    def _take_keys(self, job: Any, dump: Dump) -> bool:
        if job.dedupe_scope in ("open", "forever") or job.dedupe_scope == job.state == "queued":
            key = job.dedupe_key, job.dedupe_scope
            if key in self._taken or self._run("SELECT {}.key_holder(%s, %s) <> %s", *key, job.id):
                return False
            self._taken.add(key)
        return not ("has_turn" in dump.job and self._fetch("turn_holder.sql", job.order_key))

    def _exists(self, job_id: str) -> bool:
        return bool(self._run("SELECT {}.job_exists(%s)", job_id))

    def _insert(self, table: str, row: Row, suffix: str = "") -> None:
        # _fault_of has compared the names with the catalogue.
        names, places = ", ".join(f'"{name}"' for name in row), ", ".join(["%s"] * len(row))
        self._run(f"INSERT INTO {{}}.{table} ({names}) VALUES ({places}) {suffix}", *row.values())  # noqa: S608

    def _fetch(self, file: str, *values: Any) -> list[Any]:
        return fetch_on_sync(self._cursor.db, queue_sql(file, conf.schema()), values, schema=conf.schema())

    def _run(self, statement: str, *values: Any) -> Any:
        self._cursor.execute(statement.format(self._schema), values)
        return self._cursor.fetchone()[0] if self._cursor.description else None


def _table_of(job: Any) -> str:
    return "ended_jobs" if job.state in ENDED else "open_jobs"


def _dump_of(job: Any) -> Dump:
    """Returns the job's dump, or for a fixture without one as much as its fields imply."""
    if job.dump:
        return msgspec.json.decode(job.dump, type=Dump)
    related = {}
    if job.dedupe_scope == "forever":
        related["forever_keys"] = [{"dedupe_key": job.dedupe_key, "job_id": job.id, "created_at": job.created_at}]
    if job.order_key is not None and job.state == "failed":
        hold = {"until": "infinity", "type": "order", "key": job.order_key, "reason": "failed", "job_id": job.id}
        related["key_holds"] = [hold]
    return Dump({"lease_epoch": job.tries}, related)


def _row_of(job: Any, dump: Dump, columns: Mapping[str, str]) -> Row:
    """Returns the job's row. A field that was edited in the fixture outranks its exact text in the dump."""
    row = dict(dump.job)
    for name in columns.keys() & {field.name for field in job._meta.fields}:
        value, exact = getattr(job, name), row.get(name)
        if columns[name] == "jsonb":
            if exact is not None and readable(exact) == value:
                value = exact
            elif value is not None or name == "payload":
                value = json.dumps(value)
        elif isinstance(value, datetime) and exact is not None:
            value = value.replace(microsecond=datetime.fromisoformat(exact).microsecond)
        row[name] = value
    if job.state in ENDED:
        # The column's default would hide from convert_old_rows that the fixture lacks this fact.
        row.setdefault("ended_with_dependency", None)
    # What workers have decided depends on the other jobs and workers of a database, so they decide it again.
    for name in ("lease_generation", "set_aside_for"):
        row.pop(name, None)
    row["run_after"] = row.pop("set_aside_due", row["run_after"])
    if job.state == "queued" and row.pop("key_stage") in KEY_WAITS:
        row["run_after"] = row.pop("parked_at", job.created_at)
    # The fixture of an older release has no serial key.
    queued_key = job.dedupe_key if job.dedupe_scope == "queued" else row.get("replace_key")
    if queued_key is not None:
        row.setdefault("serial_key", f"queued:{queued_key}")
    return row
