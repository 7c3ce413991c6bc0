"""What `manage.py dumpdata` writes about a job besides the fields of its model: its other columns and related rows.

The columns come from the catalogue, so a new one needs no change here. Each value is the text that PostgreSQL prints.
"""

import inspect
from collections import defaultdict
from collections.abc import Container
from typing import Any, Final

from msgspec import Struct

from rota.contrib.django import conf

Row = dict[str, Any]

RELATED: Final = {
    **dict.fromkeys(
        ("step_generations", "steps", "mailboxes", "messages", "streams", "stream_items", "tries", "job_logs"),
        "r.job_id = {job}.id",
    ),
    **dict.fromkeys(("forever_keys", "throttle_keys"), "r.dedupe_key = {job}.dedupe_key AND r.job_id = {job}.id"),
    "key_holds": "r.key = {job}.order_key AND r.type = 'order' AND r.reason IS NOT NULL AND r.job_id = {job}.id",
    "batches": "r.id = {job}.batch_id OR r.ended_at = {job}.created_at AND r.then_id = {job}.id",
    "standby_enqueues": "r.job_id = {job}.id",
    "dependencies": "r.job_id = {job}.id",
    "deleted_dependents": "r.awaited_id = {job}.id",
    "rejected_values": "r.job_id = {job}.id",
    "removed_fields": "r.job_id = {job}.id",
    "cancelled_parents": "r.job_id = {job}.id",
    "recorded_calls": "r.job_id = {job}.id",
}
"""The tables with rows of a job, in the order in which they are restored, and the condition that finds those rows."""


class Dump(Struct, frozen=True):
    """The value of a job's field `dump`.

    Attributes:
        job: The columns that the model lacks, or that a fixture would round. Nulls are left out.
        related: Its rows in other tables.
        batch_jobs: If its batch is open, the number of jobs in it.
        uncommitted: Whether a finished step wrote in a transaction that had not committed.
    """

    job: Row = {}
    related: dict[str, list[Row]] = {}
    batch_jobs: int | None = None
    uncommitted: bool = False


def calling_command(name: str, method: str) -> Any:
    """Returns the instance of Django's command `name` whose method is among the callers, or None.

    Django has no hook in these commands, and a project may run them without loading Rota's subclasses.
    """
    frame, wanted = inspect.currentframe(), (f"django.core.management.commands.{name}", method)
    while frame is not None and (frame.f_globals.get("__name__"), frame.f_code.co_name) != wanted:
        frame = frame.f_back
    return frame and frame.f_locals["self"]


def columns_of(connection: Any) -> dict[str, dict[str, str]]:
    """Returns the type of each column by table, except for values that mean nothing on another server."""
    columns: dict[str, dict[str, str]] = defaultdict(dict)
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT table_name, column_name, udt_name FROM information_schema.columns "
            "WHERE table_schema = %s AND is_identity = 'NO' AND is_generated = 'NEVER' AND udt_name <> 'xid8'",
            [conf.schema()],
        )
        for table, name, of_type in cursor.fetchall():
            columns[table][name] = of_type
    return columns


def dump_sql(connection: Any, *, fields: Container[str]) -> str:
    """Returns the expression for a `Dump` in a query of the view `jobs`. One query gives all jobs one snapshot."""
    columns, schema = columns_of(connection), f'"{conf.schema()}"'
    job = f"{schema}.jobs"
    own = ", ".join(
        f"(SELECT {_row_sql(columns[table], fields)} FROM {schema}.{table} AS r WHERE r.id = {job}.id)"  # noqa: S608
        for table in ("open_jobs", "ended_jobs")
    )
    related = ", ".join(
        f"'{table}', (SELECT jsonb_agg({_row_sql(columns[table])}) FROM {schema}.{table} AS r "  # noqa: S608
        f"WHERE {condition.format(job=job)})"
        for table, condition in RELATED.items()
    )
    return f"""jsonb_strip_nulls(jsonb_build_object(
        'job', coalesce({own}), 'related', jsonb_build_object({related}),
        'batch_jobs', (SELECT jsonb_object_agg(b.id, (SELECT count(*) FROM {job} AS r WHERE r.batch_id = b.id))
                       FROM {schema}.batches AS b WHERE b.ended_at IS NULL) -> {job}.batch_id::text,
        'uncommitted', (SELECT bool_or({schema}.xact_status(r.xact_id) <> 'committed'
                                       OR (r.xact_origin <> {schema}.xact_origin()) IS TRUE)
                        FROM {schema}.steps AS r
                        WHERE r.job_id = {job}.id AND r.xact_id IS NOT NULL)))::text"""  # noqa: S608


def _row_sql(columns: dict[str, str], fields: Container[str] = ()) -> str:
    pairs = []
    for name, of_type in columns.items():
        text = f'r."{name}"::text'
        if name not in fields or of_type == "timestamptz":
            pairs.append(f"'{name}', {text}")
        elif of_type == "jsonb":
            # Python may change a fraction or a huge number, and confuses the two kinds of null.
            pairs.append(f"'{name}', CASE WHEN {text} ~ '(^|[[ -])[0-9]+[.][0-9]|[0-9]{{99}}|^null$' THEN {text} END")
    return f"jsonb_object(ARRAY[{', '.join(pairs)}])"
